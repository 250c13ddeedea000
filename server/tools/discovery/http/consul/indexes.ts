// Consul's indexes. Clients such as Micronaut keep them in a signed 32-bit integer, which a revision can exceed, so they
// wrap around. Consul requires its clients to accept an index that is lower than the previous one.
import { stepsPerRevision } from "../../registry-view.ts";

/** An index is a revision times this factor, plus a step whose meaning depends on the endpoint. */
export const indexFactor = BigInt(stepsPerRevision);

/** Lower than the index of any revision. 0 is not a valid index. */
export const lowestIndex = 1;

/** The indexes from that of revision 1 to 2^31 - 1. Wrapping around keeps the step. */
const period = 2n ** 31n - indexFactor;

/** How far another server or member is assumed to be ahead at most: a million revisions. */
export const maxLead = 1_000_000n * indexFactor;

/** Returns the index that clients see. */
export const wrap = (unwrapped: bigint): number => Number(indexFactor + ((unwrapped - indexFactor) % period));

export const indexOfRevision = (revision: bigint, step = 0): number => wrap(revision * indexFactor + BigInt(step));

/** Returns the highest value up to `limit` that wraps to `index`, or the index itself if it exceeds the limit. */
export function unwrap(index: number, limit: bigint): bigint {
  const first = BigInt(index);
  return first > limit ? first : first + ((limit - first) / period) * period;
}
