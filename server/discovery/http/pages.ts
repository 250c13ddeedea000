// Pages for those who run the server, and for people who look what is there.
import type { Metrics } from "../../lib/metrics.ts";
import type { RegistryView } from "../registry-view.ts";
import { showView } from "../view-gauges.ts";
import type { Question } from "./request.ts";
import { text } from "./response.ts";
import type { RecentAnswers } from "./response-cache.ts";
import type { Route } from "./route.ts";

/** Metrics that can be read, too. */
export interface MetricsPage extends Metrics {
  readonly contentType: string;
  scrape(): Promise<string>;
}

export interface PagesOptions {
  readonly view: RegistryView;
  readonly recent: RecentAnswers;
  readonly metrics: MetricsPage;
  /** Where the examples lead if the asker does not say how it came here: `http://127.0.0.1:8500`. */
  readonly url: () => string;
}

export function pageRoutes({ view, recent, metrics, url }: PagesOptions): readonly Route[] {
  return [
    { path: "/", answer: (question) => text(contents(view, baseOf(question, url()))) },
    { path: "/health", answer: () => text("It answers.\n") },
    {
      path: "/ready",
      answer: () => {
        recent.assertReady();
        const staleSeconds = Math.round(view.staleForMs() / 1000);
        return text(
          staleSeconds === 0 ? "It is ready.\n" : `It is ready. The cluster is away for ${staleSeconds} s.\n`,
        );
      },
    },
    {
      path: "/metrics",
      answer: async () => {
        showView(view, metrics);
        return { status: 200, type: metrics.contentType, body: await metrics.scrape() };
      },
    },
  ];
}

function baseOf({ host = "" }: Question, url: string): string {
  return /^[\w.:[\]-]+$/.test(host) ? `${new URL(url).protocol}//${host}` : url;
}

function contents(view: RegistryView, base: string): string {
  // People paste this into a shell: no name may end the quotes.
  const service = encodeURIComponent(view.names[0] ?? "billing").replaceAll("'", "%27");
  return `Services of a Quorate or etcd cluster, for programs that ask over HTTP.

As Prometheus' HTTP service discovery wants them (http_sd_configs):
  curl '${base}/prometheus/targets'
  curl '${base}/prometheus/targets/${service}'

As in Consul's catalogue, for Prometheus, Traefik, consul-template and Consul's clients:
  curl '${base}/v1/catalog/services?pretty'
  curl '${base}/v1/health/service/${service}?pretty'
  curl '${base}/v1/catalog/nodes?pretty'

With the X-Consul-Index of an answer the next one comes when something has changed:
  curl -i '${base}/v1/health/service/${service}?index=1&wait=30s'

About this server:
  curl '${base}/health'
  curl '${base}/ready'
  curl '${base}/metrics'
`;
}
