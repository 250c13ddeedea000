// Derives the status of a shard from the keys of its set.

import { parseHolder } from "../ownership/contenders.ts";
import type { Entry, ShardState } from "../shards/layout.ts";

export type ShardStatus = "unowned" | "leaving" | "stuck" | "removed" | "failing" | "owned";

/** A failure rewrites the owner key. The longest backoff is a minute, and a task that has run for another has recovered. */
const recoveredAfterMs = 120_000;

export const isOwnerFailing = ({ failures, value }: Entry, nowMs: number): boolean =>
  failures > 0 && nowMs - Number(parseHolder(value)?.requestedAt) < recoveredAfterMs;

/** `owned` does not imply that the task is ready, which is not stored. */
export function shardStatusOf({ count, ids, members, owners }: ShardState, id: string, nowMs: number): ShardStatus {
  const owner = owners.get(id);
  if (owner === undefined) return "unowned";
  const member = owner.member === undefined ? undefined : members.get(owner.member);
  if (member === undefined) return "leaving";
  if (member.stuck.includes(id)) return "stuck";
  if (count !== undefined && !ids.has(id)) return "removed";
  return isOwnerFailing(owner, nowMs) ? "failing" : "owned";
}
