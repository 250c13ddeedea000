// The files that point gRPC clients and Envoy at the xDS server.
import { isIP } from "node:net";
import type { JsonObject } from "@bufbuild/protobuf";
import { formatDestination } from "../../../recipes/for-tools.ts";
import { progressHeader, retryScript } from "./retry-script.ts";

interface Address {
  readonly host: string;
  readonly port: number;
}

export interface BootstrapOptions {
  /** The xDS server. */
  readonly server: Address;
  /** The absolute path of the server's CA certificates on the client's host. Default: plaintext. */
  readonly caFile?: string | undefined;
  /** The client's zones, in order of preference. */
  readonly zones: readonly string[];
  readonly hasOutlierDetection: boolean;
}

export interface EnvoyOptions extends BootstrapOptions {
  /** Where Envoy accepts HTTP requests. */
  readonly listener: Address;
  /** Envoy routes `SERVICE.DOMAIN` to a service. */
  readonly domain: string;
}

/** The field of a client's node metadata that asks for outlier detection. */
export const outlierDetectionKey = "quorate.outlier_detection";

/** Tells a client to request a resource on its aggregated stream. */
export const adsSource = { ads: {}, resource_api_version: "V3" };

/** Returns a `google.protobuf.Any` with the configuration of an Envoy extension. */
export const typed = (extension: string, fields: JsonObject = {}): JsonObject => ({
  "@type": `type.googleapis.com/envoy.extensions.${extension}`,
  ...fields,
});

/** Without the router filter, gRPC rejects a listener, and Envoy answers no request. */
export const connectionManager = (fields: JsonObject, router: JsonObject = {}): JsonObject =>
  typed("filters.network.http_connection_manager.v3.HttpConnectionManager", {
    ...fields,
    http_filters: [{ name: "envoy.filters.http.router", typed_config: typed("filters.http.router.v3.Router", router) }],
  });

const nodeOf = (id: string, { zones, hasOutlierDetection }: BootstrapOptions): JsonObject => ({
  id,
  cluster: id,
  // @grpc/grpc-js-xds rejects a bootstrap file without a locality.
  locality: zones.length === 0 ? {} : { zone: zones.join() },
  ...(hasOutlierDetection ? { metadata: { [outlierDetectionKey]: true } } : {}),
});

/** The format is that of gRFC A27, and of A65 for TLS. */
export function grpcBootstrap(options: BootstrapOptions): JsonObject {
  const { server, caFile } = options;
  const credentials =
    caFile === undefined ? { type: "insecure" } : { type: "tls", config: { ca_certificate_file: caFile } };
  return {
    xds_servers: [{ server_uri: formatDestination(server), channel_creds: [credentials], server_features: ["xds_v3"] }],
    node: nodeOf("grpc", options),
  };
}

export const socketAddress = ({ host, port }: Address): JsonObject => ({
  // Otherwise Envoy accepts no IPv4 connections on `::`.
  socket_address: { address: host, port_value: port, ...(host === "::" && { ipv4_compat: true }) },
});

/** Envoy has no limit by default, and warns about that. */
const connectionLimit = {
  name: "envoy.resource_monitors.global_downstream_max_connections",
  typed_config: typed("resource_monitors.downstream_connections.v3.DownstreamConnectionsConfig", {
    max_active_downstream_connections: 50_000,
  }),
};

const setProgress = {
  header: { key: progressHeader, value: "%UPSTREAM_CLUSTER% %UPSTREAM_HEADER_BYTES_SENT%" },
  append_action: "OVERWRITE_IF_EXISTS_OR_ADD",
};

/** The upstream filters of Envoy's router. In the clusters, they would need a Lua VM for each service and thread. */
const retryFilters = [
  {
    name: "envoy.filters.http.header_mutation",
    typed_config: typed("filters.http.header_mutation.v3.HeaderMutation", {
      mutations: { request_mutations: [{ append: setProgress }] },
    }),
  },
  {
    name: "envoy.filters.http.lua",
    typed_config: typed("filters.http.lua.v3.Lua", { default_source_code: { inline_string: retryScript } }),
  },
  { name: "envoy.filters.http.upstream_codec", typed_config: typed("filters.http.upstream_codec.v3.UpstreamCodec") },
];

/** The listener is static, so that users can add TLS and filters to it. The name of its routes is the domain. */
export function envoyBootstrap(options: EnvoyOptions): JsonObject {
  const fields = {
    stat_prefix: "services",
    rds: { route_config_name: options.domain, config_source: adsSource },
    strip_any_host_port: true,
    // nginx proxies with HTTP/1.0 by default, which Envoy would answer with 426.
    http_protocol_options: { accept_http_10: true },
    use_remote_address: true,
    upgrade_configs: [{ upgrade_type: "websocket" }],
  };
  const manager = connectionManager(fields, { upstream_http_filters: retryFilters });
  const filters = [{ name: "envoy.filters.network.http_connection_manager", typed_config: manager }];
  return {
    node: nodeOf("envoy", options),
    overload_manager: { resource_monitors: [connectionLimit] },
    dynamic_resources: {
      ads_config: {
        api_type: "GRPC",
        transport_api_version: "V3",
        set_node_on_first_message_only: true,
        grpc_services: [{ envoy_grpc: { cluster_name: "quorate-xds" } }],
      },
      cds_config: adsSource,
    },
    static_resources: {
      listeners: [{ name: "services", address: socketAddress(options.listener), filter_chains: [{ filters }] }],
      clusters: [xdsCluster(options)],
    },
  };
}

function xdsCluster({ server, caFile }: BootstrapOptions): JsonObject {
  const isName = isIP(server.host) === 0;
  // Without pings, Envoy would never notice that the server's host has failed.
  const http2 = { connection_keepalive: { interval: "30s", timeout: "10s" } };
  // Envoy checks the server's name only if it is told to.
  const name = { san_type: isName ? "DNS" : "IP_ADDRESS", matcher: { exact: server.host } };
  const tls = typed("transport_sockets.tls.v3.UpstreamTlsContext", {
    ...(isName ? { sni: server.host } : {}),
    common_tls_context: {
      alpn_protocols: ["h2"],
      validation_context: { trusted_ca: { filename: caFile ?? "" }, match_typed_subject_alt_names: [name] },
    },
  });
  return {
    name: "quorate-xds",
    ...(isName ? { type: "STRICT_DNS", dns_lookup_family: "V4_PREFERRED" } : { type: "STATIC" }),
    load_assignment: {
      cluster_name: "quorate-xds",
      endpoints: [{ lb_endpoints: [{ endpoint: { address: socketAddress(server) } }] }],
    },
    typed_extension_protocol_options: {
      "envoy.extensions.upstreams.http.v3.HttpProtocolOptions": typed("upstreams.http.v3.HttpProtocolOptions", {
        explicit_http_config: { http2_protocol_options: http2 },
      }),
    },
    ...(caFile === undefined ? {} : { transport_socket: { name: "envoy.transport_sockets.tls", typed_config: tls } }),
  };
}
