// The proxy's HTTP endpoints: its own health and metrics under /proxy/, and the cluster's at the usual paths.
import type { Client } from "../../../sdk/index.ts";
import { ClientError } from "../../../sdk/index.ts";
import { type HttpTlsOptions, httpGetText } from "../../lib/system-http-get.ts";
import type { PrometheusMetrics } from "../../services/metrics.ts";
import { type HttpHandler, type HttpResponse, readBody, textResponse } from "../../transport/http/http-handler.ts";

export interface PagesOptions {
  readonly client: Client;
  readonly metrics: PrometheusMetrics;
  readonly endpoints: readonly string[];
  readonly tls: HttpTlsOptions | undefined;
}

const bodyBytesMax = 64 * 1024;
const healthMs = 5_000;

export function createPages({ client, metrics, endpoints, tls }: PagesOptions): HttpHandler {
  /** The cluster is healthy if it responds to a linearizable read. An auth error counts as a response. */
  const health = async (): Promise<HttpResponse> => {
    let reason = "";
    try {
      await client.kv.get("health", { timeout: healthMs });
    } catch (error) {
      const isAnswer = error instanceof ClientError && ["PERMISSION_DENIED", "UNAUTHENTICATED"].includes(error.code);
      if (!isAnswer) reason = (error as Error).message;
    }
    const isHealthy = reason === "";
    const body = JSON.stringify({ health: String(isHealthy), reason });
    return { status: isHealthy ? 200 : 503, headers: { "content-type": "application/json" }, body };
  };
  /** Returns the metrics of the first reachable member. */
  const memberMetrics = async (): Promise<HttpResponse> => {
    for (const endpoint of endpoints) {
      try {
        const body = await httpGetText(endpoint, "/metrics", tls);
        return { status: 200, headers: { "content-type": "text/plain; version=0.0.4; charset=utf-8" }, body };
      } catch {
        // Try the next member.
      }
    }
    return textResponse(503, "failed to fetch metrics: no member is reachable");
  };
  return async (request) => {
    await readBody(request, bodyBytesMax);
    if (request.method !== "GET" && request.method !== "HEAD") return textResponse(405, "Method Not Allowed");
    switch (request.target.split("?")[0]) {
      case "/health":
      case "/proxy/health":
        return health();
      case "/metrics":
        return memberMetrics();
      case "/proxy/metrics":
        return { status: 200, headers: { "content-type": metrics.contentType }, body: await metrics.scrape() };
      default:
        return textResponse(404, "404 page not found");
    }
  };
}
