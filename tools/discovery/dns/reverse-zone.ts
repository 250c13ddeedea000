// Serves PTR records that map an IP address to the services registered there.
import type { RegistryView } from "../registry-view.ts";
import { canonical, reversedAddress } from "./address-names.ts";
import type { Question, Zone, ZoneResult } from "./records.ts";

export interface ReverseZoneOptions {
  readonly ttlSeconds: number;
  nameOf(service: string): string;
}

export class ReverseZone implements Zone {
  readonly #view: RegistryView;
  readonly #options: ReverseZoneOptions;
  /** Services by host, rebuilt lazily after each change. */
  #hosts: { readonly index: number; readonly services: ReadonlyMap<string, ReadonlySet<string>> } | undefined;

  constructor(view: RegistryView, options: ReverseZoneOptions) {
    this.#view = view;
    this.#options = options;
  }

  /** Returns `undefined` for an address without instances, so that the query can be forwarded. */
  find({ labels, type }: Question): ZoneResult | undefined {
    const address = labels.at(-1) === "arpa" ? reversedAddress(labels) : undefined;
    const services = address === undefined ? undefined : this.#servicesByHost().get(address);
    if (services === undefined) return undefined;
    const { ttlSeconds, nameOf } = this.#options;
    const names = type === "PTR" || type === "ANY" ? [...services].map(nameOf) : [];
    return {
      kind: "known",
      records: names.map((data) => ({ type: "PTR", ttlSeconds, data })),
      zone: undefined,
      version: () => this.#view.index,
    };
  }

  #servicesByHost(): ReadonlyMap<string, ReadonlySet<string>> {
    const { index } = this.#view;
    if (this.#hosts?.index === index) return this.#hosts.services;
    const services = new Map<string, Set<string>>();
    for (const name of this.#view.names) {
      for (const { host } of this.#view.instances(name)) {
        const address = canonical(host);
        services.getOrInsertComputed(address, () => new Set()).add(name);
      }
    }
    this.#hosts = { index, services };
    return services;
  }
}
