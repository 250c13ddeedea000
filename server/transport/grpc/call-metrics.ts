// Per-method RPC metrics. The names match go-grpc-prometheus, so etcd dashboards work unchanged.
import type { Counter, Histogram, Metrics } from "../../../lib/metrics.ts";
import type { CallObserver } from "./call-observer.ts";
import type { GrpcMethod } from "./grpc-method.ts";
import { statusNames } from "./grpc-status.ts";

interface MethodCounters {
  readonly started: Counter;
  readonly received: Counter;
  readonly sent: Counter;
  /** Indexed by status code, created on first use. */
  readonly handled: (Counter | undefined)[];
  /** Created when the first call finishes: most methods are never called, and each histogram adds a dozen series. */
  seconds: Histogram | undefined;
}

export interface CallMetrics extends CallObserver {
  /**
   * Creates a zero-valued series for every registered method and status code, so that `rate()` detects the first error.
   * Call it before a scrape; creating about a thousand series at startup would be too slow.
   */
  readonly initializeSeries: () => void;
}

/** Clients choose the version label, so further versions are counted as "other". */
const maxClientVersions = 32;

/** Returns a function that counts a request in `etcd_server_client_requests_total`. */
function createRequestCounter(metrics: Metrics, type: "unary" | "stream"): (version: string | undefined) => void {
  const create = (version: string): Counter =>
    metrics.counter("etcd_server_client_requests_total", { type, client_api_version: version });
  const byVersion = new Map<string, Counter>();
  let unknown: Counter | undefined;
  let other: Counter | undefined;
  return (version) => {
    let counter = version === undefined ? (unknown ??= create("unknown")) : byVersion.get(version);
    if (counter === undefined && byVersion.size < maxClientVersions && /^\d[\d.]{0,15}$/.test(version as string)) {
      counter = create(version as string);
      byVersion.set(version as string, counter);
    }
    (counter ?? (other ??= create("other"))).add(1);
  };
}

export function createCallMetrics(metrics: Metrics): CallMetrics {
  const known = new Map<GrpcMethod, MethodCounters>();
  const uninitialized = new Set<GrpcMethod>();
  const countUnary = createRequestCounter(metrics, "unary");
  const countStream = createRequestCounter(metrics, "stream");

  const labelsOf = ({ kind, service, name }: GrpcMethod) => ({
    grpc_type: kind,
    grpc_service: service,
    grpc_method: name,
  });
  const countersOf = (method: GrpcMethod): MethodCounters => {
    let counters = known.get(method);
    if (counters === undefined) {
      const labels = labelsOf(method);
      counters = {
        started: metrics.counter("grpc_server_started_total", labels),
        received: metrics.counter("grpc_server_msg_received_total", labels),
        sent: metrics.counter("grpc_server_msg_sent_total", labels),
        handled: [],
        seconds: undefined,
      };
      known.set(method, counters);
    }
    return counters;
  };

  const handledOf = (method: GrpcMethod, code: number): Counter => {
    const { handled } = countersOf(method);
    handled[code] ??= metrics.counter("grpc_server_handled_total", {
      ...labelsOf(method),
      grpc_code: statusNames[code] ?? String(code),
    });
    return handled[code];
  };

  return {
    initializeSeries() {
      for (const method of uninitialized) for (let code = 0; code < statusNames.length; code++) handledOf(method, code);
      uninitialized.clear();
    },
    onRegistered(method) {
      uninitialized.add(method);
    },
    onStart(method, clientApiVersion) {
      (method.kind === "unary" ? countUnary : countStream)(clientApiVersion);
      countersOf(method).started.add(1);
    },
    afterCall(method, { code }, durationSeconds) {
      handledOf(method, code).add(1);
      const counters = countersOf(method);
      counters.seconds ??= metrics.histogram("grpc_server_handling_seconds", labelsOf(method));
      counters.seconds.observe(durationSeconds);
    },
    onMessage(method, direction) {
      const { received, sent } = countersOf(method);
      if (direction === "received") received.add(1);
      else sent.add(1);
    },
  };
}
