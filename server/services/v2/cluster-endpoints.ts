// The v2 endpoints that clients use to discover the members and the leader.
import {
  ClusterDefinition,
  MaintenanceDefinition,
  type Member,
  MemberListRequest,
  MemberListResponse,
  StatusRequest,
  StatusResponse,
} from "../../../proto/gen/etcdserverpb/rpc.ts";
import type { HttpResponse } from "../../transport/http/http-handler.ts";
import type { LocalCaller, LocalCalls } from "../local-calls.ts";

const hex = (id: bigint): string => BigInt.asUintN(64, id).toString(16);

const toMemberJson = ({ ID, name, peerURLs, clientURLs }: Member): object => ({
  id: hex(ID),
  name,
  peerURLs,
  clientURLs,
});

/** Returns the response for `path`, relative to `/v2/`, or undefined if there is no such endpoint. */
export async function clusterEndpoint(
  calls: LocalCalls,
  path: string,
  caller: LocalCaller,
  startTime: string,
): Promise<HttpResponse | undefined> {
  if (!["members", "members/leader", "machines", "stats/self"].includes(path)) return undefined;
  const listRequest = MemberListRequest.encode({ linearizable: false }).finish();
  const list = await calls.unary(`/${ClusterDefinition.fullName}/MemberList`, listRequest, caller);
  const { members } = MemberListResponse.decode(list);
  if (path === "machines") {
    const urls = members.flatMap(({ clientURLs }) => clientURLs);
    return { status: 200, headers: { "content-type": "text/plain; charset=utf-8" }, body: urls.join(", ") };
  }
  if (path === "members") return json({ members: members.map(toMemberJson) });
  const status = await calls.unary(
    `/${MaintenanceDefinition.fullName}/Status`,
    StatusRequest.encode({}).finish(),
    caller,
  );
  const { leader, header } = StatusResponse.decode(status);
  if (path === "members/leader") {
    const found = members.find(({ ID }) => ID === leader);
    return found === undefined ? json({ message: "During election" }, 503) : json(toMemberJson(found));
  }
  const own = members.find(({ ID }) => ID === header?.memberId);
  return json({
    name: own?.name ?? "",
    id: hex(header?.memberId ?? 0n),
    state: leader === header?.memberId ? "StateLeader" : "StateFollower",
    startTime,
    leaderInfo: { leader: hex(leader) },
  });
}

const json = (body: object, status = 200): HttpResponse => ({
  status,
  headers: { "content-type": "application/json" },
  body: `${JSON.stringify(body)}\n`,
});
