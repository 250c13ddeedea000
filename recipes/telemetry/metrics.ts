// Prometheus metrics for the clients and recipes in this process. The caller passes in prom-client, because the metrics
// must be registered with the same copy that serves the program's `/metrics` endpoint.

import { globalClock } from "../../lib/time/global-clock.ts";
import type { SessionLostReason } from "../../sdk/index.ts";
import { checkOptions } from "../../sdk/internal/options.ts";
import { warn } from "../../sdk/internal/warn.ts";
import { reasonOf } from "../errors.ts";
import { callSafely } from "../internal/callbacks.ts";
import { type Listeners, listen } from "./listen.ts";
import { requestCode } from "./status-names.ts";

interface Labels {
  readonly [name: string]: string;
}

interface MetricConfiguration {
  readonly name: string;
  readonly help: string;
  readonly labelNames: string[];
  // Typed `never` because the registry type differs between prom-client versions.
  readonly registers: never[];
  readonly buckets?: number[];
}

interface PrometheusRegistry {
  removeSingleMetric(name: string): void;
}

/** The subset of the `prom-client` module that {@link collectMetrics} uses. */
export interface PrometheusModule {
  readonly register: PrometheusRegistry;
  /** The module's export `Counter`. */
  readonly Counter: new (
    configuration: MetricConfiguration,
  ) => { inc(labels: Labels, value: number): void };
  /** The module's export `Gauge`. */
  readonly Gauge: new (
    configuration: MetricConfiguration,
  ) => { set(labels: Labels, value: number): void; remove(labels: Labels): void };
  /** The module's export `Histogram`. */
  readonly Histogram: new (
    configuration: MetricConfiguration,
  ) => { observe(labels: Labels, value: number): void };
}

/** Buckets from a loopback call to the default request timeout. */
const callSeconds = [0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10];
/** Buckets from an uncontended lock to a one-hour job. */
const ownershipSeconds = [0.001, 0.005, 0.025, 0.1, 0.5, 1, 5, 15, 60, 300, 900, 3600];
const stallSeconds = [0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60];

/** Loss reasons whose series are initialized to 0, so that alerts can detect the first increase. */
const leaseLosses: readonly SessionLostReason[] = ["deadline", "notFound", "storeMismatch"];

/**
 * Records Prometheus metrics for all clients and recipes in this process. Call it once, before the first client
 * connects; the gauges do not include anything opened earlier. Without this call, nothing is measured.
 *
 * @param prometheus The `prom-client` module, version 15.
 * @returns A subscription. Disposing of it stops collecting and removes the metrics from the registry.
 *
 * @example
 * import * as prometheus from "prom-client";
 * import { collectMetrics } from "quorate-client";
 * using subscription = collectMetrics(prometheus, { prefix: "quorate_" });
 * console.log(await prometheus.register.metrics());
 */
export function collectMetrics(
  prometheus: PrometheusModule,
  options: {
    /** Prefix of all metric names. Default: `quorate_`. */
    readonly prefix?: string;
    /** The prom-client registry to use. Default: its global registry. */
    readonly registry?: PrometheusRegistry;
    /**
     * Maps a lock, job or service name to the value of a `name` label on the lock, job, registration, resolution and
     * service request metrics. Every distinct value adds series for the lifetime of the process, so keep the cardinality low: map `locks/orders/42` to
     * `orders`. Default: no `name` label.
     */
    readonly groupOf?: (name: string) => string;
  } = {},
): Disposable {
  checkOptions(options, ["prefix", "registry", "groupOf"], "collectMetrics");
  const instruments = createInstruments(prometheus, options);
  const stop = listen({
    ...clientListeners(instruments),
    ...recipeListeners(instruments),
    ...jobListeners(instruments),
  });
  return {
    [Symbol.dispose]() {
      stop();
      instruments.removeAll();
    },
  };
}

type Instruments = ReturnType<typeof createInstruments>;

