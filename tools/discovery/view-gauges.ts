// Gauges that describe the registry view.
import type { Metrics } from "../../lib/metrics.ts";
import type { RegistryView } from "./registry-view.ts";

/** Updates the gauges. Call this before each scrape. */
export function showView(view: RegistryView, metrics: Metrics): void {
  const services = view.names.map((name) => view.service(name));
  const sum = (counts: readonly number[]): number => counts.reduce((total, count) => total + count, 0);
  metrics.gauge("quorate_registry_ready").set(view.isReady ? 1 : 0);
  metrics.gauge("quorate_registry_age_seconds").set(view.staleForMs() / 1000);
  metrics.gauge("quorate_registry_services").set(services.length);
  metrics.gauge("quorate_registry_instances").set(sum(services.map(({ instances }) => instances.length)));
  metrics.gauge("quorate_registry_preserved_instances").set(sum(services.map(({ preserved }) => preserved.size)));
}
