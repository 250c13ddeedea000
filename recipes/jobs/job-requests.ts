// The requests for runs of a schedule. One for past slots has the key `<name>//job/control/slots/<first>-<last>`, in Unix
// milliseconds, so equal requests share a key and different ones never do. Its value says which slot is next. The write
// that starts a slot advances that, or deletes the key.

import { parseFields, toDate } from "../../lib/text/json-fields.ts";
import { type KeyValue, type Op, op } from "../../sdk/index.ts";
import { decodeOrder } from "../internal/order.ts";
import { type JobOrder, type JobRequestRef, requestKey, slotsPrefix } from "./job-records.ts";
import { slotsAfter, toCount } from "./schedule-record.ts";

/** A request for a run, or for past slots, that has a run left to start. */
export interface JobRequest extends JobOrder, JobRequestRef {
  /** The past slot that starts next. */
  readonly next: Date | undefined;
  /** How many runs it asks for. */
  readonly runs: number;
  /** How many of those have not started. */
  readonly remainingRuns: number;
}

export interface StoredRequest {
  readonly request: JobRequest;
  readonly kv: KeyValue;
}

/** A job is deleted with its requests in one transaction, which has at most 128 operations. */
export const maxRequests = 100;

export const keyOfRequest = (name: string, { from, to }: Pick<JobRequest, "from" | "to">): string =>
  from === undefined || to === undefined ? requestKey(name) : `${slotsPrefix(name)}${from.getTime()}-${to.getTime()}`;

/** The request holds the pattern, so that a deploy cannot change which slots it means. */
export const encodeSlots = (order: JobOrder, pattern: string | undefined, slots: readonly Date[]): string =>
  JSON.stringify({
    ...order,
    pattern,
    from: slots[0],
    to: slots.at(-1),
    next: slots[0],
    runs: slots.length,
    remainingRuns: slots.length,
  });

/** Returns `undefined` for any other key. */
export function decodeRequest(name: string, kv: KeyValue): JobRequest | undefined {
  const order = { ...decodeOrder(kv.value), id: String(kv.createRevision) };
  if (kv.key === requestKey(name))
    return { ...order, from: undefined, to: undefined, next: undefined, runs: 1, remainingRuns: 1 };
  const fields = parseFields(kv.value);
  const [from, to, next] = [fields["from"], fields["to"], fields["next"]].map(toDate);
  const [runs, remainingRuns] = [fields["runs"], fields["remainingRuns"]].map(toCount);
  if (!next || !runs || !remainingRuns || kv.key !== keyOfRequest(name, { from, to })) return undefined;
  return { ...order, from, to, next, runs, remainingRuns };
}

/** Returns the requests among the keys of a job, in the order in which they run. An import gives several the same revision. */
export const requestsAmong = (name: string, keys: Iterable<KeyValue>): readonly StoredRequest[] =>
  [...keys]
    .flatMap((kv) => {
      const request = decodeRequest(name, kv);
      return request === undefined ? [] : [{ request, kv }];
    })
    .sort((a, b) => Number(a.kv.createRevision - b.kv.createRevision) || (a.kv.key < b.kv.key ? -1 : 1));

/** An ID that tells a request from others of the same revision. It stays valid once those are gone. */
export const longIdOf = ({ request, kv }: StoredRequest): string =>
  `${request.id}-${kv.key.slice(kv.key.lastIndexOf("/") + 1)}`;

export const revisionOfId = (id: string): bigint => BigInt(id.split("-")[0]!);

/** Returns the requests in the same order, with the long ID for those that share a revision. */
export const withUniqueIds = (all: readonly StoredRequest[]): readonly JobRequest[] =>
  all.map((stored) => {
    const isShared = all.some((other) => other !== stored && other.request.id === stored.request.id);
    return isShared ? { ...stored.request, id: longIdOf(stored) } : stored.request;
  });

/** Whether a request has exactly these slots left to start. Its key only names the first and the last that it began with. */
export function hasSlotsLeft({ request: { next, remainingRuns }, kv }: StoredRequest, slots: readonly Date[]): boolean {
  if (next === undefined || remainingRuns !== slots.length) return false;
  const left = [next, ...slotsAfter(String(parseFields(kv.value)["pattern"]), next).take(remainingRuns - 1)];
  return slots.every((slot, index) => slot.getTime() === left[index]?.getTime());
}

/** Returns the write that takes the next run from a request. */
export function consume({ request: { next, remainingRuns }, kv }: StoredRequest): Op<unknown> {
  const fields = parseFields(kv.value);
  const following = next && remainingRuns > 1 && slotsAfter(String(fields["pattern"]), next).next().value;
  if (!following) return op.delete(kv.key);
  return op.put(kv.key, JSON.stringify({ ...fields, next: following, remainingRuns: remainingRuns - 1 }));
}
