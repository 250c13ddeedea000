// Runs the probes of persistent instances. Checkers hold one election per service, so their prefixes may overlap, and a
// client that can read only one service still sees whether it has a checker.

import { isIP } from "node:net";
import { hostname } from "node:os";
import { raceAbort } from "../../../lib/async/abort.ts";
import { safeEmit } from "../../../lib/async/safe-emit.ts";
import { keepAliveDuring } from "../../../lib/time/keep-process-alive.ts";
import { sleep } from "../../../lib/time/timers.ts";
import { toMs } from "../../../sdk/for-recipes.ts";
import type { QuorateError } from "../../../sdk/index.ts";
import { type CallOptions, type Client, type Duration, InvalidArgumentError } from "../../../sdk/index.ts";
import { ContextEmitter } from "../../../sdk/internal/async-context.ts";
import type { Job } from "../../../sdk/internal/guarded-work.ts";
import { warnFor } from "../../../sdk/internal/warn.ts";
import { Election, type Leadership } from "../../election/election.ts";
import { BackgroundTask } from "../../internal/background.ts";
import { noteUse } from "../../internal/denial-advice.ts";
import { Catalog } from "../../registry/catalog/catalog.ts";
import type { CheckState } from "../../registry/catalog/service-instance.ts";
import { checkThreshold } from "../../registry/records/check-options.ts";
import { checkerElection, encodeState } from "../../registry/records/state-record.ts";
import type { Limiter } from "../../registry/registration/health-probe.ts";
import type { SessionInit } from "../../session/session-source.ts";
import { ProbeAllowList } from "./allow-list.ts";
import { HostProbes } from "./host-probes.ts";
import { type CheckerContext, InstanceMonitor } from "./instance-monitor.ts";

/** Options of {@link Registry.startHealthChecker}. */
export interface HealthCheckerOptions extends CallOptions {
  /**
   * The networks and ports that probes may connect to, each as `NETWORK:PORTS`: `10.0.0.0/8:5432`, `10.1.0.7:8000-8999`
   * or `[fd00::/8]:*`. A host name is resolved first. A probe of any other address is critical, with that reason. All
   * checkers of a service should have the same list, because any of them can be elected.
   */
  readonly allow: readonly string[];
  /**
   * An IP address by which {@link PersistentCheck.runOn} names this host. The addresses of its network interfaces always do,
   * so this is needed only behind NAT.
   */
  readonly hostAddress?: string | undefined;
  /** Check only the services under this prefix, such as `shop/`, and the service `shop` itself. Default: all services. */
  readonly startsWith?: string | undefined;
  /** Maximum number of probes in flight. Further probes are delayed. Default: 64. */
  readonly maxConcurrency?: number | undefined;
  /** Shortest interval of a check; shorter ones are raised to it. Default: `"1s"`. */
  readonly minInterval?: Duration | undefined;
}

/** A change of the status of a check. */
export interface CheckChange {
  /** The service name. */
  readonly service: string;
  /** The instance ID. */
  readonly id: string;
  /** The check with its new status. */
  readonly check: CheckState;
}

/** This checker's part in the election of one service. */
interface Campaign {
  readonly stop: AbortController;
  /** Set while this checker is elected. */
  refresh?: (() => void) | undefined;
}

const maxConcurrentWrites = 16;

/**
 * Runs the probes of persistent instances, returned by {@link Registry.startHealthChecker}. For each service, one of the running
 * checkers is elected, and another takes over if it stops. Its writes are fenced, so a paused or partitioned checker
 * cannot overwrite the results of its successor. Probes with {@link PersistentCheck.runOn} need no election: the checkers
 * on that host run them. It keeps the process alive until it or its client is closed.
 */
