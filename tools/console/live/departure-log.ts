// The instances that have left their services. They are read from the store's history, with a watch that starts in the
// past, so the result is the same whether or not a page was open.

import { isRegistration, type RegistryEntry, type ServiceInstance, toEntry } from "../../../recipes/for-tools.ts";
import { bytesCodec, type Client, CompactedError, type KeyValue, type WatchEvent } from "../../../sdk/index.ts";
import { readAttributions } from "../../diagnostics/attribution.ts";
import { hasCode, ignoreCodes } from "../../diagnostics/client-errors.ts";
import type { Departure } from "../shared/services.ts";

/** An instance, as one of its keys describes it. */
interface Registered {
  readonly service: string;
  readonly identity: string;
  readonly address: string;
  readonly metadata: unknown;
  /** What the deletion of this key means. */
  readonly how: Departure["how"];
}

export interface LoggedDeparture extends Registered {
  readonly key: string;
  readonly revision: number;
  /** Since the Unix epoch. `undefined` for a removal before the watch on etcd, which does not record times. */
  readonly wallMs: number | undefined;
}

/** Tells a process from its successor at the same address. */
export const identityOf = (instance: Pick<ServiceInstance, "key" | "registrationId" | "leaseId">): string =>
  instance.registrationId || `${instance.leaseId} ${instance.key}`;

export const maxDepartures = 50;
const maxTotalDepartures = 5_000;
/** The limit of `quorate explain`. The member scans each revision, whatever its keys. */
const maxRevisions = 10_000n;

export class DepartureLog {
  readonly #client: Client;
  readonly #prefix: string;
  readonly #onChange: (services: Iterable<string>) => void;
  readonly #abort = new AbortController();
  /** Ordered by each service's latest departure, oldest first. */
  readonly #byService = new Map<string, readonly LoggedDeparture[]>();
  #total = 0;
  #failure: { readonly error: unknown } | undefined;

  /** @param prefix The start of the services' names. The client must have read the registry, and so know its revision. */
  constructor(client: Client, prefix: string, onChange: (services: Iterable<string>) => void) {
    this.#client = client;
    this.#prefix = client.servicePrefix + prefix;
    this.#onChange = onChange;
    void this.#run();
  }

