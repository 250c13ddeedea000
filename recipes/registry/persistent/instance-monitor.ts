// The elected checker's work for one persistent instance: runs its probes, stores changed results, repairs its endpoint
// key, and removes it after `deregisterAfter`.

import type { Timer } from "../../../lib/time/clock.ts";
import { maxTimerMs } from "../../../lib/time/timers.ts";
import type { Warn } from "../../../sdk/internal/warn.ts";
import type { Leadership } from "../../election/election.ts";
import { BackgroundTask } from "../../internal/background.ts";
import type { CheckState, MergedInstance } from "../../registry/catalog/service-instance.ts";
import { type Check, ttlOf } from "../../registry/records/check-options.ts";
import {
  changeState,
  type PersistentRef,
  type PersistentState,
  type StoredState,
} from "../../registry/records/persistent-store.ts";
import {
  missingOutput,
  outputIntervalMs,
  type PersistentRecord,
  resultsOf,
} from "../../registry/records/state-record.ts";
import type { Limiter } from "../../registry/registration/health-probe.ts";
import { CheckRunner, definitionOf, type RunnerContext } from "./check-runner.ts";
import { isDenial } from "./probes.ts";

export interface CheckerContext extends RunnerContext {
  readonly limitWrites: Limiter;
  readonly warn: Warn;
}

export interface MonitorContext extends CheckerContext {
  readonly leadership: Leadership;
}

/** A repair must wait while the tombstone of another registration holds the key. The catalog does not report its delete. */
const repairIntervalMs = 1000;

/**
 * How long the instances of a host that reports no results are kept. It is long because only the host's checker may
 * have failed, and nothing would register the instances again.
 */
const silentHostGraceMs = 72 * 3_600_000;

const generationOf = ({ instanceId, generation }: PersistentRecord): string => `${instanceId}/${generation}`;

export class InstanceMonitor {
  readonly #context: MonitorContext;
  readonly #ref: PersistentRef;
  readonly #writer: BackgroundTask;
  /** By {@link definitionOf}. */
  readonly #probes = new Map<string, CheckRunner>();
  /** When this checker first saw a check critical, by check ID. A new checker starts over, and so errs on the late side. */
  readonly #criticalSinceMs = new Map<string, number>();
  #record: PersistentRecord;
  #checks: readonly CheckState[] = [];
  /** Whether the catalog shows an endpoint key that contradicts the checks. */
  #needsRepair = false;
  #writtenAtMs = Number.NEGATIVE_INFINITY;
  #timer: Timer | undefined;

