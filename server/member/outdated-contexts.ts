// Exports the clients that report a context file with which they could not start again.
import { unescape as decode } from "node:querystring";
import type { Clock } from "../../lib/time/clock.ts";
import { textOfName } from "../core/state/auth/user-role-codec.ts";
import type { PrometheusMetrics } from "../lib/metrics/prometheus-metrics.ts";
import { addressOf, type CallContext } from "../transport/call-context.ts";
import { RecentClients } from "./recent-clients.ts";

/** A client reads the member list every 5 s. */
const retentionMs = 30_000;
const maxPathLength = 256;

/** Returns the function that the Cluster service calls for each request of the member list. */
export function describeOutdatedContexts(metrics: PrometheusMetrics, clock: Clock) {
  const clients = new RecentClients<{ user: string; address: string; path: string }>(clock, retentionMs);
  metrics.beforeScrape(() =>
    metrics.replaceGauges(
      "quorate_client_context_outdated",
      clients.list().map((labels) => [labels, 1]),
    ),
  );
  return ({ metadata, peer, user = "" }: CallContext): void => {
    const path = metadata.get("quorate-outdated-context");
    if (path !== undefined)
      clients.add({ user: textOfName(user), address: addressOf(peer), path: decode(path).slice(0, maxPathLength) });
  };
}
