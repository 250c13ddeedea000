// Targets for Prometheus, in the words of its HTTP service discovery. It refuses a whole list for one field too many, or for a
// label that is no text.
import { fieldsOf, type Instance, isPort } from "../instance.ts";
import type { RegistryView } from "../registry-view.ts";
import type { Question } from "./request.ts";
import type { Answer } from "./response.ts";
import type { RecentAnswers } from "./response-cache.ts";
import type { Route } from "./route.ts";
import { hasTags } from "./selection.ts";
import { textsOfMetadata } from "./texts-of-metadata.ts";

interface TargetGroup {
  readonly targets: readonly string[];
  readonly labels: { readonly [name: string]: string };
}

export function prometheusRoutes(view: RegistryView, recent: RecentAnswers): readonly Route[] {
  // Prometheus fetches the whole list again and again. An instance that has changed is another object.
  const texts = new WeakMap<Instance, string>();
  const textOf = (instance: Instance): string => {
    const text = texts.get(instance) ?? JSON.stringify(toGroup(instance)) ?? "";
    texts.set(instance, text);
    return text;
  };
  const answer = (path: string, name: string, { query }: Question): Answer => {
    const list = (): string => {
      const instances = (name === "" ? view.names : [name]).flatMap((service) => view.instances(service));
      const groups = instances.filter((one) => hasTags(one, query)).map(textOf);
      return `[${groups.filter((text) => text !== "").join(",")}]\n`;
    };
    const body = recent.find(`${path} ${name} ${query}`, list);
    return { status: 200, type: "application/json; charset=utf-8", body };
  };
  return ["/prometheus/targets", "/prometheus/targets/"].map((path) => ({
    path,
    answer: (question, name) => answer(path, name, question),
  }));
}

/**
 * Where its metrics are: as `metadata.prometheus` says, else at the port called `metrics`, else where it was registered.
 * `undefined` for an instance that wants no visits, and for one without a port: some versions of Prometheus would then ask at port
 * 80 and others refuse the target.
 */
function toGroup(instance: Instance): TargetGroup | undefined {
  const { service, id, host, port, ports, tags, zone, metadata } = instance;
  const wish = fieldsOf(metadata)["prometheus"];
  const { port: own, path, scheme } = fieldsOf(wish);
  const scraped = isPort(own) ? own : (ports.get("metrics") ?? port);
  if (wish === false || scraped === undefined) return undefined;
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
    targets: [`${host.includes(":") ? `[${host}]` : host}:${scraped}`],
    labels: Object.fromEntries(found) as TargetGroup["labels"],
  };
}
