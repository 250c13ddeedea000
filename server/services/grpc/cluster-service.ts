// The Cluster service: lists members and changes the membership.

import { ServerError, Status } from "nice-grpc-common";
import type { Clock } from "../../../lib/time/clock.ts";
import { ClusterDefinition, type Member as WireMember } from "../../../proto/gen/etcdserverpb/rpc.ts";
import { ReplicaError } from "../../core/replica/errors.ts";
import { isValidPeerUrl } from "../../core/replica/membership/peer-urls.ts";
import type { Member } from "../../core/state/cluster/member-codec.ts";
import { memberIdOf } from "../../core/state/cluster/member-id.ts";
import type { MembershipCommand } from "../../core/state/command.ts";
import type { CallContext } from "../../transport/call-context.ts";
import type { Caller } from "../auth/caller.ts";
import { type BoundService, bindService } from "./bound-service.ts";
import { toErrorAfterWrite } from "./errors.ts";
import { expectResult } from "./kv-service.ts";
import type { ServiceOptions } from "./service-options.ts";

export interface ClusterServiceOptions extends ServiceOptions {
  readonly clock: Clock;
  /** Used to derive the IDs of new members. */
  readonly initialClusterToken: string;
  readonly maxLearners: number;
  /** Returns the reason why a new member could not work with these peer URLs, if any. Default: no check. */
  readonly checkPeerUrls?: ((peerUrls: readonly string[]) => Promise<string | undefined>) | undefined;
  readonly onMemberList?: ((context: CallContext) => void) | undefined;
}

const path = (method: string): string => `/${ClusterDefinition.fullName}/${method}`;

export function createClusterService(options: ClusterServiceOptions): BoundService {
  const { replica, header, interceptor, clock } = options;
  // As in etcd, Cluster responses have no revision in their header.
  const fields = () => header.fields(0);
  const members = (): WireMember[] => replica.machine.members.list().map(toWireMember);

  async function change(command: MembershipCommand, { principal }: Caller): Promise<void> {
    const { result } = await replica.changeMembership(command, principal);
    expectResult(result, "membership");
  }

  return bindService(ClusterDefinition, {
    memberList: interceptor.unary(path("MemberList"), async ({ linearizable }, context) => {
      options.onMemberList?.(context);
      await (linearizable ? replica.readBarrier() : replica.localBarrier());
      return { header: fields(), members: members() };
    }),
    memberAdd: interceptor.unary(path("MemberAdd"), async ({ peerURLs, isLearner }, _context, caller) => {
      const peerUrls = checkedPeerUrls(peerURLs);
      const problem = await options.checkPeerUrls?.(peerUrls);
      if (problem !== undefined)
        throw new ServerError(Status.FAILED_PRECONDITION, `etcdserver: failed to add the member: ${problem}`);
      const id = memberIdOf(peerUrls, options.initialClusterToken, Math.floor(clock.wallMs() / 1000));
      const { maxLearners: learnersMax } = options;
      await change({ kind: "member-add", member: { id, peerUrls, isLearner }, learnersMax }, caller);
      const list = members();
      return { header: fields(), member: list.find(({ ID }) => ID === id), members: list };
    }),
    memberRemove: interceptor.unary(path("MemberRemove"), async ({ ID }, _context, caller) => {
      await change({ kind: "member-remove", id: ID }, caller);
      return { header: fields(), members: members() };
    }),
    memberUpdate: interceptor.unary(path("MemberUpdate"), async ({ ID, peerURLs }, _context, caller) => {
      await change({ kind: "member-update", id: ID, peerUrls: checkedPeerUrls(peerURLs) }, caller);
      return { header: fields(), members: members() };
    }),
    memberPromote: interceptor.unary(path("MemberPromote"), async ({ ID }) => {
      await replica.leaderForwarder.promoteMember(ID);
      // The leader has applied the change, but this member may not have yet.
      await replica.readBarrier()?.catch((error: unknown) => Promise.reject(toErrorAfterWrite(error)));
      return { header: fields(), members: members() };
    }),
  });
}

function toWireMember(member: Member): WireMember {
  return {
    ID: member.id,
    name: member.name,
    peerURLs: [...member.peerUrls],
    clientURLs: [...member.clientUrls],
    isLearner: member.isLearner,
  };
}

/** Validates and sorts peer URLs. */
function checkedPeerUrls(urls: readonly string[]): readonly string[] {
  if (urls.length === 0 || !urls.every(isValidPeerUrl)) throw new ReplicaError("member-urls-invalid");
  return [...urls].sort();
}
