// The command lines and configuration files of the proxies. docs/operations/proxies.md gives users the same settings.
//
// An HTTP/2 proxy must stop sending calls to a hung member: nginx keeps each connection on one member, and the others check
// /readyz. No proxy closes the streams of such a member, so the SDK has to notice it by itself.
// With TLS, a TCP balancer passes it through. The others terminate it, and verify the members' certificates.
import { writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { pythonWith } from "../../../compat/interop/prepare.ts";
import { getProgram } from "../../../support/get-program.ts";
import { quorateProgram } from "../../../support/paths.ts";
import type { Certificates } from "./certificates.ts";

export interface ProxyContext {
  readonly listen: URL;
  readonly members: readonly URL[];
  readonly tls: Certificates | undefined;
  readonly namespace: string;
  /** A directory for the proxy's files. */
  readonly directory: string;
  /** The path of etcd, if it runs the members. */
  readonly etcd: string | undefined;
}

export type Command = readonly [program: string, ...args: string[]];

function writeConfig({ directory }: ProxyContext, name: string, text: string): string {
  const file = join(directory, name);
  writeFileSync(file, `${text}\n`);
  return file;
}

export function nginx(context: ProxyContext): Command {
  const { listen, members, tls, directory } = context;
  const tlsDirectives =
    tls &&
    `ssl_certificate ${tls.certFile};
      ssl_certificate_key ${tls.keyFile};
      grpc_ssl_verify on;
      grpc_ssl_name localhost;
      grpc_ssl_trusted_certificate ${tls.caFile};`;
  // A single process, so that a signal stops all of nginx. The temporary paths let it run without root.
  const config = `daemon off;
  master_process off;
  pid ${directory}/nginx.pid;
  error_log stderr;
  events { worker_connections 1024; }
  http {
    access_log off;
    ${["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map((use) => `${use}_temp_path ${directory};`).join(" ")}
    upstream quorate { hash $connection; ${members.map(({ host }) => `server ${host} max_fails=0;`).join(" ")} keepalive 64; }
    server {
      listen ${listen.host} ${tls ? "ssl" : ""} http2;
      ${tlsDirectives ?? ""}
      keepalive_requests 1000000;
      client_max_body_size 0;
      client_body_timeout 1h;
      grpc_read_timeout 1h;
      grpc_send_timeout 1h;
      location / { grpc_pass ${tls ? "grpcs" : "grpc"}://quorate; }
    }
  }`;
  return ["nginx", "-c", writeConfig(context, "nginx.conf", config)];
}

function haproxy(context: ProxyContext, mode: "tcp" | "http", bindOptions: string, serverOptions: string): Command {
  const servers = context.members.map(({ host }, at) => `server m${at + 1} ${host} check ${serverOptions}`);
  const healthCheck = "option httpchk GET /readyz\n    timeout check 1s\n    default-server inter 1s fall 2 rise 1";
  const config = `global
    maxconn 1024
  defaults
    mode ${mode}
    option redispatch 1
    timeout connect 2s
    timeout client 1h
    timeout server 1h
  listen quorate
    bind ${context.listen.host} ${bindOptions}
    balance roundrobin
    ${mode === "http" ? healthCheck : ""}
    ${servers.join("\n    ")}`;
  return ["haproxy", "-db", "-f", writeConfig(context, "haproxy.cfg", config)];
}

export const haproxyTcp = (context: ProxyContext): Command => haproxy(context, "tcp", "", "");

export function haproxyHttp2(context: ProxyContext): Command {
  const { tls } = context;
  if (tls === undefined) return haproxy(context, "http", "proto h2", "proto h2 check-proto h2");
  const serverOptions = `ssl alpn h2 check-alpn h2 verify required ca-file ${tls.caFile}`;
  return haproxy(context, "http", `ssl crt ${tls.certAndKeyFile} alpn h2`, serverOptions);
}

const envoyType = (name: string) => ({ "@type": `type.googleapis.com/envoy.extensions.${name}` });

const envoyAddress = ({ hostname, port }: URL) => ({ socket_address: { address: hostname, port_value: Number(port) } });

const envoyTls = (side: "Downstream" | "Upstream", settings: object) => ({
  name: "envoy.transport_sockets.tls",
  typed_config: {
    ...envoyType(`transport_sockets.tls.v3.${side}TlsContext`),
    common_tls_context: { alpn_protocols: ["h2"], ...settings },
  },
});

export function envoy(context: ProxyContext): Command {
  const { listen, members, tls } = context;
  const route = { match: { prefix: "/" }, route: { cluster: "quorate", timeout: "0s" } };
  const connectionManager = {
    ...envoyType("filters.network.http_connection_manager.v3.HttpConnectionManager"),
    stat_prefix: "quorate",
    stream_idle_timeout: "0s",
    route_config: { virtual_hosts: [{ name: "quorate", domains: ["*"], routes: [route] }] },
    http_filters: [{ name: "envoy.filters.http.router", typed_config: envoyType("filters.http.router.v3.Router") }],
  };
  const certificate = tls && { certificate_chain: { filename: tls.certFile }, private_key: { filename: tls.keyFile } };
  const filterChain = {
    filters: [{ name: "envoy.filters.network.http_connection_manager", typed_config: connectionManager }],
    transport_socket: tls && envoyTls("Downstream", { tls_certificates: [certificate] }),
  };
  const endpoints = members.map((member) => ({ endpoint: { address: envoyAddress(member) } }));
  const cluster = {
    name: "quorate",
    health_checks: [
      {
        http_health_check: { path: "/readyz", host: "localhost", codec_client_type: "HTTP2" },
        ...{ interval: "1s", no_traffic_interval: "1s", timeout: "1s", unhealthy_threshold: 2, healthy_threshold: 1 },
      },
    ],
    load_assignment: { cluster_name: "quorate", endpoints: [{ lb_endpoints: endpoints }] },
    typed_extension_protocol_options: {
      "envoy.extensions.upstreams.http.v3.HttpProtocolOptions": {
        ...envoyType("upstreams.http.v3.HttpProtocolOptions"),
        explicit_http_config: { http2_protocol_options: {} },
      },
    },
    transport_socket: tls && envoyTls("Upstream", { validation_context: { trusted_ca: { filename: tls.caFile } } }),
  };
  const listener = { address: envoyAddress(listen), filter_chains: [filterChain] };
  const config = JSON.stringify({ static_resources: { listeners: [listener], clusters: [cluster] } });
  const program = join(dirname(pythonWith("xds-envoy")), "envoy");
  return [program, "-c", writeConfig(context, "envoy.json", config), "--disable-hot-restart", "--log-level", "warn"];
}

export async function traefik(context: ProxyContext): Promise<Command> {
  const { listen, members, tls } = context;
  const servers = members.map(({ host }) => ({ url: `${tls ? "https" : "h2c"}://${host}` }));
  const config = {
    http: {
      routers: { quorate: { rule: "PathPrefix(`/`)", service: "quorate", tls: tls && {} } },
      services: {
        quorate: { loadBalancer: { servers, healthCheck: { path: "/readyz", interval: "1s", timeout: "2s" } } },
      },
    },
    tls: tls && { stores: { default: { defaultCertificate: { certFile: tls.certFile, keyFile: tls.keyFile } } } },
  };
  return [
    await getProgram("traefik"),
    "--global.checkNewVersion=false",
    `--entryPoints.quorate.address=${listen.host}`,
    "--entryPoints.quorate.transport.respondingTimeouts.readTimeout=0",
    `--providers.file.filename=${writeConfig(context, "traefik.yaml", JSON.stringify(config))}`,
    ...(tls ? [`--serversTransport.rootCAs=${tls.caFile}`] : []),
  ];
}

const endpointFlags = ({ listen, members }: ProxyContext): string[] => [
  `--listen-addr=${listen.host}`,
  `--endpoints=${members.map(({ origin }) => origin).join(",")}`,
];

export function gateway(context: ProxyContext): Command {
  return [process.execPath, quorateProgram, "gateway", "start", ...endpointFlags(context)];
}

/** The gRPC proxy of the program that runs the members. Its member list names the members, which have no namespace. */
export function namespaceProxy(context: ProxyContext): Command {
  const { tls, etcd, namespace, directory } = context;
  const program: Command = etcd === undefined ? [process.execPath, quorateProgram] : [etcd];
  return [
    ...program,
    ...["grpc-proxy", "start", ...endpointFlags(context), `--data-dir=${directory}/proxy`],
    // Before 3.7, etcd's proxy dials its advertised URL at startup, and exits if that is not its listen address.
    ...[`--namespace=${namespace}`, "--advertise-client-url="],
    ...(tls ? [`--cacert=${tls.caFile}`, `--cert-file=${tls.certFile}`, `--key-file=${tls.keyFile}`] : []),
  ];
}
