// What Consul's endpoints say, and what each answer is made of.
import type { Clock } from "../../../lib/clock.ts";
import type { Instance } from "../../instance.ts";
import type { RegistryView } from "../../registry-view.ts";
import { Refusal } from "../response.ts";
import { hasTags } from "../selection.ts";
import { type ConsulCatalogue, nodeSubject, type Subject, serviceSubject } from "./catalogue.ts";
import { type Filter, parseFilter } from "./filter.ts";
import { catalogRecord, checkRecord, healthRecord, nodeRecord, serviceRecord } from "./records.ts";

export interface Reading {
  /** The answer stays the same until this changes. */
  readonly subject: Subject;
  /** Makes the answer from what there is now. */
  readonly read: () => unknown;
}

export interface ReadingsOptions {
  readonly view: RegistryView;
  readonly catalogue: ConsulCatalogue;
  readonly datacenter: string;
  readonly clock: Clock;
}

interface Listed {
  readonly instance: Instance;
  /** Of one that has vanished, and is shown all the same. */
  readonly keptSince: Date | undefined;
}

/** An instance without anything of its own: what its records have, all records have. */
const bare: Instance = {
  service: "",
  id: "",
  host: "",
  port: undefined,
  ports: new Map(),
  tags: [],
  zone: undefined,
  weight: 1,
  metadata: undefined,
  revision: 0n,
};

const everything: Filter = () => true;

export class Readings {
  readonly #view: RegistryView;
  readonly #catalogue: ConsulCatalogue;
  readonly #datacenter: string;
  readonly #clock: Clock;

  constructor({ view, catalogue, datacenter, clock }: ReadingsOptions) {
    this.#view = view;
    this.#catalogue = catalogue;
    this.#datacenter = datacenter;
    this.#clock = clock;
  }

  services(_: string, query: URLSearchParams): Reading {
    if (!query.has("filter") && !query.has("node-meta")) {
      return { subject: "services", read: () => Object.fromEntries(this.#catalogue.services) };
    }
    const toRecord = (instance: Instance) => catalogRecord(instance, this.#datacenter);
    const passes = filterOf(query, toRecord(bare));
    const read = (): object => {
      const tags = new Map<string, Set<string>>();
      for (const name of this.#view.names) {
        for (const { instance } of this.#instances(name, query)) {
          if (passes(toRecord(instance))) tags.set(name, new Set([...(tags.get(name) ?? []), ...instance.tags]));
        }
      }
      return Object.fromEntries([...tags].map(([name, found]) => [name, [...found].sort()]));
    };
    return { subject: "health", read };
  }

  serviceInstances(name: string, query: URLSearchParams): Reading {
    return this.#ofService(name, query, ({ instance }) => catalogRecord(instance, this.#datacenter));
  }

  health(name: string, query: URLSearchParams): Reading {
    return this.#ofService(name, query, ({ instance, keptSince }) =>
      healthRecord(instance, keptSince, this.#datacenter),
    );
  }

  checks(name: string, query: URLSearchParams): Reading {
    return this.#ofService(name, query, ({ instance, keptSince }) => checkRecord(instance, keptSince));
  }

  state(state: string, query: URLSearchParams): Reading {
    if (!["any", "passing", "warning", "critical"].includes(state)) {
      throw new Refusal(400, "Invalid state: there are any, passing, warning and critical");
    }
    const passes = filterOf(query, checkRecord(bare, undefined));
    // Instances that are not well take themselves off the list.
    const names = (): readonly string[] => (state === "any" || state === "passing" ? this.#view.names : []);
    const read = (): object =>
      names()
        .flatMap((name) => this.#instances(name, query))
        .map(({ instance, keptSince }) => checkRecord(instance, keptSince))
        .filter(passes);
    return { subject: "health", read };
  }

  nodes(_: string, query: URLSearchParams): Reading {
    const passes = filterOf(query, nodeRecord({ name: "", zone: undefined }, this.#datacenter));
    const read = (): object =>
      this.#catalogue.nodes
        .filter(({ zone }) => hasNodeMeta(zone, query))
        .map((node) => nodeRecord(node, this.#datacenter))
        .filter(passes);
    return { subject: "nodes", read };
  }

  node(name: string, query: URLSearchParams): Reading {
    const passes = filterOf(query, serviceRecord(bare));
    const read = (): unknown => {
      const node = this.#catalogue.node(name);
      if (node === undefined) return null;
      const instances = [...node.services.values()].flat().filter((instance) => passes(serviceRecord(instance)));
      return {
        Node: nodeRecord(node, this.#datacenter),
        // Instances of two services may have one id.
        Services: Object.fromEntries(
          instances.map((instance) => [`${instance.service}/${instance.id}`, serviceRecord(instance)]),
        ),
      };
    };
    return { subject: nodeSubject(name), read };
  }

  #ofService(name: string, query: URLSearchParams, toRecord: (listed: Listed) => object): Reading {
    const passes = filterOf(query, toRecord({ instance: bare, keptSince: undefined }));
    const read = (): object =>
      this.#catalogue
        .namesLike(name)
        .flatMap((one) => this.#instances(one, query))
        .map(toRecord)
        .filter(passes);
    return { subject: serviceSubject(name), read };
  }

  #instances(name: string, query: URLSearchParams): readonly Listed[] {
    const { instances, kept, keptForMs = 0 } = this.#view.service(name);
    const since = new Date(this.#clock.wallMs() - keptForMs);
    return instances
      .filter((instance) => hasTags(instance, query) && hasNodeMeta(instance.zone, query))
      .map((instance) => ({ instance, keptSince: kept.has(instance) ? since : undefined }));
  }
}

function filterOf(query: URLSearchParams, sample: object): Filter {
  const filter = query.get("filter") ?? "";
  return filter.trim() === "" ? everything : parseFilter(filter, sample);
}

/** `node-meta=zone:eu-1`. Nothing but the zone is known of a machine. */
const hasNodeMeta = (zone: string | undefined, query: URLSearchParams): boolean =>
  query.getAll("node-meta").every((wanted) => zone !== undefined && wanted === `zone:${zone}`);