  constructor(context: MonitorContext, ref: PersistentRef, record: PersistentRecord) {
    this.#context = context;
    this.#ref = ref;
    this.#record = record;
    this.#writer = new BackgroundTask(context.client, {
      action: `store the health of instance ${ref.id} of ${ref.service}`,
      warn: context.warn,
      shouldRetry: () => context.leadership.lost === undefined,
      maxBackoffMs: 10_000,
    });
    void this.#writer.run(() => this.#write());
  }

  /** Applies the catalog's current view of the instance. */
  update(record: PersistentRecord, { state, checks }: MergedInstance): void {
    // An instance that is added again gets the full `deregisterAfter` to become healthy.
    if (generationOf(record) !== generationOf(this.#record)) this.#criticalSinceMs.clear();
    this.#record = record;
    this.#checks = checks;
    for (const { id, status } of checks) {
      if (status !== "critical") this.#criticalSinceMs.delete(id);
      else if (!this.#criticalSinceMs.has(id)) this.#criticalSinceMs.set(id, this.#context.client.clock.nowMs());
    }
    const isRoutable = !record.isDrained && checks.every(({ status }) => status !== "critical");
    this.#needsRepair = isRoutable !== (state === "listed");
    const probed = record.checks.filter(({ check }) => ttlOf(check) === undefined);
    const wanted = new Map(probed.map((entry) => [definitionOf(record, entry.check), entry]));
    for (const [definition, probe] of this.#probes) {
      if (wanted.has(definition)) continue;
      probe.close();
      this.#probes.delete(definition);
    }
    for (const [definition, { check, result }] of wanted) {
      if (this.#probes.has(definition)) continue;
      this.#probes.set(definition, new CheckRunner(this.#context, check, result, () => this.#writer.wake()));
    }
    this.#writer.wake();
  }

  close(): void {
    this.#writer.close();
    this.#timer?.cancel();
    for (const probe of this.#probes.values()) probe.close();
  }

  /** Writes what is pending, and waits for more. */
  async #write(): Promise<void> {
    const { client, leadership, limitWrites } = this.#context;
    const { signal } = this.#writer;
    const isDue = this.#scheduleNext();
    if (isDue || this.#needsRepair || this.#withResults(this.#record) !== this.#record) {
      const change = (stored: StoredState): PersistentState => this.#change(stored);
      await limitWrites(() => changeState(client, this.#ref, change, { signal, leadership }), signal);
    }
    await this.#writer.idle();
  }

  #change({ record: stored, heartbeats }: StoredState): PersistentState {
    if (stored === undefined) return { record: stored, heartbeats };
    const record = this.#withResults(stored);
    // The catalog may lag, so the stored state must confirm that the check is still critical.
    const isExpired =
      generationOf(record) === generationOf(this.#record) &&
      resultsOf(record, (id) => heartbeats.get(id)).some(
        ({ check, status }) => status === "critical" && this.#removalAtMs(check) <= this.#context.client.clock.nowMs(),
      );
    if (isExpired) return { record: undefined, heartbeats: new Map() };
    if (record !== stored) this.#writtenAtMs = this.#context.client.clock.nowMs();
    return { record, heartbeats };
  }

  /** Returns `record` itself unless a probe has a result that is worth a write. */
  #withResults(record: PersistentRecord): PersistentRecord {
    const mayWriteOutput = this.#context.client.clock.nowMs() - this.#writtenAtMs >= outputIntervalMs;
    const checks = record.checks.map((entry) => {
      const result = this.#probes.get(definitionOf(record, entry.check))?.result;
      if (result === undefined) return entry;
      const isNew = result.status !== entry.result?.status || (mayWriteOutput && result.output !== entry.result.output);
      return isNew ? { check: entry.check, result } : entry;
    });
    return checks.every((entry, index) => entry === record.checks[index]) ? record : { ...record, checks };
  }

  #removalAtMs(check: Check): number {
    const running = this.#probes.get(definitionOf(this.#record, check));
    // Only a probe that has run and failed shows that the instance is gone. A wrong allow list must not remove it.
    const output = (running === undefined ? this.#checks.find(({ id }) => id === check.id) : running.result)?.output;
    const isUnproven = check.ttl === undefined && (output === undefined || isDenial(output));
    const sinceMs = isUnproven ? undefined : this.#criticalSinceMs.get(check.id);
    const minDelayMs = check.runOn !== undefined && output === missingOutput(check) ? silentHostGraceMs : 0;
    const delayMs = Math.max(minDelayMs, check.deregisterAfter ?? Number.POSITIVE_INFINITY);
    return (sinceMs ?? Number.POSITIVE_INFINITY) + delayMs;
  }

  /** Sets the timer for the next repair or for `deregisterAfter`. Returns `true` if the latter has elapsed. */
  #scheduleNext(): boolean {
    this.#timer?.cancel();
    const leftMs =
      Math.min(...this.#record.checks.map(({ check }) => this.#removalAtMs(check))) -
      this.#context.client.clock.nowMs();
    const delayMs = Math.min(
      leftMs > 0 ? Math.ceil(leftMs) : maxTimerMs,
      this.#needsRepair ? repairIntervalMs : maxTimerMs,
    );
    this.#timer = this.#context.client.clock.setTimer(delayMs, () => this.#writer.wake());
    return leftMs <= 0;
  }
}
