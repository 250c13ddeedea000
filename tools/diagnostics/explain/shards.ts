// Explains a set of shards: its members, and the shards that have no owner or no healthy task.

import {
  type Entry,
  isOwnerFailing,
  namedCount,
  parseHolder,
  type ShardState,
  shardKey,
  watchShards,
} from "../../../recipes/for-tools.ts";
import { formatLeaseId } from "../../../sdk/for-recipes.ts";
import { type Finding, finding } from "../finding.ts";
import { describeHolder, type ExplainContext, type Explanation, maxListed, participantOf } from "./explanation.ts";

const maxFindingsPerCode = 20;

/** Returns `undefined` if the name has no keys. */
export async function explainShards(context: ExplainContext): Promise<Explanation | undefined> {
  const { client, name, shard, signal, nowMs } = context;
  await using map = await watchShards(client, name, { signal, timeout: "10s" });
  const { count, ids, members, owners } = map.keys;
  if (count === undefined && members.size + owners.size === 0) return undefined;
  const byMember = Map.groupBy([...owners], ([, { member }]) => member);
  const unowned = [...ids].filter((id) => !owners.has(id));
  const unownedValues = { count: unowned.length, ids: listOf(unowned) };
  const summary = count === undefined ? "shards.noCount" : count === namedCount ? "shards.named" : "shards.fixed";
  const findings = [
    finding(count === undefined ? "warning" : "good", summary, { name, count: ids.size, members: members.size }),
    ...(shard === undefined ? [] : [ownerFinding(map.keys, shard)]),
    ...(unowned.length > 0 && members.size > 0 ? [finding("warning", "shards.unowned", unownedValues)] : []),
    ...(unowned.length > 0 && members.size === 0 ? [finding("problem", "shards.noMember", unownedValues)] : []),
    ...bounded([...members], ([id, member]) =>
      finding("note", "shards.member", { who: describe(member), count: byMember.get(id)?.length ?? 0 }),
    ),
    ...bounded(
      [...members.values()].filter(({ isBlocked }) => isBlocked),
      (member) => finding("warning", "shards.blocked", { who: describe(member) }),
    ),
    ...bounded(
      [...byMember].filter(([id]) => id === undefined || !members.has(id)),
      ([, owned]) => {
        const [, owner] = owned[0]!;
        const values = { who: describe(owner), ids: listOf(owned.map(([id]) => id)) };
        return finding("warning", "shards.leaving", values, `quorate explain lease ${formatLeaseId(owner.leaseId)}`);
      },
    ),
    ...bounded(
      [...members.values()].filter(({ stuck }) => stuck.length > 0),
      (member) => finding("problem", "shards.stuck", { who: describe(member), ids: listOf(member.stuck) }),
    ),
    ...bounded(
      [...owners].filter(([, owner]) => isOwnerFailing(owner, nowMs)).sort(([, a], [, b]) => b.failures - a.failures),
      ([id, owner]) => finding("warning", "shards.failing", { id, who: describe(owner), failures: owner.failures }),
    ),
  ];
  const parties = [...members].map(([id, { leaseId, createRevision: token, value }]) =>
    participantOf("present", { key: shardKey(name, "members", id), leaseId, token, info: parseHolder(value) }),
  );
  return { kind: "shards", name, isThere: true, findings, parties };
}

function ownerFinding({ ids, owners }: ShardState, id: string): Finding {
  const owner = owners.get(id);
  if (owner === undefined) return finding("warning", ids.has(id) ? "shards.noOwner" : "shards.unknown", { id });
  return finding("note", "shards.owner", { id, who: describe(owner), token: Number(owner.modRevision) });
}

function bounded<T>(items: readonly T[], toFinding: (item: T) => Finding): readonly Finding[] {
  const listed = items.slice(0, maxFindingsPerCode).map(toFinding);
  const count = items.length - listed.length;
  return count === 0 ? listed : [...listed, finding("note", "shards.more", { count })];
}

const describe = ({ value, leaseId, address }: Entry): string =>
  describeHolder(parseHolder(value), leaseId) + (address === undefined ? "" : ` [${address}]`);

const listOf = (ids: readonly string[]): string =>
  ids.slice(0, maxListed).join(", ") + (ids.length > maxListed ? `, +${ids.length - maxListed}` : "");
