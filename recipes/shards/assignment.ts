// Divides the shards among the members. Every member computes this from its own view, without a coordinator. Only an owner
// key gives the right to run a task, so members with different views lose time, but never safety.

import { createHash } from "node:crypto";
import type { ShardState } from "./layout.ts";
import { requiredUptimeSeconds } from "./probation.ts";

export interface Assignment {
  /** How many shards the member should own. */
  readonly quota: number;
  /** The free shards that it should claim. */
  readonly claims: readonly string[];
  /** The number of members above their quota, per member below it. */
  readonly sendersPerReceiver: number;
  /** Whether every shard has an owner. */
  readonly isComplete: boolean;
}

/** Names do not coordinate. Each has its own order of the members, so that no member gets the remainders of all. */
export const rankOf = (name: string, member: string): string =>
  createHash("sha256").update(`${name}/${member}`).digest("hex").slice(0, 16);

interface Candidate {
  readonly member: string;
  readonly rank: string;
}

const compareText = (a: string, b: string): number => Number(a > b) - Number(a < b);
/** Ties go by the member, because the views of two members may list the keys in different orders. */
const byRank = (a: Candidate, b: Candidate): number => compareText(a.rank, b.rank) || compareText(a.member, b.member);

/**
 * Claims and releases that follow an assignment do not change the rest of it, so members whose views lag by a few
 * revisions still claim different shards.
 */
export function assign(
  { ids, members, owners }: Pick<ShardState, "ids" | "members" | "owners">,
  self: string,
): Assignment {
  const counts = new Map<string | undefined, number>();
  const free: string[] = [];
  for (const id of ids) {
    const owner = owners.get(id);
    if (owner === undefined) free.push(id);
    else counts.set(owner.member, (counts.get(owner.member) ?? 0) + 1);
  }
  free.sort();
  const isComplete = free.length === 0;
  // A blocked member might not start a shard that moves to it, so it gets a share only if all are blocked.
  const unblocked = [...members].filter(([, { isBlocked }]) => !isBlocked);
  const able = unblocked.length > 0 ? unblocked : [...members];
  const minUptime = requiredUptimeSeconds(
    [...members.values()],
    able.map(([, entry]) => entry),
  );
  const eligible = able.filter(([, { uptimeSeconds = 0 }]) => uptimeSeconds >= minUptime);
  // A member on probation keeps what it has: if it is alive, a move would interrupt its tasks for nothing.
  const kept = new Map(
    able.filter(([, { uptimeSeconds = 0 }]) => uptimeSeconds < minUptime).map(([id]) => [id, counts.get(id) ?? 0]),
  );
  const shared = ids.size - kept.values().reduce((sum, count) => sum + count, 0);
  const base = Math.floor(shared / eligible.length);
  const shares = eligible
    .map(([member, { rank }]) => ({ member, rank, count: counts.get(member) ?? 0 }))
    .sort(byRank)
    .map(({ member, count }, index) => {
      const quota = index < shared % eligible.length ? base + 1 : base;
      return { member, quota, excess: count - quota, claims: free.splice(0, Math.max(0, quota - count)) };
    });
  const { quota = kept.get(self) ?? 0, claims = [] } = shares.find(({ member }) => member === self) ?? {};
  const senders = shares.filter(({ excess }) => excess > 0).length;
  const receivers = shares.filter(({ excess }) => excess < 0).length;
  return { quota, claims, sendersPerReceiver: Math.max(1, senders) / Math.max(1, receivers), isComplete };
}
