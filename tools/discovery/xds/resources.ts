// Translates the registry into xDS resources. gRPC clients reject or ignore much that Envoy accepts; DESIGN.md lists the
// rules that these resources follow.
import type { JsonObject } from "@bufbuild/protobuf";
import {
  type Affinity,
  type EnvoySettings,
  groupByZone,
  weighByShare,
  type ZoneGroup,
} from "../../../recipes/for-tools.ts";
import { integerWeights } from "../integer-weights.ts";
import { adsSource, connectionManager, socketAddress, typed } from "./bootstrap.ts";
import { retryHeader } from "./retry-script.ts";
import { type Backend, clusterNameOf } from "./selection.ts";

/** Returns the listener of the gRPC target `xds:///NAME`. Its route is inline, which saves a round trip. */
export function grpcListener(name: string): JsonObject {
  const route = { match: { prefix: "" }, route: { cluster: clusterNameOf("grpc", name) } };
  const routes = { route_config: { name, virtual_hosts: [{ name, domains: ["*"], routes: [route] }] } };
  return { name, api_listener: { api_listener: connectionManager(routes) } };
}

/**
 * Envoy does not avoid an instance that refuses connections, so a request needs a retry for each crashed instance. Their
 * number cannot follow the number of instances, because every change would send all routes again. `retryScript`
 * limits the attempts that reach an instance.
 */
const retryPolicy = {
  num_retries: 30,
  retriable_headers: [{ name: retryHeader }],
  // With the default of 25 to 250 ms, a request that meets ten dead instances would wait for a second.
  retry_back_off: { base_interval: "0.001s", max_interval: "0.010s" },
  retry_host_predicate: [
    {
      name: "envoy.retry_host_predicates.previous_hosts",
      typed_config: typed("retry.host.previous_hosts.v3.PreviousHostsPredicate"),
    },
  ],
  // Envoy picks by weight until it finds an untried instance, which may have a small share.
  host_selection_retry_max_attempts: 1000,
  retry_priority: {
    name: "envoy.retry_priorities.previous_priorities",
    typed_config: typed("retry.priority.previous_priorities.v3.PreviousPrioritiesConfig", { update_frequency: 2 }),
  },
};

/** Envoy retries a request only while it has the whole body. Its default is 1 MiB. */
const maxRetryBodyBytes = 16 * 1024 * 1024;

/** Matches the requests that may be repeated after an instance has received them. */
const idempotentMethods = { name: ":method", string_match: { safe_regex: { regex: "GET|HEAD|OPTIONS|PUT|DELETE" } } };

const duration = (ms: number): string => `${(ms / 1000).toFixed(3)}s`;

function hashPolicyOf(affinity: Affinity): JsonObject {
  if (affinity === "source-ip") return { connection_properties: { source_ip: true } };
  // With a TTL of 0, Envoy sets a session cookie if the request has none.
  if (affinity === "cookie") return { cookie: { name: "quorate-affinity", ttl: "0s", path: "/" } };
  return { header: { header_name: affinity.slice("header:".length).toLowerCase() } };
}

/** @param retryOn The failures after which Envoy tries another instance. */
function routeOf(service: string, settings: EnvoySettings | undefined, match: JsonObject, retryOn: string): JsonObject {
  const { affinity, timeoutMs, attemptTimeoutMs, idleTimeoutMs } = settings ?? {};
  const attemptTimeout = attemptTimeoutMs === undefined ? {} : { per_try_timeout: duration(attemptTimeoutMs) };
  return {
    match: { prefix: "/", ...match },
    request_body_buffer_limit: maxRetryBodyBytes,
    route: {
      cluster: clusterNameOf("http", service),
      // 0 disables Envoy's default of 15 s, which would cut off downloads and event streams.
      timeout: duration(timeoutMs ?? 0),
      retry_policy: { ...retryPolicy, ...attemptTimeout, retry_on: retryOn },
      ...(idleTimeoutMs === undefined ? {} : { idle_timeout: duration(idleTimeoutMs) }),
      ...(affinity === undefined ? {} : { hash_policy: [hashPolicyOf(affinity)] }),
    },
  };
}

/** Returns Envoy's routes to a service, for `HOST` and `HOST.DOMAIN`. */
export function virtualHost(
  service: string,
  host: string,
  domain: string,
  settings: EnvoySettings | undefined,
): JsonObject {
  // Such a host belongs to the service that it denotes below the domain.
  const domains = host.endsWith(`.${domain}`) ? [`${host}.${domain}`] : [`${host}.${domain}`, host];
  // One route with `retriable_request_headers` would not retry the other methods at all.
  const routes = [
    routeOf(service, settings, { headers: [idempotentMethods] }, "connect-failure,reset,retriable-headers"),
    routeOf(service, settings, {}, "connect-failure,reset-before-request"),
  ];
  return { name: service, domains, routes, response_headers_to_remove: [retryHeader] };
}

