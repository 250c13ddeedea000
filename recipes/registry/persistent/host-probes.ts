// Runs the probes whose `runOn` names this host. No other host can take them over, so there is no election, and a result
// is a heartbeat: if this host fails, the result expires and its instances turn critical.
import { isIPv6, SocketAddress } from "node:net";
import { listInterfaces } from "../../../lib/net/own-address.ts";
import type { Timer } from "../../../lib/time/clock.ts";
import { repeat } from "../../../lib/time/timers.ts";
import { reasonOf } from "../../errors.ts";
import type { Catalog } from "../../registry/catalog/catalog.ts";
import { type Check, hostProbeTtlMs, ttlOf } from "../../registry/records/check-options.ts";
import {
  changeState,
  type PersistentRef,
  type PersistentState,
  renewHeartbeat,
  type StoredState,
} from "../../registry/records/persistent-store.ts";
import { type CheckResult, outputIntervalMs } from "../../registry/records/state-record.ts";
import { CheckRunner, definitionOf } from "./check-runner.ts";
import type { CheckerContext } from "./instance-monitor.ts";

const renewalIntervalMs = hostProbeTtlMs / 4;

/** Stands for the probe of a TTL check, which shows only that a checker runs on the host. */
const hostIsAlive = { result: { status: "passing", output: "" }, close: () => undefined } as const;

export class HostProbes {
  readonly #context: CheckerContext;
  readonly #hostAddress: string | undefined;
  /** By service, and then by {@link definitionOf}. */
  readonly #probes = new Map<string, ReadonlyMap<string, HostProbe>>();

  constructor(context: CheckerContext, hostAddress: string | undefined) {
    this.#context = context;
    this.#hostAddress = hostAddress;
  }

  /** Starts and stops probes to match the catalog's current view of a service. */
  update(service: string, catalog: Catalog): void {
    const before = this.#probes.get(service) ?? new Map<string, HostProbe>();
    const after = new Map<string, HostProbe>();
    let own: ReadonlySet<string> | undefined;
    for (const { id, value: record } of catalog.persistent(service)) {
      for (const { check } of record.checks) {
        if (check.runOn === undefined) continue;
        own ??= this.#ownAddresses();
        if (!own.has(canonical(check.runOn))) continue;
        const definition = definitionOf(record, check);
        const start = (): HostProbe => {
          const instance = catalog.mergedInstances(service).find((one) => one.id === id);
          const stored = instance?.checks.find((one) => one.id === check.id);
          return new HostProbe(this.#context, { service, id }, definition, check, stored);
        };
        after.set(definition, after.get(definition) ?? before.get(definition) ?? start());
      }
    }
    for (const [definition, probe] of before) if (!after.has(definition)) probe.close();
    if (after.size === 0) this.#probes.delete(service);
    else this.#probes.set(service, after);
  }

  close(): void {
    for (const probes of this.#probes.values()) for (const probe of probes.values()) probe.close();
    this.#probes.clear();
  }

  #ownAddresses(): ReadonlySet<string> {
    const addresses = Object.values(listInterfaces() ?? {}).flatMap((list = []) => list.map(({ address }) => address));
    return new Set([...addresses, ...(this.#hostAddress === undefined ? [] : [this.#hostAddress])].map(canonical));
  }
}

const canonical = (address: string): string =>
  isIPv6(address) ? new SocketAddress({ address: address.split("%")[0]!, family: "ipv6" }).address : address;

class HostProbe {
  readonly #context: CheckerContext;
  readonly #ref: PersistentRef;
  readonly #definition: string;
  readonly #ttlMs: number;
  readonly #runner: Pick<CheckRunner, "result" | "close">;
  readonly #closing = new AbortController();
  readonly #timer: Timer;
  /** The status of the last successful write. */
  #sentStatus: CheckResult["status"] | undefined;
  #outputChangedAtMs = Number.NEGATIVE_INFINITY;
  #isSending = false;

  constructor(
    context: CheckerContext,
    ref: PersistentRef,
    definition: string,
    check: Check,
    stored: CheckResult | undefined,
  ) {
    this.#context = context;
    this.#ref = ref;
    this.#definition = definition;
    this.#ttlMs = ttlOf(check)!;
    const onProbed = (): void => {
      if (this.#sentStatus === undefined || this.#hasNewStatus) void this.#send();
    };
    this.#runner = check.ttl === undefined ? new CheckRunner(context, check, stored, onProbed) : hostIsAlive;
    if (check.ttl !== undefined) onProbed();
    this.#timer = repeat(this.#context.client.clock, renewalIntervalMs, () => void this.#send());
  }

  close(): void {
    this.#closing.abort();
    this.#timer?.cancel();
    this.#runner.close();
  }

  get #hasNewStatus(): boolean {
    return (this.#runner.result?.status ?? this.#sentStatus) !== this.#sentStatus;
  }

  /** Writes the current result and restarts its TTL. After a failure, the next renewal is the retry. */
  async #send(): Promise<void> {
    if (this.#isSending) return;
    this.#isSending = true;
    const { client, limitWrites, warn } = this.#context;
    const { signal } = this.#closing;
    try {
      do {
        const { result } = this.#runner;
        const change = (stored: StoredState) => this.#change(stored, result);
        await limitWrites(() => changeState(client, this.#ref, change, { signal }), signal);
        this.#sentStatus = result?.status;
      } while (this.#hasNewStatus && !signal.aborted);
    } catch (error) {
      const { id, service } = this.#ref;
      if (!signal.aborted)
        warn(`failed to store the health of instance ${id} of ${service}: ${reasonOf(error)}; retrying`, error);
    }
    this.#isSending = false;
  }

  /** Until the probes have decided, the stored result is renewed. */
  async #change(stored: StoredState, probed: CheckResult | undefined): Promise<PersistentState> {
    const { record, heartbeats } = stored;
    const id = record?.checks.find(({ check }) => definitionOf(record, check) === this.#definition)?.check.id;
    if (id === undefined) return stored;
    const previous = heartbeats.get(id);
    const isOutputDue = this.#context.client.clock.nowMs() - this.#outputChangedAtMs >= outputIntervalMs;
    const result = probed !== undefined && (probed.status !== previous?.status || isOutputDue) ? probed : previous;
    if (result === undefined) return stored;
    if (result.output !== previous?.output) this.#outputChangedAtMs = this.#context.client.clock.nowMs();
    const heartbeat = await renewHeartbeat(this.#context.client, this.#ttlMs, previous, result, this.#closing.signal);
    return { record, heartbeats: new Map(heartbeats).set(id, heartbeat) };
  }
}