/** Returns functions that each register a metric and return the function that updates it. */
function createInstruments(prometheus: PrometheusModule, options: NonNullable<Parameters<typeof collectMetrics>[1]>) {
  const { prefix = "quorate_", registry = prometheus.register, groupOf } = options;
  const names: string[] = [];
  const describe = (name: string, help: string, labelNames: readonly string[]): MetricConfiguration => {
    names.push(prefix + name);
    return { name: prefix + name, help, labelNames: [...labelNames], registers: [registry as never] };
  };
  const counter = (name: string, help: string, ...labelNames: readonly string[]) => {
    const metric = new prometheus.Counter(describe(name, help, labelNames));
    return (labels: Labels = {}, value = 1): void => metric.inc(labels, value);
  };
  const histogram = (name: string, help: string, buckets: number[], ...labelNames: readonly string[]) => {
    const metric = new prometheus.Histogram({ ...describe(name, help, labelNames), buckets });
    return (labels: Labels, ms: number): void => metric.observe(labels, ms / 1000);
  };
  /**
   * Creates a gauge that is adjusted by deltas. It is clamped at 0, because objects opened before collection may close.
   */
  const level = (name: string, help: string, ...labelNames: readonly string[]) => {
    const metric = new prometheus.Gauge(describe(name, help, labelNames));
    const values = new Map<string, number>();
    return (by: number, labels: Labels = {}): void => {
      const series = JSON.stringify(labels);
      const value = Math.max(0, (values.get(series) ?? 0) + by);
      values.set(series, value);
      metric.set(labels, value);
    };
  };
  /** Creates a gauge of Unix times, whose series is removed when it has none. */
  const timestamp = (name: string, help: string, ...labelNames: readonly string[]) => {
    const metric = new prometheus.Gauge(describe(name, help, labelNames));
    return (labels: Labels, time: Date | undefined): void =>
      time === undefined ? metric.remove(labels) : metric.set(labels, time.getTime() / 1000);
  };
  /** Creates a gauge of Unix times that never decreases, because several jobs share a series. */
  const latestTime = (name: string, help: string, ...labelNames: readonly string[]) => {
    const set = timestamp(name, help, ...labelNames);
    const times = new Map<string, Date>();
    return (labels: Labels, time: Date): void => {
      const series = JSON.stringify(labels);
      if (time < (times.get(series) ?? time)) return;
      times.set(series, time);
      set(labels, time);
    };
  };
  const grouped = groupOf === undefined ? [] : ["name"];
  let hasWarned = false;
  const onError = (error: unknown): void => {
    if (!hasWarned)
      warn({}, "QuorateRuntimeWarning", `failed to call groupOf: ${reasonOf(error)}; the label is empty`, error);
    hasWarned = true;
  };
  const groupLabel = (name: string): Labels =>
    groupOf === undefined ? {} : { name: callSafely(() => groupOf(name), onError)?.value ?? "" };
  const removeAll = (): void => {
    for (const name of names) registry.removeSingleMetric(name);
  };
  return { counter, histogram, level, timestamp, latestTime, grouped, groupLabel, removeAll };
}

function clientListeners({ counter, histogram, level }: Instruments): Listeners {
  const onCall = counter(
    "calls_total",
    "Total number of calls, by method and error code (OK on success)",
    "method",
    "code",
  );
  const onCallEnd = histogram(
    "call_duration_seconds",
    "Call latency in seconds, including retries",
    callSeconds,
    "method",
  );
  const onRetry = counter("call_retries_total", "Total number of retried requests", "method");
  const onUnknown = counter("unknown_outcomes_total", "Total number of writes with an unknown outcome");
  const connections = level("connections", "Number of open connections");
  const onConnection = counter("connection_events_total", "Total number of connection events, by type", "event");
  const watches = level("watches", "Number of active watches");
  const onWatch = counter("watch_events_total", "Total number of watch lifecycle events, by type", "event");
  const leases = level("leases", "Number of leases being kept alive");
  const onRenewal = counter("lease_renewals_total", "Total number of acknowledged keepalives");
  const onLate = counter("lease_renewals_late_total", "Total number of overdue keepalives");
  const onLoss = counter("leases_lost_total", "Total number of lost leases, excluding released ones", "reason");
  const onStall = histogram("event_loop_stall_seconds", "Duration of event loop stalls in seconds", stallSeconds);

  for (const open of [connections, watches, leases]) open(0);
  for (const reason of leaseLosses) onLoss({ reason }, 0);
  return {
    call: ({ method: path, durationMs, attempts, error }) => {
      const method = path.slice(1);
      onCall({ method, code: error?.code ?? "OK" });
      onCallEnd({ method }, durationMs);
      if (attempts > 1) onRetry({ method }, attempts - 1);
      if (error?.outcome === "unknown") onUnknown();
    },
    connection: ({ event }) => {
      onConnection({ event });
      if (event === "open") connections(1);
      else if (event === "closed") connections(-1);
    },
    watch: ({ event }) => {
      onWatch({ event });
      if (event === "start") watches(1);
      else if (event === "close") watches(-1);
    },
    lease: ({ event, durationMs, reason }) => {
      if (event === "grant") leases(1);
      else if (event === "renew") onRenewal();
      else if (event === "late") onLate();
      else if (event === "stall") onStall({}, durationMs);
      else {
        leases(-1);
        if (reason !== undefined && reason !== "released") onLoss({ reason });
      }
    },
  };
}

