// The ways in which the application reaches a cluster.
import type { ViolationKind } from "./checker.ts";
import {
  type Command,
  envoy,
  gateway,
  haproxyHttp2,
  haproxyTcp,
  namespaceProxy,
  nginx,
  type ProxyContext,
  traefik,
} from "./proxy-commands.ts";

export interface Topology {
  /** The name on the command line. */
  readonly name: string;
  readonly title: string;
  /** The only endpoint of the application. Without it, the application has the endpoints of all members. */
  readonly proxy?: (context: ProxyContext) => Command | Promise<Command>;
  /** The prefix that the proxy adds to all keys. */
  readonly namespace?: string;
  /** The release of etcd that runs the members. Default: Quorate runs them. */
  readonly etcdSeries?: string;
  /** The topology has no secure row. */
  readonly lacksAuth?: boolean;
  /** Violations that no client can avoid in this topology. The table shows them, but they do not fail the run. */
  readonly knownViolations?: readonly ViolationKind[];
}

const namespaced = { proxy: namespaceProxy, namespace: "staging/" };

export const topologies: readonly Topology[] = [
  { name: "direct", title: "Direct" },
  { name: "tcp", title: "HAProxy (TCP)", proxy: haproxyTcp },
  { name: "gateway", title: "`quorate gateway`", proxy: gateway },
  { name: "nginx", title: "nginx", proxy: nginx },
  { name: "haproxy", title: "HAProxy (HTTP/2)", proxy: haproxyHttp2 },
  { name: "envoy", title: "Envoy", proxy: envoy },
  { name: "traefik", title: "Traefik", proxy: traefik },
  { name: "namespace", title: "`quorate grpc-proxy --namespace`", ...namespaced },
  { name: "etcd", title: "etcd 3.7", etcdSeries: "3.7" },
  {
    name: "etcd-namespace",
    title: "etcd 3.7, `etcd grpc-proxy --namespace`",
    etcdSeries: "3.7",
    // No session survives there; see test/compat/upstream/etcd-grpc-proxy-auth-does-not-renew-leases.sh.
    lacksAuth: true,
    // The proxy keeps using a member that hangs or is cut off, and renews the lease of a client that has stopped.
    // Lost sessions also end registrations, without which calls by name fail.
    knownViolations: ["slow recovery", "lost session", "failed call"],
    ...namespaced,
  },
];

/** `secure` is TLS for clients, and auth with a password. */
export const securities = ["plain", "secure"] as const;
export type Security = (typeof securities)[number];
