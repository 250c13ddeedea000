// Prometheus metrics of the clients and recipes in this process. prom-client is handed in rather than imported, because the
// metrics have to be in the very copy that the program's `/metrics` is made from.
import type { LeaseLostReason } from "../../sdk/index.ts";
import { listen } from "./listen.ts";

interface Labels {
  readonly [name: string]: string;
}

interface MetricConfiguration {
  readonly name: string;
  readonly help: string;
  readonly labelNames: string[];
  // Whatever the version of prom-client calls a registry: it is given its own.
  readonly registers: never[];
  readonly buckets?: number[];
}

interface Registry {
  removeSingleMetric(name: string): void;
}

/** What is used of the module `prom-client`. */
export interface PrometheusModule {
  readonly register: Registry;
  readonly Counter: new (configuration: MetricConfiguration) => { inc(labels: Labels, value: number): void };
  readonly Gauge: new (configuration: MetricConfiguration) => { set(labels: Labels, value: number): void };
  readonly Histogram: new (configuration: MetricConfiguration) => { observe(labels: Labels, value: number): void };
}

export interface MetricsOptions {
  /** What all names begin with. Default `quorate_`. */
  readonly prefix?: string;
  /** Where the metrics go. Default: the registry that prom-client uses by itself. */
  readonly registry?: Registry;
  /**
   * Gives the metrics of locks, registrations and resolutions a label `name`, made of the name of the lock or service. Each
   * different answer is a set of series for as long as the process runs, so put names into few groups:
   * `locks/orders/42` into `orders`. Default: no such label.
   */
  readonly groupOf?: (name: string) => string;
}

/** From a call on the same machine to one that met its deadline. */
const callSeconds = [0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10];
/** From a free lock to a job that takes an hour. */
const ownershipSeconds = [0.001, 0.005, 0.025, 0.1, 0.5, 1, 5, 15, 60, 300, 900, 3600];
const stallSeconds = [0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60];

/** Those that are trouble. An alert sees the first one only in a series that was there before, at 0. */
const leaseLosses: readonly LeaseLostReason[] = ["deadline", "notFound", "storeMismatch"];

/**
 * Counts and times what the clients and recipes of this process do, for Prometheus. Call it once, before the first client
 * connects: what was open before is not in the numbers of what is open. Without it nothing is measured and nothing is paid.
 *
 * @param prometheus The module `prom-client`, version 15.
 * @returns Ends it and takes the metrics out of the registry.
 *
 * @example
 * import * as prometheus from "prom-client";
 * import { collectMetrics } from "quorate";
 * const stop = collectMetrics(prometheus, { prefix: "quorate_" });
 * console.log(await prometheus.register.metrics());
 */
export function collectMetrics(prometheus: PrometheusModule, options: MetricsOptions = {}): () => void {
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
  /** How many there are. What began before anybody counted may end, which makes no number negative. */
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
  const grouped = groupOf === undefined ? [] : ["name"];
  const groupLabel = (name: string): Labels => (groupOf === undefined ? {} : { name: groupOf(name) });

  const onCall = counter("calls_total", "Calls, by method and code of the error or OK", "method", "code");
  const onCallEnd = histogram("call_duration_seconds", "Time of a call with its repetitions", callSeconds, "method");
  const onRepetition = counter("call_retries_total", "Requests that were sent again", "method");
  const onUnknown = counter("unknown_outcomes_total", "Writes of which it is not known whether they were applied");
  const connections = level("connections", "Open connections");
  const onConnection = counter("connection_events_total", "Connections opened, closed, failed and refused", "event");
  const watches = level("watches", "Watches that have not ended");
  const onWatch = counter("watch_events_total", "Watches started, paused, resumed, resynchronized and ended", "event");
  const leases = level("leases", "Leases kept alive");
  const onRenewal = counter("lease_renewals_total", "Keepalives that were answered");
  const onLate = counter("lease_renewals_late_total", "Times that a lease's keepalive was overdue");
  const onLoss = counter("leases_lost_total", "Leases lost, but for those that were given up", "reason");
  const onStall = histogram("event_loop_stall_seconds", "Times that the event loop stood still", stallSeconds);
  const waitLabels = ["kind", "result", ...grouped];
  const onWaited = histogram("lock_wait_seconds", "Time waited for a lock", ownershipSeconds, ...waitLabels);
  const onHeld = histogram("lock_held_seconds", "Time that a lock was held", ownershipSeconds, "kind", ...grouped);
  const locks = level("locks_held", "Locks, leaderships, permits and the like that are held", "kind", ...grouped);
  const onLockLoss = counter("locks_lost_total", "Locks lost while they were held", "kind", ...grouped);
  const registrations = level("registrations", "Registrations, by state", "state", ...grouped);
  const onRegistration = counter("registration_changes_total", "States that were entered", "state", ...grouped);
  const onResolution = counter(
    "resolution_events_total",
    "Lists changed or empty, and picks failed",
    "event",
    ...grouped,
  );
  const onConfig = counter(
    "config_events_total",
    "Configurations applied, refused, or started without the cluster",
    "event",
  );

  for (const open of [connections, watches, leases]) open(0);
  for (const reason of leaseLosses) onLoss({ reason }, 0);
  for (const event of ["applied", "rejected", "last-good", "incomplete"]) onConfig({ event }, 0);

  const states = new Map<string, Labels>();
  const stop = listen({
    call: ({ method: path, durationMs, attempts, error }) => {
      const method = path.slice(1);
      onCall({ method, code: error?.code ?? "OK" });
      onCallEnd({ method }, durationMs);
      if (attempts > 1) onRepetition({ method }, attempts - 1);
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
      else if (event === "end") watches(-1);
    },
    lease: ({ event, ms, reason }) => {
      if (event === "grant") leases(1);
      else if (event === "renew") onRenewal();
      else if (event === "late") onLate();
      else if (event === "stall") onStall({}, ms);
      else {
        leases(-1);
        if (reason !== undefined && reason !== "released") onLoss({ reason });
      }
    },
    ownership: ({ kind, event, name, ms }) => {
      const labels = { kind, ...groupLabel(name) };
      if (event === "held" || event === "failed") onWaited({ ...labels, result: event }, ms);
      else onHeld(labels, ms);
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
    config: ({ event }) => onConfig({ event }),
  });
  return () => {
    stop();
    for (const name of names) registry.removeSingleMetric(name);
  };
}
