// The index, health, readiness and metrics endpoints.
import type { Metrics } from "../../../lib/metrics.ts";
import { ageHeader } from "../other-servers.ts";
import type { RegistryView } from "../registry-view.ts";
import { showView } from "../view-gauges.ts";
import type { HttpRequest } from "./request.ts";
import { text } from "./response.ts";
import type { ResponseCache } from "./response-cache.ts";
import type { Route } from "./route.ts";

/** Metrics that can also be scraped. */
export interface MetricsPage extends Metrics {
  readonly contentType: string;
  scrape(): Promise<string>;
}

export interface PagesOptions {
  readonly view: RegistryView;
  readonly isSuperseded: () => boolean;
  readonly isLastResort: () => boolean;
  readonly recent: ResponseCache;
  readonly metrics: MetricsPage;
  /** Base URL for the examples if the request has no valid Host header, such as `http://127.0.0.1:8500`. */
  readonly url: () => string;
}

export function pageRoutes({ view, isSuperseded, isLastResort, recent, metrics, url }: PagesOptions): readonly Route[] {
  return [
    { path: "/", handle: (request) => text(contents(view, baseOf(request, url()))) },
    { path: "/health", handle: () => text("ok\n") },
    {
      path: "/ready",
      handle: () => {
        recent.assertReady();
        const ageMs = Math.ceil(view.staleForMs());
        const stale = `stale: the cluster has been unavailable for ${Math.round(ageMs / 1000)} s; serving the last list\n`;
        return { ...(view.isStale ? text(stale, 503) : text("ready\n")), headers: { [ageHeader]: String(ageMs) } };
      },
    },
    {
      // Unlike /ready, this passes while all servers are stale, so a load balancer needs no fallback.
      path: "/routable",
      handle: () => {
        // A survivor's list serves only some protocols, so it must not take the traffic of a server with a confirmed one.
        recent.assertReady({ allowsSurvivor: isLastResort() });
        return isSuperseded() ? text("stale: another registry server is current\n", 503) : text("routable\n");
      },
    },
    {
      path: "/metrics",
      handle: async () => {
        showView(view, metrics);
        return { status: 200, type: metrics.contentType, body: await metrics.scrape() };
      },
    },
  ];
}

function baseOf({ headers: { host = "" } }: HttpRequest, url: string): string {
  return /^[\w.:[\]-]+$/.test(host) ? `${new URL(url).protocol}//${host}` : url;
}

function contents(view: RegistryView, base: string): string {
  // Users paste the examples into a shell, so a service name must not be able to close the quotes.
  const service = encodeURIComponent(view.names[0] ?? "billing").replaceAll("'", "%27");
  return `Service discovery API of a Quorate or etcd cluster.

Prometheus HTTP service discovery (http_sd_configs):
  curl '${base}/prometheus/targets'
  curl '${base}/prometheus/targets/${service}'

Consul catalog and health API, for Traefik, consul-template and other Consul clients:
  curl '${base}/v1/catalog/services?pretty'
  curl '${base}/v1/health/service/${service}?pretty'
  curl '${base}/v1/catalog/nodes?pretty'

Blocking query; set index to the X-Consul-Index of the previous response:
  curl -i '${base}/v1/health/service/${service}?index=1&wait=30s'

Consul registration (with --consul-register) and KV reads (with --consul-kv-prefix):
  curl -X PUT '${base}/v1/agent/service/register' -d '{"Name":"web","Port":8080,"Check":{"TTL":"30s"}}'
  curl -X PUT '${base}/v1/agent/check/pass/service:web'
  curl -X PUT '${base}/v1/agent/service/deregister/web'
  curl -H 'X-Consul-Token: USER:PASSWORD' '${base}/v1/kv/config/?recurse&pretty'

Health, readiness and metrics:
  curl '${base}/health'
  curl '${base}/ready'
  curl '${base}/routable'
  curl '${base}/metrics'
`;
}
