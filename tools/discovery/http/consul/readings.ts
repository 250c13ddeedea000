// Builds the response of each Consul endpoint, and names the subject that it depends on.
import type { Clock } from "../../../../lib/time/clock.ts";
import type { Instance } from "../../instance.ts";
import type { RegistryView } from "../../registry-view.ts";
import { isEnabled } from "../request.ts";
import { formatJson, HttpError } from "../response.ts";
import { withTags } from "../selection.ts";
import { type ConsulCatalog, nodeSubject, type Subject, serviceSubject } from "./catalog.ts";
import { type Filter, parseFilter } from "./filter.ts";
import { type Listed, RecordCache } from "./record-cache.ts";
import { catalogRecord, checkRecords, consulIdOf, healthRecord, nodeRecord, serviceRecord } from "./records.ts";
import { withAllSelectors } from "./selectors.ts";

export interface Reading {
  /** The response changes only when this subject does. */
  readonly subject: Subject;
  /** Builds the response body from the current state. */
  readonly read: () => string;
}

export interface ReadingsOptions {
  readonly view: RegistryView;
  readonly catalog: ConsulCatalog;
  readonly datacenter: string;
  readonly clock: Clock;
}

/** A minimal instance, from which the sample records for filter validation are built. */
export const sampleInstance: Instance = {
  service: "",
  id: "",
  host: "",
  port: undefined,
  ports: new Map(),
  tags: [],
  zone: undefined,
  weight: 1,
  metadata: undefined,
  revision: 1n,
  createRevision: 1n,
  isPersistent: false,
  state: "listed",
  reason: undefined,
  checks: [],
  isCheckerMissing: false,
  consul: undefined,
};

const everything: Filter = () => true;

export class Readings {
  readonly #view: RegistryView;
  readonly #catalog: ConsulCatalog;
  readonly #datacenter: string;
  readonly #clock: Clock;
  readonly #records: RecordCache;

  constructor({ view, catalog, datacenter, clock }: ReadingsOptions) {
    this.#view = view;
    this.#catalog = catalog;
    this.#datacenter = datacenter;
    this.#clock = clock;
    this.#records = new RecordCache(view);
  }