function recipeListeners({ counter, histogram, level, grouped, groupLabel }: Instruments): Listeners {
  const waitLabels = ["kind", "result", ...grouped];
  const onWaited = histogram(
    "lock_wait_seconds",
    "Time spent waiting for a lock in seconds",
    ownershipSeconds,
    ...waitLabels,
  );
  const onHeld = histogram(
    "lock_held_seconds",
    "Time a lock was held in seconds",
    ownershipSeconds,
    "kind",
    ...grouped,
  );
  const locks = level("locks_held", "Number of held locks, leaderships and permits", "kind", ...grouped);
  const onLockLoss = counter("locks_lost_total", "Total number of locks lost while held", "kind", ...grouped);
  const registrations = level("registrations", "Number of registrations, by state", "state", ...grouped);
  const onRegistration = counter(
    "registration_changes_total",
    "Total number of registration state changes, by new state",
    "state",
    ...grouped,
  );
  const onResolution = counter(
    "resolution_events_total",
    "Total number of resolver list changes, cache fallbacks, failed picks and ejections",
    "event",
    ...grouped,
  );
  const requestLabels = ["protocol", ...grouped];
  const onRequest = counter(
    "service_requests_total",
    "Total number of calls by service name, by HTTP status, gRPC status or error code",
    "code",
    ...requestLabels,
  );
  const onRequestEnd = histogram(
    "service_request_duration_seconds",
    "Latency of calls by service name in seconds, including retries",
    [...callSeconds, 30],
    ...requestLabels,
  );
  const onRequestRetry = counter(
    "service_request_retries_total",
    "Total number of retries of calls by service name",
    ...requestLabels,
  );
  const onConfig = counter(
    "config_events_total",
    "Total number of configuration updates, rejections and fallbacks",
    "event",
  );

  for (const event of ["applied", "rejected", "last-good", "survivor", "incomplete"]) onConfig({ event }, 0);

  const states = new Map<string, Labels>();
  return {
    ownership: ({ kind, event, name, durationMs }) => {
      const labels = { kind, ...groupLabel(name) };
      if (event === "held" || event === "failed") onWaited({ ...labels, result: event }, durationMs);
      else onHeld(labels, durationMs);
      if (event === "held") {
        locks(1, labels);
        onLockLoss(labels, 0);
      } else if (event !== "failed") locks(-1, labels);
      if (event === "lost") onLockLoss(labels);
    },
    registration: ({ service, key, state }) => {
      const labels = { state, ...groupLabel(service) };
      const previous = states.get(key);
      if (previous !== undefined) registrations(-1, previous);
      onRegistration(labels);
      if (state === "closed") states.delete(key);
      else {
        states.set(key, labels);
        registrations(1, labels);
      }
    },
    resolution: ({ service, event, endpoints }) => {
      const isEmptied = event === "change" && endpoints === 0;
      onResolution({ event: isEmptied ? "empty" : event, ...groupLabel(service) });
    },
    request: (request) => {
      const labels = { protocol: request.protocol, ...groupLabel(request.service) };
      onRequest({ ...labels, code: requestCode(request) });
      onRequestEnd(labels, request.durationMs);
      onRequestRetry(labels, Math.max(0, request.attempts - 1));
    },
    config: ({ event }) => onConfig({ event }),
  };
}

function jobListeners({ counter, timestamp, latestTime, grouped, groupLabel }: Instruments): Listeners {
  const onJob = counter(
    "job_events_total",
    "Total number of slow, timed-out and stuck runs of jobs and queue handlers, of skipped slots, and of checks that found an old queue item",
    "kind",
    "event",
    ...grouped,
  );
  const onRun = counter(
    "job_runs_total",
    "Total number of runs of schedules and singletons, by result",
    "kind",
    "result",
    ...grouped,
  );
  const onRepeated = counter(
    "job_repeated_failures_total",
    "Total number of failed runs that followed a failed run of the same job",
    "kind",
    ...grouped,
  );
  // Only the name tells one schedule that nothing runs from the others of its process.
  const setNextRun = timestamp(
    "schedule_next_run_timestamp_seconds",
    "Time of the next slot of each schedule that this process leads",
    "schedule",
  );
  // A counter cannot show an event that every new process has once, or tell a missed scrape from a new process.
  const onJobAt = latestTime(
    "job_last_event_timestamp_seconds",
    "Time of the last event that job_events_total has counted",
    "kind",
    "event",
    ...grouped,
  );
  const onFailingAt = latestTime(
    "job_last_repeated_failure_timestamp_seconds",
    "Time of the last failed run that followed a failed run of the same job",
    "kind",
    ...grouped,
  );
  return {
    job: ({ kind, event, name, count }) => {
      const labels = { kind, event, ...groupLabel(name) };
      onJob(labels, count);
      onJobAt(labels, new Date(globalClock.wallMs()));
    },
    "job-failing": ({ kind, name, failedAt }) => onFailingAt({ kind, ...groupLabel(name) }, failedAt),
    "job-run": ({ kind, name, state, failures }) => {
      const labels = { kind, ...groupLabel(name) };
      onRun({ ...labels, result: state });
      onRepeated(labels, state === "failed" && failures > 1 ? 1 : 0);
    },
    schedule: ({ name, nextRunAt }) => setNextRun({ schedule: name }, nextRunAt),
  };
}
