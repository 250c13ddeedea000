// Drains, resumes or reweights an instance from another process. Changing the key of a registered process would not
// last, because the process restores it, as it must after an outage. Instead, a request is written into the key that the
// process watches: its endpoint key, or its status key while it is unhealthy or drained. Resolvers apply a request in
// the endpoint key as soon as it is written. The process confirms by rewriting or deleting the key.

import type { Timer } from "../../../lib/time/clock.ts";
import {
  bytesCodec,
  type CallOptions,
  type Client,
  compare,
  type KeyValue,
  op,
  QuorateError,
} from "../../../sdk/index.ts";
import { withOutcome } from "../../errors.ts";
import { noteUse } from "../../internal/denial-advice.ts";
import { cleanupTimeoutMs, retry, waitForCluster } from "../../internal/waiting.ts";
import {
  checkedService,
  type EndpointRecord,
  encodeEndpoint,
  instancePrefix,
  readEndpoint,
} from "../records/endpoint-record.ts";
import { readGoZero } from "../records/go-zero.ts";
import { changeState, type PersistentState, type StoredState } from "../records/persistent-store.ts";
import { encodeState, persistentKey, readPersistent, readStatus, statusKey } from "../records/state-record.ts";
import type { ServiceInstance } from "./service-instance.ts";

/**
 * Result of {@link Registry.drain}, {@link Registry.resume} and {@link Registry.setWeight}.
 * - `done`: the request was carried out.
 * - `unconfirmed`: the instance's process did not respond in time. It has exited or is paused.
 *   Resolvers still apply a drain or a weight until the process rewrites its key.
 * - `removed`: another client library registered the instance, so its key was deleted. Its process is not notified, and
 *   the instance stays deregistered until it registers again.
 * - `unsupported`: nothing was changed. Instances of other client libraries have no weight, and go-zero would restore a
 *   deleted key at once.
 * - `notFound`: the instance does not exist.
 *
 * @experimental
 */
export type InstanceRequestResult = "done" | "unconfirmed" | "removed" | "unsupported" | "notFound";

/**
 * The fields of a {@link ServiceInstance} that identify it.
 *
 * @experimental
 */
export type InstanceRef = Pick<ServiceInstance, "service" | "key" | "address" | "registrationId">;

export type InstanceRequest =
  { readonly ask: "drain" | "resume" } | { readonly ask: "weight"; readonly weight: number };

export interface InstanceRequestOptions extends CallOptions {
  /** The `revision` of the instance that the caller has seen. The request fails with `CONFLICT` instead of changing another. */
  readonly revision?: bigint | undefined;
}

/** Lease TTL of a resume request for a process that has no key. */
const messageTtl = "10s";

/** Sends a request and waits for its confirmation. */
export async function sendRequest(
  client: Client,
  instance: InstanceRef,
  request: InstanceRequest,
  { signal, timeout, revision }: InstanceRequestOptions,
): Promise<InstanceRequestResult> {
  checkedService(instance.service);
  noteUse(client, "registers", instance.service);
  const subject = `the instance ${instance.address} of ${instance.service}`;
  return waitForCluster(client, subject, { signal, timeout }, async (deadline) => {
    // Without a timeout, the cluster gets the default time, but a process that does not respond gets less.
    let timer: Timer | undefined;
    const exchange = new Exchange(client, { ...instance, revision }, request, deadline.signal, () => {
      if (timeout === undefined) timer ??= client.clock.setTimer(cleanupTimeoutMs, () => deadline.end(), { ref: true });
    });
    try {
      return await retry(deadline, () => exchange.run(), { limit: deadline.signal });
    } catch (error) {
      if (exchange.isWaiting && deadline.signal.aborted && !deadline.isCanceled) return "unconfirmed";
      // The process may still act on a request that is stored.
      if (exchange.isWaiting) return withOutcome("unknown")(error);
      throw error;
    } finally {
      timer?.cancel();
      await exchange.withdraw();
    }
  });
}

/** What to do after a step: `read` the keys again at once, or `wait` until one of them changes. */
type Step = InstanceRequestResult | "read" | "wait";

type Target = InstanceRef & Pick<InstanceRequestOptions, "revision">;

