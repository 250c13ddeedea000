// Decides who holds a lock and who waits. The `inspect` methods of the recipes and every tool use this one rule.
// Contenders may be of another kind than the lock that asks, as during a deploy.

import type { CallOptions, Client } from "../../sdk/index.ts";
import { type Contender, toContender } from "./contenders.ts";
import { kindOf, type LockKind, listContenders } from "./lock-kinds.ts";
import { decodeLimit } from "./permit-limit.ts";

/** What a contender asks for. */
export interface Demand {
  readonly kind: LockKind;
  /** The limit of a semaphore's contender, if it is known. Limits differ during a rolling deploy. */
  readonly permits: number | undefined;
}

/** Both lists are in the order of arrival. All holders are of one kind. */
export interface Line<T> {
  readonly holders: readonly T[];
  readonly waiters: readonly T[];
}

/**
 * Splits the contenders of one name, oldest first. A contender holds the lock if all earlier ones are of its own kind,
 * and fewer than its own limit. So a permit with a higher limit can be held behind one that waits.
 */
export function splitLine<T extends Demand>(line: readonly T[]): Line<T> {
  const holders: T[] = [];
  const waiters: T[] = [];
  let isOneKind = true;
  for (const [ahead, contender] of line.entries()) {
    isOneKind &&= contender.kind === line[0]!.kind;
    (isOneKind && ahead < capacityOf(contender) ? holders : waiters).push(contender);
  }
  return { holders, waiters };
}

const capacityOf = ({ kind, permits }: Demand): number => (kind === "read" ? Number.POSITIVE_INFINITY : (permits ?? 1));

/** `otherPermits` applies to a contender of a semaphore whose value has no limit. */
export const demandOf = (kind: LockKind, value: Uint8Array, otherPermits?: number): Demand => ({
  kind,
  permits: kind === "permit" ? (decodeLimit(value)?.permits ?? otherPermits) : undefined,
});

/** Reads the holders and waiters of one name at one revision. */
export async function readLockState(
  client: Client,
  name: string,
  options: CallOptions,
  otherPermits?: number,
): Promise<Line<Contender & Demand> & { readonly revision: bigint }> {
  const { revision, items } = await listContenders(client, name, options);
  const line = items.map((kv) => ({
    ...demandOf(kindOf(name, kv)!, Buffer.from(kv.value), otherPermits),
    ...toContender(kv),
  }));
  return { revision, ...splitLine(line) };
}