  services(_: string, query: URLSearchParams): Reading {
    if (!query.has("filter") && !query.has("node-meta")) {
      return { subject: "services", read: () => formatJson(Object.fromEntries(this.#catalog.services), query) };
    }
    const toRecord = (instance: Instance) => catalogRecord(instance, this.#view, this.#datacenter);
    const passes = filterOf(query, toRecord(sampleInstance));
    const read = (): object => {
      const tags = new Map<string, Set<string>>();
      for (const name of this.#view.allNames) {
        for (const { instance } of this.#instances(name, query)) {
          if (passes(toRecord(instance))) tags.set(name, new Set([...(tags.get(name) ?? []), ...instance.tags]));
        }
      }
      return Object.fromEntries([...tags].map(([name, found]) => [name, [...found].sort()]));
    };
    return { subject: "health", read: () => formatJson(read(), query) };
  }

  serviceInstances(name: string, query: URLSearchParams): Reading {
    return this.#ofService("catalog", name, query, ({ instance }) => [
      catalogRecord(instance, this.#view, this.#datacenter),
    ]);
  }

  health(name: string, query: URLSearchParams): Reading {
    const isPassingOnly = isEnabled(query, "passing");
    return this.#ofService(isPassingOnly ? "passing" : "health", name, query, ({ instance, preservedSince }) => {
      const record = healthRecord(instance, preservedSince, this.#view, this.#datacenter);
      return isPassingOnly && record.Checks.some(({ Status }) => Status !== "passing") ? [] : [record];
    });
  }

  checks(name: string, query: URLSearchParams): Reading {
    return this.#ofService("checks", name, query, ({ instance, preservedSince }) =>
      checkRecords(instance, preservedSince),
    );
  }

  state(state: string, query: URLSearchParams): Reading {
    if (!["any", "passing", "warning", "critical"].includes(state)) {
      throw new HttpError(400, "Invalid state: expected any, passing, warning or critical");
    }
    const passes = filterOf(query, checkRecords(sampleInstance, undefined)[0]!);
    const recordsOf = ({ instance, preservedSince }: Listed): readonly object[] =>
      checkRecords(instance, preservedSince).filter(
        (check) => (state === "any" || check.Status === state) && passes(check),
      );
    const read = (): string => this.#format(`state-${state}`, this.#view.allNames, query, recordsOf);
    return { subject: "health", read };
  }

  nodes(_: string, query: URLSearchParams): Reading {
    const passes = filterOf(query, nodeRecord({ name: "", zone: undefined }, this.#datacenter));
    const read = (): object =>
      nearestFirst(withNodeMeta(this.#catalog.nodes, query), ({ name }) => name, query)
        .map((node) => nodeRecord(node, this.#datacenter))
        .filter(passes);
    return { subject: "nodes", read: () => formatJson(read(), query) };
  }

  nodeChecks(name: string, query: URLSearchParams): Reading {
    const passes = filterOf(query, checkRecords(sampleInstance, undefined)[0]!);
    const read = (): object =>
      [...(this.#catalog.node(name)?.services.keys() ?? [])]
        .flatMap((service) => this.#instances(service, query))
        .filter(({ instance }) => instance.host.toLowerCase() === name.toLowerCase())
        .flatMap(({ instance, preservedSince }) => checkRecords(instance, preservedSince))
        .filter(passes);
    return { subject: "health", read: () => formatJson(read(), query) };
  }

  /** `self` is the name of this server's own node, which exists even without instances. */
  node(name: string, query: URLSearchParams, self: string): Reading {
    const read = this.#nodeReader(name, query, self);
    return { subject: nodeSubject(name), read: () => formatJson(read(), query) };
  }

  /** Like {@link node}, with the services as an array. */
  nodeServices(name: string, query: URLSearchParams, self: string): Reading {
    const readNode = this.#nodeReader(name, query, self);
    const read = (): string => {
      const found = readNode();
      return formatJson({ Node: found?.Node ?? null, Services: found && Object.values(found.Services) }, query);
    };
    return { subject: nodeSubject(name), read };
  }

  #nodeReader(name: string, query: URLSearchParams, self: string): () => { Node: object; Services: object } | null {
    const passes = filterOf(query, serviceRecord(sampleInstance, this.#view));
    return () => {
      const empty = { name, zone: undefined, services: new Map<string, readonly Instance[]>() };
      const node = this.#catalog.node(name) ?? (name === self ? empty : undefined);
      if (node === undefined) return null;
      const instances = [...node.services.values()]
        .flat()
        .filter((instance) => passes(serviceRecord(instance, this.#view)));
      const counts = new Map<string, number>();
      for (const id of instances.map(consulIdOf)) counts.set(id, (counts.get(id) ?? 0) + 1);
      // Consul's IDs are unique within a node, whereas the registry's are unique only within a service.
      const keyOf = (one: Instance): string =>
        counts.get(consulIdOf(one)) === 1 ? consulIdOf(one) : `${one.service}/${one.id}`;
      return {
        Node: nodeRecord(node, this.#datacenter),
        Services: Object.fromEntries(instances.map((one) => [keyOf(one), serviceRecord(one, this.#view)])),
      };
    };
  }

  #ofService(
    kind: string,
    name: string,
    query: URLSearchParams,
    toRecords: (listed: Listed) => readonly object[],
  ): Reading {
    const passes = filterOf(query, toRecords({ instance: sampleInstance, preservedSince: undefined })[0]!);
    const read = (): string =>
      this.#format(kind, this.#catalog.namesLike(name), query, (listed) => toRecords(listed).filter(passes));
    return { subject: serviceSubject(name), read };
  }

  /** Lists the records of the services' instances. `kind` and the query's filter must determine `recordsOf`. */
  #format(
    kind: string,
    services: readonly string[],
    query: URLSearchParams,
    recordsOf: (listed: Listed) => readonly object[],
  ): string {
    const instances = services.flatMap((name) => this.#instances(name, query));
    return this.#records.format(instances, { key: `${kind} ${query.get("filter") ?? ""}`, recordsOf }, query);
  }

  #instances(name: string, query: URLSearchParams): readonly Listed[] {
    const { all, preserved, preservedForMs = 0 } = this.#view.service(name);
    const since = new Date(this.#clock.wallMs() - preservedForMs);
    return nearestFirst(withNodeMeta(withTags(all, query), query), ({ host }) => host, query).map((instance) => ({
      instance,
      preservedSince: preserved.has(instance) ? since : undefined,
    }));
  }
}

export function filterOf(query: URLSearchParams, sample: object): Filter {
  const filter = query.get("filter") ?? "";
  return filter.trim() === "" ? everything : parseFilter(filter, withAllSelectors(sample));
}

/** Applies `near=NODE`. There are no network coordinates, so all other nodes are equally far. */
function nearestFirst<T>(items: readonly T[], nodeOf: (item: T) => string, query: URLSearchParams): readonly T[] {
  const near = query.get("near")?.toLowerCase();
  if (near === undefined) return items;
  const isFar = (item: T): number => Number(nodeOf(item).toLowerCase() !== near);
  return items.toSorted((a, b) => isFar(a) - isFar(b));
}

/** Applies `node-meta=zone:eu-1`. The zone is the only node metadata. */
const withNodeMeta = <T extends Pick<Instance, "zone">>(items: readonly T[], query: URLSearchParams): readonly T[] =>
  query
    .getAll("node-meta")
    .reduce((rest, wanted) => rest.filter(({ zone }) => zone !== undefined && wanted === `zone:${zone}`), items);
