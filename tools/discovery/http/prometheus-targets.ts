// Prometheus HTTP service discovery. Prometheus rejects the whole list if it has an unknown field or a label value that
// is not a string.

import { joinHostPort } from "../../../lib/net/host-port.ts";
import { fieldsOf } from "../../../lib/text/json-fields.ts";
import { type Instance, isPort } from "../instance.ts";
import type { RegistryView } from "../registry-view.ts";
import { textsOfMetadata } from "./metadata-strings.ts";
import type { HttpRequest } from "./request.ts";
import type { HttpResponse } from "./response.ts";
import type { ResponseCache } from "./response-cache.ts";
import type { Route } from "./route.ts";
import { withTags } from "./selection.ts";

interface TargetGroup {
  readonly targets: readonly string[];
  readonly labels: { readonly [name: string]: string };
}

export function prometheusRoutes(view: RegistryView, recent: ResponseCache): readonly Route[] {
  // Prometheus polls the full list, so each instance's JSON is cached. An updated instance is a new object.
  const texts = new WeakMap<Instance, string>();
  const textOf = (instance: Instance): string => {
    return texts.getOrInsertComputed(instance, () => JSON.stringify(toGroup(instance)) ?? "");
  };
  const respond = (path: string, name: string, { query }: HttpRequest): HttpResponse => {
    const list = (): string => {
      const instances = (name === "" ? view.names : [name]).flatMap((service) => view.instances(service));
      const groups = withTags(instances, query).map(textOf);
      return `[${groups.filter((text) => text !== "").join(",")}]\n`;
    };
    recent.assertReady();
    const body = recent.find(`${path} ${name} ${query}`, list);
    return { status: 200, type: "application/json; charset=utf-8", body };
  };
  return ["/prometheus/targets", "/prometheus/targets/"].map((path) => ({
    path,
    handle: (request, name) => respond(path, name, request),
  }));
}

/**
 * Builds an instance's target. The port is `metadata.prometheus.port`, the named port `metrics`, or the registered
 * port.
 *
 * Returns `undefined` if the instance has opted out or has no port. Depending on its version, Prometheus would scrape
 * port 80 or reject a target without one.
 */
function toGroup(instance: Instance): TargetGroup | undefined {
  const { service, id, host, port, ports, tags, zone, metadata } = instance;
  const settings = fieldsOf(metadata)["prometheus"];
  const { port: own, path, scheme } = fieldsOf(settings);
  const scraped = isPort(own) ? own : (ports.get("metrics") ?? port);
  if (settings === false || scraped === undefined) return undefined;
  const labels = new Map([
    ["service", service],
    ["id", id],
    ["address", host],
    ["tags", `,${tags.join(",")},`],
  ]);
  if (port !== undefined) labels.set("port", String(port));
  if (zone !== undefined) labels.set("zone", zone);
  for (const [name, number] of ports) labels.set(`port_${name}`, String(number));
  for (const [name, value] of textsOfMetadata(instance)) labels.set(`metadata_${name}`, value);
  const found = [...labels].map(([name, value]) => [`__meta_quorate_${name.replace(/\W/g, "_")}`, value]);
  if (typeof path === "string" && path.startsWith("/")) found.push(["__metrics_path__", path]);
  if (scheme === "http" || scheme === "https") found.push(["__scheme__", scheme]);
  return {
    targets: [joinHostPort(host, scraped)],
    labels: Object.fromEntries(found) as TargetGroup["labels"],
  };
}
