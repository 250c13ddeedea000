// Consul's indexes. `X-Consul-Index` never wraps around, because some clients ignore an index that is not higher than the
// last. The fields `ModifyIndex` and `CreateIndex` do, because clients such as Micronaut keep them in a signed 32-bit
// integer. Those clients block on a field, so a query can have either form.
import { stepsPerRevision } from "../../registry-view.ts";

/** An index is a revision times this factor, plus a step whose meaning depends on the endpoint. */
export const indexFactor = BigInt(stepsPerRevision);

/** Lower than the index of any revision. 0 is not a valid index. */
export const lowestIndex = 1;

const fieldLimit = 2n ** 31n;

/** The indexes from that of revision 1 to 2^31 - 1. Wrapping around keeps the step. */
const period = fieldLimit - indexFactor;

/** How far another member is assumed to be ahead at most: a million revisions. */
export const maxLead = 1_000_000n * indexFactor;

export const indexOfRevision = (revision: bigint, step = 0): bigint => revision * indexFactor + BigInt(step);

/** Returns the form that an index has in a field. */
export const wrap = (index: bigint): bigint => indexFactor + ((index - indexFactor) % period);

/** Returns the `ModifyIndex` or `CreateIndex` for a revision. */
export const fieldOfRevision = (revision: bigint): number => Number(wrap(indexOfRevision(revision)));

/** If `index` can be a field, returns the highest value up to `limit` that wraps to it. Otherwise returns the index. */
export function unwrap(index: bigint, limit: bigint): bigint {
  const canBeField = index > 0n && index < fieldLimit && index % indexFactor === 0n;
  return canBeField && index <= limit ? index + ((limit - index) / period) * period : index;
}
