// Drains or resumes an instance from another process. Deleting the instance's key would not work, because its process
// recreates the key, as it must after an outage. Instead, the request is written into the key, which the process
// watches. Resolvers stop using the instance as soon as the request is written.

import { bytes, type Client, compare, type KeyValue, op, toMs } from "../../sdk/index.ts";
import { checkOptions } from "../../sdk/internal/options.ts";
import { anySignal, cleanupTimeoutMs, timeoutSignal, type WaitOptions } from "../internal/waiting.ts";
import { type DrainRequest, type EndpointRecord, encodeEndpoint, readEndpoint } from "./endpoint-record.ts";
import type { InstanceInspection } from "./inspection.ts";

/**
 * Result of {@link Registry.drain} and {@link Registry.resume}.
 * - `done`: the request was carried out.
 * - `unconfirmed`: the instance's process did not respond in time. It has exited, is paused, or runs a library version
 *   without drain support. After a drain request, resolvers still skip the instance until its process rewrites the key.
 * - `removed`: another client library registered the instance, so its key was deleted. Its process is not notified, and
 *   the instance stays deregistered until it registers again.
 * - `notFound`: the instance does not exist.
 */
export type DrainResult = "done" | "unconfirmed" | "removed" | "notFound";

/** Identifies an instance. The entries returned by {@link Registry.inspect} satisfy this type. */
export type InstanceRef = Pick<InstanceInspection, "key" | "address" | "instanceId">;

/** Lease TTL of a resume request, which is written at the key of the drained instance. */
const messageTtl = "10s";

/** Asks an instance to deregister. */
export async function requestDrain(
  client: Client,
  { key, instanceId }: InstanceRef,
  options: WaitOptions,
): Promise<DrainResult> {
  for (;;) {
    const stored = await client.kv.get(key, { codec: bytes, signal: options.signal });
    const record = stored === undefined ? undefined : readEndpoint(stored.value);
    if (stored === undefined || record === undefined || record.instance?.id !== instanceId) return "notFound";
    const revision = await replace(client, stored, encodeRequest(record, "drain"), options);
    // The key changed concurrently, possibly through an update by its process. Read it again.
    if (revision === undefined) continue;
    if (record.instance !== undefined) return waitForAck(client, key, revision, "delete", options);
    const isThatOne = compare(key).modRevision("==", revision);
    await client.txn().if(isThatOne).then(op.delete(key)).commit({ signal: options.signal });
    return "removed";
  }
}

/** Asks a drained instance to register again. */
export async function requestResume(client: Client, name: InstanceRef, options: WaitOptions): Promise<DrainResult> {
  checkOptions(options, ["signal", "timeout"], "resume");
  const { key, instanceId } = name;
  if (instanceId === undefined) return "notFound";
  for (;;) {
    const stored = await client.kv.get(key, { codec: bytes, signal: options.signal });
    const result =
      stored === undefined
        ? await callBack(client, { ...name, instanceId }, options)
        : await relist(client, stored, instanceId, options);
    // `undefined` means that the key changed concurrently.
    if (result !== undefined) return result;
  }
}

/** Writes a resume request for a deregistered instance. Returns `undefined` if its key exists again. */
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
  const result = written.succeeded ? await waitForAck(client, key, written.revision, "put", options) : undefined;
  await client.lease.revoke(lease.id, { signal });
  return result;
}

/** Reverts a drain request that the process never confirmed. Returns `undefined` if the key changed concurrently. */
async function relist(
  client: Client,
  stored: KeyValue<Uint8Array>,
  instanceId: string,
  options: WaitOptions,
): Promise<DrainResult | undefined> {
  const record = readEndpoint(stored.value);
  if (record?.instance?.id !== instanceId) return "notFound";
  if (record.instance.state === "listed") return "done";
  return (await replace(client, stored, encodeRequest(record, "resume"), options)) === undefined ? undefined : "done";
}

/** Encodes the record with a drain or resume request and the corresponding state. */
function encodeRequest({ address, metadata, instance }: EndpointRecord, ask: DrainRequest): string {
  const unknown = { id: "", epoch: 0, weight: 0, place: undefined, since: undefined };
  const state = ask === "drain" ? "leaving" : "listed";
  // Version 0 lets the owning process recognize the write as external.
  return encodeEndpoint(address, metadata, { ...(instance ?? unknown), version: 0, state, ask });
}

/** Overwrites the key if it is unchanged. Returns the new revision, or `undefined` if it has changed. */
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

async function waitForAck(
  client: Client,
  key: string,
  revision: bigint,
  answer: "put" | "delete",
  { signal, timeout }: WaitOptions,
): Promise<DrainResult> {
  const limit = timeoutSignal(timeout === undefined ? cleanupTimeoutMs : toMs(timeout, "timeout"));
  const deadline = anySignal(limit.signal, signal);
  try {
    const watch = client.watch(key, { codec: bytes, startRevision: revision + 1n, signal: deadline.signal });
    for await (const { events } of watch) if (events.some(({ type }) => type === answer)) return "done";
    return "unconfirmed";
  } catch (error) {
    if (limit.signal.aborted && signal?.aborted !== true) return "unconfirmed";
    throw error;
  } finally {
    deadline.stop();
    limit.dispose();
  }
}