export class HealthChecker
  extends ContextEmitter<{
    /** The stored status of a check changed, in a service for which this checker is elected. */
    change: [change: CheckChange];
    /** An operation on the cluster failed and is being retried. */
    warning: [error: QuorateError];
    /** The checker or its client was closed. Emitted once. `error` is `undefined` in both cases. */
    close: [error: QuorateError | undefined];
  }>
  implements AsyncDisposable
{
  readonly #catalog: Catalog;
  readonly #session: SessionInit | undefined;
  readonly #context: CheckerContext;
  readonly #hostProbes: HostProbes;
  readonly #campaigns = new Map<string, Campaign>();
  /** Includes the campaigns that are resigning. */
  readonly #running = new Set<Promise<void>>();
  /** The checker leads its elections until it is closed, so a shutdown must close it instead of waiting. */
  readonly #job: Job = { label: "the health checker", stop: () => this.close().then(() => true) };
  #isClosed = false;

  /** @internal Use {@link Registry.startHealthChecker}. */
  constructor(client: Client, session: SessionInit | undefined, options: HealthCheckerOptions) {
    super();
    const { startsWith = "", maxConcurrency = 64 } = options;
    checkThreshold(maxConcurrency, "maxConcurrency");
    if (options.hostAddress !== undefined && isIP(options.hostAddress) === 0) {
      throw new InvalidArgumentError(`invalid hostAddress: expected an IP address, got ${options.hostAddress}`);
    }
    this.#session = session;
    noteUse(client, "health-checker", `${startsWith}*`);
    this.#context = {
      client,
      allowList: new ProbeAllowList(options.allow),
      minIntervalMs: toMs(options.minInterval ?? "1s", "minInterval"),
      limitProbes: createLimiter(maxConcurrency),
      limitWrites: createLimiter(maxConcurrentWrites),
      warn: warnFor(client, "QuorateJobWarning", this),
    };
    this.#hostProbes = new HostProbes(this.#context, options.hostAddress);
    this.#catalog = new Catalog(client, { startsWith, includeParent: true }, this.#context);
    this.#catalog.on("change", ({ services }) => {
      for (const service of services) this.#onChange(service);
    });
    client.work.jobs.add(this.#job);
    this.#catalog.on("close", () => void this.close());
    void keepAliveDuring(new Promise<void>((resolve) => this.#catalog.once("close", () => resolve())));
  }

  /** Names of the services for which this checker is currently elected, sorted. */
  get services(): readonly string[] {
    return [...this.#campaigns].flatMap(([service, { refresh }]) => (refresh === undefined ? [] : [service])).sort();
  }

  /** Stops probing and resigns, so that another checker takes over at once. Waits at most 3 s for that. Idempotent. */
  async close(): Promise<void> {
    const isFirst = !this.#isClosed;
    this.#isClosed = true;
    for (const { stop } of this.#campaigns.values()) stop.abort();
    this.#campaigns.clear();
    this.#hostProbes.close();
    await Promise.all([this.#catalog.close(), ...this.#running]);
    this.#context.client.work.jobs.delete(this.#job);
    if (isFirst) safeEmit(() => this.emit("close", undefined));
  }

  /** Calls `close()` at the end of an `await using` block. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  /** @internal Waits for the initial list. */
  async start(options: CallOptions): Promise<void> {
    await this.#catalog.start(options);
  }

  #onChange(service: string): void {
    if (!this.#isClosed) this.#hostProbes.update(service, this.#catalog);
    const campaign = this.#campaigns.get(service);
    // Instances without probes also need a checker, for `deregisterAfter` and to repair their endpoint keys.
    const isNeeded = !this.#isClosed && this.#catalog.persistent(service).length > 0;
    if (!isNeeded) {
      campaign?.stop.abort();
      this.#campaigns.delete(service);
    } else if (campaign !== undefined) campaign.refresh?.();
    else {
      const started: Campaign = { stop: new AbortController() };
      this.#campaigns.set(service, started);
      const running = this.#campaign(service, started).finally(() => this.#running.delete(running));
      this.#running.add(running);
    }
  }

  async #campaign(service: string, campaign: Campaign): Promise<void> {
    const { client, warn } = this.#context;
    const { signal } = campaign.stop;
    const election = new Election(client, checkerElection(client, service), { session: this.#session });
    const value = encodeState({ host: hostname(), pid: process.pid });
    const shouldRetry = (): boolean => !client.isClosing;
    const action = `run the health checks of ${service}`;
    const task = new BackgroundTask(client, { action, warn, signal, shouldRetry, maxBackoffMs: 30_000 });
    const lead = (leadership: Leadership): Promise<void> => {
      task.onSuccess();
      return this.#lead(service, campaign, leadership);
    };
    await task.run(() => election.lead(value, lead, { signal }));
  }

  /** Monitors the instances of a service until leadership is lost or the campaign is stopped. */
  async #lead(service: string, campaign: Campaign, leadership: Leadership): Promise<void> {
    const context = { ...this.#context, leadership };
    const monitors = new Map<string, { readonly monitor: InstanceMonitor; readonly checks: readonly CheckState[] }>();
    campaign.refresh = () => {
      const records = new Map(this.#catalog.persistent(service).map(({ id, value }) => [id, value]));
      const gone = new Set(monitors.keys());
      for (const instance of this.#catalog.mergedInstances(service)) {
        const { id, kind, checks } = instance;
        const record = records.get(id);
        if (record === undefined || kind !== "persistent") continue;
        gone.delete(id);
        const known = monitors.get(id);
        const monitor = known?.monitor ?? new InstanceMonitor(context, { service, id }, record);
        monitors.set(id, { monitor, checks });
        monitor.update(record, instance);
        for (const check of checks) {
          const before = known?.checks.find((one) => one.id === check.id) ?? check;
          if (before.status !== check.status) safeEmit(() => this.emit("change", { service, id, check }));
        }
      }
      for (const id of gone) {
        monitors.get(id)!.monitor.close();
        monitors.delete(id);
      }
    };
    try {
      campaign.refresh();
      await raceAbort(
        sleep(this.#context.client.clock, Number.POSITIVE_INFINITY, leadership.signal, { ref: false }),
        campaign.stop.signal,
      );
    } finally {
      campaign.refresh = undefined;
      for (const { monitor } of monitors.values()) monitor.close();
    }
  }
}

/** Returns a FIFO limiter for `capacity` concurrent calls. */
function createLimiter(capacity: number): Limiter {
  const waiting = new Set<() => void>();
  let free = capacity;
  const acquire = (signal: AbortSignal): Promise<boolean> =>
    new Promise((resolve) => {
      const settle = (isAcquired: boolean): void => {
        waiting.delete(onFree);
        signal.removeEventListener("abort", onAbort);
        resolve(isAcquired);
      };
      const onFree = (): void => settle(true);
      const onAbort = (): void => settle(false);
      waiting.add(onFree);
      signal.addEventListener("abort", onAbort);
    });
  return async (work, signal) => {
    if (signal.aborted) return;
    if (free > 0) free -= 1;
    else if (!(await acquire(signal))) return;
    try {
      if (!signal.aborted) await work();
    } finally {
      const [next] = waiting;
      if (next === undefined) free += 1;
      else next();
    }
  };
}