/**
 * One request. Each step is decided from the current keys, so a request that the process overwrote before it saw it is
 * written again, and a lost response does no harm.
 */
class Exchange {
  /** Whether only the process is left to act. */
  isWaiting = false;
  readonly #client: Client;
  readonly #instance: Target;
  readonly #request: InstanceRequest;
  readonly #signal: AbortSignal;
  readonly #onWaiting: () => void;
  #hasWritten = false;
  #messageLeaseId: bigint | undefined;

  constructor(client: Client, ref: Target, request: InstanceRequest, signal: AbortSignal, onWaiting: () => void) {
    this.#client = client;
    this.#instance = ref;
    this.#request = request;
    this.#signal = signal;
    this.#onWaiting = onWaiting;
  }

  async run(): Promise<InstanceRequestResult> {
    const { service, key, registrationId: instanceId } = this.#instance;
    const signal = this.#signal;
    const id = key.slice(instancePrefix(this.#client, service).length);
    const keys = [key, statusKey(this.#client, service, instanceId ?? ""), persistentKey(this.#client, service, id)];
    for (;;) {
      const read = this.#client.txn().then(...keys.map((one) => op.get(one, { codec: bytesCodec })));
      const { revision, responses } = await read.commit({ signal });
      const [endpoint, status, persistent] = responses;
      const isPersistent = persistent !== undefined && readPersistent(persistent.value)?.instanceId === instanceId;
      const step =
        isPersistent && instanceId !== undefined ? await this.#apply(id) : await this.#step(endpoint, status);
      if (step === "read") continue;
      if (step !== "wait") return step;
      this.isWaiting = true;
      this.#onWaiting();
      const options = { codec: bytesCodec, startRevision: revision + 1n, signal };
      for await (const { kind, events } of this.#client.watch(
        { prefix: instancePrefix(this.#client, service) },
        options,
      )) {
        if (kind === "resync" || events.some((event) => keys.includes(event.key))) break;
      }
    }
  }

  /** Deletes a resume request that no process has replaced. If that fails, its lease expires. */
  async withdraw(): Promise<void> {
    if (this.#messageLeaseId === undefined) return;
    await this.#client.lease.revoke(this.#messageLeaseId, { timeout: cleanupTimeoutMs }).catch(() => undefined);
  }

  /** Changes a persistent instance, which has no process to ask. */
  async #apply(id: string): Promise<Step> {
    const request = this.#request;
    const fields =
      request.ask === "weight"
        ? { weight: request.weight }
        : { isDrained: request.ask === "drain", drainReason: undefined };
    let isFound = false;
    const key = persistentKey(this.#client, this.#instance.service, id);
    const change = ({ record, heartbeats, keys }: StoredState): PersistentState => {
      isFound = record !== undefined && record.instanceId === this.#instance.registrationId;
      // After a lost response, the request may find its own effect.
      if (isFound && record!.isDrained) this.#checkRevision(keys.get(key)!.modRevision);
      return { record: isFound ? { ...record!, ...fields } : record, heartbeats };
    };
    await changeState(this.#client, { service: this.#instance.service, id }, change, { signal: this.#signal });
    return isFound ? "done" : "notFound";
  }

  async #step(endpoint: KeyValue<Uint8Array> | undefined, status: KeyValue<Uint8Array> | undefined): Promise<Step> {
    const { registrationId: instanceId } = this.#instance;
    const { ask } = this.#request;
    if (endpoint !== undefined) {
      if (readGoZero(endpoint) !== undefined) return "unsupported";
      const record = readEndpoint(endpoint.value);
      // The request to drain another library's instance has an empty ID.
      if (record !== undefined && (record.instance?.id || undefined) === instanceId) {
        return instanceId === undefined ? this.#askExternal(endpoint, record) : this.#askListed(endpoint, record);
      }
      // Another process with the same ID registers as soon as this one has given up the key.
      if (status === undefined) return ask !== "weight" && this.#hasWritten ? "done" : "notFound";
    }
    if (status !== undefined) return this.#askUnlisted(status);
    // The process has deleted its endpoint key, and may not have written its status key yet.
    if (ask === "drain" && this.#hasWritten) return instanceId === undefined ? "removed" : "done";
    return ask === "resume" && instanceId !== undefined && !this.#hasWritten
      ? this.#requestResume(instanceId)
      : "notFound";
  }

  async #askExternal(stored: KeyValue<Uint8Array>, record: EndpointRecord): Promise<Step> {
    const { ask } = this.#request;
    if (ask !== "drain") return ask === "weight" ? "unsupported" : "done";
    if (record.instance === undefined) return this.#replace(stored, this.#encode(record));
    this.#hasWritten = true;
    const isUnchanged = compare(stored.key).modRevision("==", stored.modRevision);
    const txn = this.#client.txn().if(isUnchanged).then(op.delete(stored.key));
    return (await txn.commit({ signal: this.#signal })).succeeded ? "removed" : "read";
  }

  async #askListed(stored: KeyValue<Uint8Array>, record: EndpointRecord): Promise<Step> {
    const request = this.#request;
    const { state, ask: pending, weight } = record.instance!;
    if (request.ask === "resume") {
      if (state === "listed") return "done";
      // Only a drain that was never confirmed can be reverted. The process may be leaving because it is unhealthy.
      return pending === "drain" ? this.#replace(stored, this.#encode(record)) : "wait";
    }
    if (state === "leaving") {
      this.#hasWritten ||= pending === "drain";
      return "wait";
    }
    if (request.ask === "weight" && weight === request.weight) return pending === "weight" ? "wait" : "done";
    return this.#replace(stored, this.#encode(record));
  }

  async #askUnlisted(stored: KeyValue<Uint8Array>): Promise<Step> {
    const request = this.#request;
    const record = readStatus(stored.value);
    if (record === undefined) return "notFound";
    const isReached =
      request.ask === "weight" ? record.weight === request.weight : record.isDrained === (request.ask === "drain");
    if (record.ask === undefined && isReached) return "done";
    if (record.ask === request.ask && (request.ask !== "weight" || isReached)) return "wait";
    return this.#replace(stored, encodeState({ ...record, ...request, write: "" }));
  }

  /** Writes a resume request at the endpoint key of a process that has no keys. */
  async #requestResume(id: string): Promise<Step> {
    const { key, address } = this.#instance;
    const signal = this.#signal;
    this.#checkRevision(0n);
    this.#messageLeaseId ??= (await this.#client.lease.grant({ ttl: messageTtl, signal })).id;
    const instance = { id, epoch: 0, version: 0, weight: 0, place: undefined, since: undefined } as const;
    const record = JSON.parse(encodeEndpoint(address, undefined, { ...instance, state: "leaving", ask: "resume" }));
    // Go's resolver skips a record whose `Op` is not a number. The process may be unhealthy, or gone.
    const put = op.put(key, JSON.stringify({ ...record, Op: "resume" }), { leaseId: this.#messageLeaseId });
    this.#hasWritten = (await this.#client.txn().if(compare(key).missing()).then(put).commit({ signal })).succeeded;
    return "read";
  }

  /** Encodes an endpoint record with the request and its effect. */
  #encode({ address, metadata, instance }: EndpointRecord): string {
    const unknown = { id: "", epoch: 0, weight: 0, place: undefined, since: undefined };
    const state = this.#request.ask === "drain" ? "leaving" : "listed";
    // Version 0 lets the owning process recognize the write as external.
    return encodeEndpoint(address, metadata, { ...(instance ?? unknown), version: 0, state, ...this.#request });
  }

  /** Precedes each write, which is conditional on `modRevision`. */
  #checkRevision(modRevision: bigint): void {
    const { revision = modRevision, address } = this.#instance;
    if (revision === modRevision) return;
    const cause = "the instance has changed since it was shown; review it, and try again";
    throw new QuorateError("CONFLICT", `failed to ${this.#request.ask} ${address}: ${cause}`);
  }

  /** Overwrites the key if it is unchanged. */
  async #replace({ key, modRevision, leaseId }: KeyValue<Uint8Array>, text: string): Promise<Step> {
    this.#checkRevision(modRevision);
    const put = op.put(key, text, leaseId === 0n ? {} : { leaseId });
    const txn = this.#client.txn().if(compare(key).modRevision("==", modRevision)).then(put);
    this.#hasWritten = (await txn.commit({ signal: this.#signal })).succeeded || this.#hasWritten;
    return "read";
  }
}