  /**
   * Lists the removed instances of each service, most recent first.
   *
   * @throws The error that has ended the watch, such as a revoked permission, until {@link recover} is called.
   */
  get byService(): ReadonlyMap<string, readonly LoggedDeparture[]> {
    if (this.#failure !== undefined) throw this.#failure.error;
    return this.#byService;
  }

  recover(): void {
    if (this.#failure === undefined) return;
    this.#failure = undefined;
    void this.#run();
  }

  close(): void {
    this.#abort.abort();
  }

  async #run(): Promise<void> {
    for (let oldest = 1n; !this.#abort.signal.aborted;) {
      try {
        return await this.#watch(oldest);
      } catch (error) {
        const compacted = error instanceof CompactedError ? (error.compactRevision ?? 0n) : 0n;
        if (compacted > oldest) oldest = compacted;
        else if (hasCode(error, "CLUSTER_MISMATCH", "REVISION_REGRESSED") && error.retryable) oldest = 1n;
        else return void (this.#failure = { error });
      }
    }
  }

  async #watch(oldest: bigint): Promise<void> {
    const client = this.#client;
    const { signal } = this.#abort;
    const newest = client.revision;
    const startRevision = newest - maxRevisions < oldest ? oldest : newest - maxRevisions;
    this.#onChange([...this.#byService.keys()]);
    this.#byService.clear();
    this.#total = 0;
    const options = { codec: bytesCodec, startRevision, previous: true, resync: "error", ref: false, signal } as const;
    await using watch = client.watch({ prefix: this.#prefix }, options);
    for await (const { events } of watch) {
      const changes = readChanges(client, events);
      const left = changes.flatMap((change) => change.left ?? []);
      // Without its record, a removal is still worth showing.
      const skip = ignoreCodes("UNAVAILABLE", "TIMEOUT", "COMPACTED");
      const attributions = await readAttributions(client, left, signal).catch(skip);
      const seenMs = client.clock.wallMs();
      for (const { arrived, left } of changes) {
        if (left !== undefined) {
          const { time, cause } = attributions?.get(left.revision) ?? {};
          const wallMs = left.revision > newest ? seenMs : time === undefined ? undefined : Date.parse(time);
          const how = left.how === "unknown" && cause === "lease-expired" ? "vanished" : left.how;
          this.#record(left, { ...left, how, wallMs });
        }
        if (arrived !== undefined) this.#record(arrived);
      }
    }
  }

  /** A drain, a resumption or a failed check removes one key of an instance and writes another, so only its last event counts. */
  #record({ service, identity }: Registered, departure?: LoggedDeparture): void {
    const earlier = this.#byService.get(service) ?? [];
    const kept = earlier.filter((other) => other.how === "vanished" || other.identity !== identity);
    if (departure === undefined && kept.length === earlier.length) return;
    const all = (departure === undefined ? kept : [departure, ...kept]).slice(0, maxDepartures);
    if (departure !== undefined || all.length === 0) this.#byService.delete(service);
    if (all.length > 0) this.#byService.set(service, all);
    this.#total += all.length - earlier.length;
    this.#onChange([service]);
    for (const [name, { length }] of this.#byService) {
      if (this.#total <= maxTotalDepartures) break;
      this.#byService.delete(name);
      this.#total -= length;
      this.#onChange([name]);
    }
  }
}

interface Change {
  readonly arrived: Registered | undefined;
  readonly left: Omit<LoggedDeparture, "wallMs"> | undefined;
}

function readChanges(client: Client, events: readonly WatchEvent<Uint8Array>[]): readonly Change[] {
  const read = events.map((event) => ({
    key: event.key,
    revision: Number(event.modRevision),
    before: event.type === "invalid" ? undefined : registeredIn(client, event.previous),
    arrived: event.type === "put" ? registeredIn(client, event.kv) : undefined,
  }));
  // The first write of a process deletes the keys of all others at its address. Those that are alive write theirs again.
  const placeOf = (revision: number, { service, address }: Registered): string => `${revision} ${address} ${service}`;
  const taken = new Set(read.flatMap(({ revision, arrived }) => (arrived ? placeOf(revision, arrived) : [])));
  return read.map(({ before, arrived, ...change }) => {
    if (before === undefined || before.identity === arrived?.identity) return { arrived, left: undefined };
    const isReplaced =
      before.how === "vanished" && (arrived !== undefined || taken.has(placeOf(change.revision, before)));
    return { arrived, left: { ...before, ...change, how: isReplaced ? "replaced" : before.how } };
  });
}

function registeredIn(client: Client, kv: KeyValue<Uint8Array> | undefined): Registered | undefined {
  const entry = kv && toEntry(client, kv);
  return entry !== undefined && isRegistration(client, entry) ? describe(entry) : undefined;
}

function describe(entry: RegistryEntry): Registered | undefined {
  const { service } = entry;
  if (entry.type === "status" || entry.type === "instances") {
    const { instanceId: identity, address, metadata } = entry.value;
    // A shutdown and a crash delete the key of a drained or unhealthy process in the same way.
    return { service, identity, address, metadata, how: entry.type === "status" ? "unknown" : "deregistered" };
  }
  if (entry.type !== "endpoint") return undefined;
  const { address, metadata, instance } = entry.value;
  // The endpoint key of a persistent instance follows its health, and a request to resume is no instance.
  if (instance?.isPersistent || (instance?.ask === "resume" && instance.state === "leaving")) return undefined;
  const identity = identityOf({ ...entry, registrationId: instance?.id });
  return { service, identity, address, metadata, how: instance?.state === "leaving" ? "deregistered" : "vanished" };
}
