// Asks the process of an instance, from outside, to take it off the list or to put it back. Whoever deletes the key of an instance
// has achieved nothing: its process writes it again, as it must after an outage. So the wish is written into the key, which the
// process follows, and the process does it. Resolvers leave the instance from that moment on.
import { bytes, type Client, compare, type KeyValue, op, toMs } from "../../sdk/index.ts";
import { followSignals, settleMs, timeLimit, type WaitOptions } from "../internal/waiting.ts";
import { type EndpointRecord, encodeEndpoint, type InstanceOrder, readEndpoint } from "./endpoint-record.ts";
import type { InstanceInspection } from "./inspection.ts";

/**
 * - `done`: its process has done it;
 * - `unanswered`: its process has not answered in time. It has ended, stands still, or runs a version of the library that does
 *   not know such wishes. What was asked to leave is passed over by resolvers all the same, until the process writes its key
 *   again;
 * - `removed`: another language's client had registered it, and its key is deleted. Its process does not know, and it stays away
 *   until that registers it again;
 * - `gone`: there is no such instance.
 */
export type DrainResult = "done" | "unconfirmed" | "removed" | "notFound";

/** Which instance: what an inspection says of it. */
export type InstanceRef = Pick<InstanceInspection, "key" | "address" | "instanceId">;

/** The wish to come back lies where the instance was, but not for long. */
const messageTtl = "10s";

/** Has an instance taken off its list. */
export async function askToDrain(
  client: Client,
  { key, instanceId }: InstanceRef,
  options: WaitOptions,
): Promise<DrainResult> {
  for (;;) {
    const stored = await client.kv.get(key, { codec: bytes, signal: options.signal });
    const record = stored === undefined ? undefined : readEndpoint(stored.value);
    if (stored === undefined || record === undefined || record.instance?.id !== instanceId) return "notFound";
    const revision = await replace(client, stored, wish(record, "drain"), options);
    // Somebody was faster: perhaps its process, which has something new to say.
    if (revision === undefined) continue;
    if (record.instance !== undefined) return untilAnswered(client, key, revision, "delete", options);
    const isThatOne = compare(key).modRevision("==", revision);
    await client.txn().if(isThatOne).then(op.delete(key)).commit({ signal: options.signal });
    return "removed";
  }
}

/** Has an instance put back that was drained. */
export async function askToResume(client: Client, name: InstanceRef, options: WaitOptions): Promise<DrainResult> {
  const { key, instanceId } = name;
  if (instanceId === undefined) return "notFound";
  for (;;) {
    const stored = await client.kv.get(key, { codec: bytes, signal: options.signal });
    const result =
      stored === undefined
        ? await callBack(client, { ...name, instanceId }, options)
        : await relist(client, stored, instanceId, options);
    // Somebody was faster.
    if (result !== undefined) return result;
  }
}

/** Writes to the process of an instance that is off its list. `undefined`: its key is there again. */
async function callBack(
  client: Client,
  { key, address, instanceId }: InstanceRef & { readonly instanceId: string },
  options: WaitOptions,
): Promise<DrainResult | undefined> {
  const { signal } = options;
  const lease = await client.lease.grant({ ttl: messageTtl, signal });
  const instance = { id: instanceId, epoch: 0, version: 0, weight: 0, place: undefined, since: undefined } as const;
  const text = encodeEndpoint(address, undefined, { ...instance, state: "leaving", ask: "resume" });
  const put = op.put(key, text, { leaseId: lease.id });
  const written = await client.txn().if(compare(key).missing()).then(put).commit({ signal });
  const result = written.succeeded ? await untilAnswered(client, key, written.revision, "put", options) : undefined;
  await client.lease.revoke(lease.id, { signal });
  return result;
}

/** An instance whose process did not answer when it was to leave is listed as it was before. `undefined`: its key has changed. */
async function relist(
  client: Client,
  stored: KeyValue<Uint8Array>,
  instanceId: string,
  options: WaitOptions,
): Promise<DrainResult | undefined> {
  const record = readEndpoint(stored.value);
  if (record?.instance?.id !== instanceId) return "notFound";
  if (record.instance.state === "listed") return "done";
  return (await replace(client, stored, wish(record, "resume"), options)) === undefined ? undefined : "done";
}

/** The record as it is, but with a wish, and listed or not as that says. */
function wish({ address, metadata, instance }: EndpointRecord, ask: InstanceOrder): string {
  const unknown = { id: "", epoch: 0, weight: 0, place: undefined, since: undefined };
  const state = ask === "drain" ? "leaving" : "listed";
  // No version of its own: its process knows this for something that it has not written.
  return encodeEndpoint(address, metadata, { ...(instance ?? unknown), version: 0, state, ask });
}

/** Returns the revision of that; `undefined` when the key has changed. */
async function replace(
  client: Client,
  { key, modRevision, leaseId }: KeyValue<Uint8Array>,
  text: string,
  { signal }: WaitOptions,
): Promise<bigint | undefined> {
  const put = op.put(key, text, leaseId === 0n ? {} : { leaseId });
  const result = await client.txn().if(compare(key).modRevision("==", modRevision)).then(put).commit({ signal });
  return result.succeeded ? result.revision : undefined;
}

async function untilAnswered(
  client: Client,
  key: string,
  revision: bigint,
  answer: "put" | "delete",
  { signal, timeout }: WaitOptions,
): Promise<DrainResult> {
  const limit = timeLimit(timeout === undefined ? settleMs : toMs(timeout, "timeout"));
  const patience = followSignals(limit.signal, signal);
  try {
    const watch = client.watch(key, { codec: bytes, startRevision: revision + 1n, signal: patience.signal });
    for await (const { events } of watch) if (events.some(({ type }) => type === answer)) return "done";
    return "unconfirmed";
  } catch (error) {
    if (limit.signal.aborted && signal?.aborted !== true) return "unconfirmed";
    throw error;
  } finally {
    patience.stop();
    limit.dispose();
  }
}
