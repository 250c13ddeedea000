// The event that moves each metric of the gRPC proxy and of the discovery server.
import type { TestContext } from "node:test";
import { type Client, connect } from "../../../sdk/index.ts";
import { discoveryDescriptions } from "../../../server/lib/metrics/metric-descriptions.ts";
import { PrometheusMetrics } from "../../../server/lib/metrics/prometheus-metrics.ts";
import { startTestServer } from "../../../server/testing/index.ts";
import { TcpProxy } from "../../support/tcp-proxy.ts";
import { ask, startDns } from "../../tools/discovery/dns-support.ts";
import { type Discovery, goValue, startDiscovery } from "../../tools/discovery/http-support.ts";
import { startProxy } from "../../tools/proxy/support.ts";
import { clientOptions } from "./fixture.ts";
import type { Scenario } from "./scenario.ts";

/** Starts a member and a link to it that can be interrupted. `defer` registers what must be closed before them. */
async function startUpstream(t: TestContext) {
  const resources: AsyncDisposable[] = [];
  const defer = <T extends AsyncDisposable>(resource: T): T => {
    resources.unshift(resource);
    return resource;
  };
  t.after(async () => {
    for (const resource of resources) await resource[Symbol.asyncDispose]();
  });
  const server = defer(await startTestServer());
  const link = defer(await TcpProxy.start(server.endpoint));
  const connectTo = async (endpoints: string) => defer(await connect({ endpoints, ...clientOptions }));
  return { server, link, defer, connectTo };
}

interface ProxyContext {
  readonly url: string;
  readonly link: TcpProxy;
  readonly client: Client;
  pending?: Promise<unknown>;
}

export const grpcProxy: Scenario<ProxyContext> = {
  name: "gRPC proxy",
  async start(t) {
    const { link, connectTo } = await startUpstream(t);
    const { url } = await startProxy(t, link.endpoint);
    return { url, link, client: await connectTo(url) };
  },
  url: ({ url }) => `${url}/proxy/metrics`,
  cases: [
    {
      event: "two identical reads are in flight",
      cause(context) {
        context.link.blackhole();
        context.pending = Promise.all([1, 2].map(() => context.client.kv.get("a", { serializable: true })));
      },
      changes: {
        etcd_grpc_proxy_cache_misses_total: 1,
        etcd_grpc_proxy_cache_hits_total: 1,
        etcd_grpc_proxy_cache_keys_total: 1,
        'grpc_server_started_total{grpc_method="Range"}': 2,
        etcd_server_client_requests_total: "up",
      },
    },
    {
      event: "the reads complete",
      cause({ link, pending }) {
        link.heal();
        return pending;
      },
      changes: { etcd_grpc_proxy_cache_keys_total: -1, 'grpc_server_handled_total{grpc_method="Range"}': 2 },
    },
  ],
};

interface DiscoveryContext {
  readonly link: TcpProxy;
  readonly direct: Client;
  readonly http: Discovery;
  readonly dnsPort: number;
}

export const discovery: Scenario<DiscoveryContext> = {
  name: "discovery server",
  async start(t) {
    const { server, link, defer, connectTo } = await startUpstream(t);
    const [direct, linked] = [await connectTo(server.endpoint), await connectTo(link.endpoint)];
    const metrics = new PrometheusMetrics({ hasOwnProcess: false, described: discoveryDescriptions });
    const dns = defer(await startDns(direct, { metrics }));
    link.blackhole();
    const http = defer(await startDiscovery(linked, { metrics, isWaitedFor: false }));
    return { link, direct, http, dnsPort: dns.port };
  },
  url: ({ http }) => `${http.url}/metrics`,
  cases: [
    { event: "the registry is loaded", cause: ({ link }) => link.heal(), changes: { quorate_registry_ready: 1 } },
    {
      event: "two instances register",
      async cause({ direct }) {
        for (const address of ["10.0.0.1:80", "10.0.0.2:80"])
          await direct.kv.put(`services/a/${address}`, goValue(address));
      },
      changes: { quorate_registry_services: 1, quorate_registry_instances: 2 },
    },
    {
      event: "queries",
      async cause({ http, dnsPort }) {
        await http.get("/nothing");
        await ask(dnsPort, "a.service.quorate", "A");
        await ask(dnsPort, "a.service.quorate", "A", { isTcp: true });
      },
      changes: {
        'quorate_registry_http_requests_total{code="404"}': 1,
        'quorate_registry_dns_queries_total{transport="udp"}': 1,
        'quorate_registry_dns_queries_total{transport="tcp"}': 1,
      },
    },
    {
      event: "the cluster becomes unreachable",
      async cause({ link }) {
        await link.refuse();
        link.cut();
      },
      changes: { quorate_registry_age_seconds: "up" },
    },
  ],
};