/** Ejects an instance if half of its calls in a second fail. Envoy also ejects it after five errors in a row. */
const outlierDetection = {
  interval: "1s",
  base_ejection_time: "5s",
  max_ejection_time: "30s",
  max_ejection_percent: 50,
  enforcing_success_rate: 0,
  enforcing_failure_percentage: 100,
  failure_percentage_threshold: 50,
  failure_percentage_minimum_hosts: 2,
  failure_percentage_request_volume: 5,
};

const unlimited = 2 ** 31 - 1;
/** By default, a client has at most 1,024 calls to a service at once, and Envoy three retries. The SDK has no such limit. */
const circuitBreakers = {
  thresholds: [
    { max_connections: unlimited, max_pending_requests: unlimited, max_requests: unlimited, max_retries: unlimited },
  ],
};

export function cluster(name: string, hasOutlierDetection: boolean): JsonObject {
  return {
    name,
    type: "EDS",
    eds_cluster_config: { eds_config: adsSource },
    connect_timeout: "2s",
    common_lb_config: { locality_weighted_lb_config: {} },
    circuit_breakers: circuitBreakers,
    ...(hasOutlierDetection ? { outlier_detection: outlierDetection } : {}),
  };
}

/**
 * Servers close a connection after as little as one idle second, and a request that meets the close fails. Retries are
 * no remedy: the close looks like a crash, and each attempt may get another such connection.
 */
const upstreamOptions = typed("upstreams.http.v3.HttpProtocolOptions", {
  common_http_protocol_options: { idle_timeout: "0.750s" },
  explicit_http_config: { http_protocol_options: {} },
});

/** Returns Envoy's cluster of a service. gRPC clients never get it, and would reject its load balancing policy. */
export function envoyCluster(service: string, hasOutlierDetection: boolean, hasAffinity: boolean): JsonObject {
  return {
    ...cluster(clusterNameOf("http", service), hasOutlierDetection),
    typed_extension_protocol_options: { "envoy.extensions.upstreams.http.v3.HttpProtocolOptions": upstreamOptions },
    ...(hasAffinity ? { lb_policy: "MAGLEV" } : {}),
  };
}

/**
 * Returns the endpoints of a cluster.
 *
 * @param backends Their hosts must be IP addresses in canonical form.
 * @param zones The client's zones, in order of preference.
 */
export function loadAssignment(name: string, backends: readonly Backend[], zones: readonly string[]): JsonObject {
  const seen = new Set<string>();
  const groups = groupByZone(backends, zones)
    .map((group) => ({ ...group, instances: mergeAddresses(group.instances, seen) }))
    .filter(({ instances }) => instances.length > 0);
  // gRPC uses a priority only if all earlier ones are unreachable, so the zones that get calls must share the first.
  const active = groups.filter(({ share }) => share > 0);
  const fallbacks = groups.filter(({ share }) => share === 0).map((group) => [group]);
  const priorities = [active, ...fallbacks].filter((members) => members.length > 0);
  const endpoints = priorities.flatMap((members, priority) => {
    const localities = members.flatMap(localitiesOf);
    const integerWeightOf = integerWeights(localities, 1);
    return localities.map((each) => ({
      locality: each.locality,
      load_balancing_weight: integerWeightOf(each),
      lb_endpoints: each.members.map((member) => ({ endpoint: { address: socketAddress(member) } })),
      priority,
    }));
  });
  return { cluster_name: name, endpoints };
}

/** Adds up the weights of each address. Addresses in `seen` belong to an earlier priority, and the others join them. */
function mergeAddresses(backends: readonly Backend[], seen: Set<string>): readonly Backend[] {
  const merged = new Map<string, Backend>();
  for (const backend of backends) {
    const address = `${backend.host} ${backend.port}`;
    // Weight 0 gets here only if all instances have it.
    const weight = (merged.get(address)?.weight ?? 0) + (backend.weight || 1);
    if (!seen.has(address)) merged.set(address, { ...backend, weight });
  }
  for (const address of merged.keys()) seen.add(address);
  return [...merged.values()];
}

interface Locality {
  readonly locality: JsonObject;
  readonly members: readonly Backend[];
  readonly weight: number;
}

/**
 * gRPC weighs only localities, so the instances of each weight form one, which has the sum of their weights. Its name
 * does not depend on the zone's share, because clients close the connections of a locality that disappears.
 */
function localitiesOf(group: ZoneGroup<Backend>): Locality[] {
  const byWeight = Map.groupBy(weighByShare(group), (_, index) => group.instances[index]!.weight);
  return [...byWeight].map(([each, members]) => ({
    locality: { zone: group.zone ?? "", sub_zone: `weight ${each}` },
    members,
    weight: Math.min(members[0]!.weight * members.length, Number.MAX_VALUE),
  }));
}
