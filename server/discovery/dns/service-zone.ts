// The registry as names. With the domain `quorate`:
//   web.service.quorate              all instances of `web`; `billing.shop.service.quorate` those of `shop/billing`
//   v2.web.service.quorate           those with the tag `v2`
//   _grpc._tcp.web.service.quorate   those with a port of that name, by SRV with that port; also those with such a tag
//   _web._tcp.service.quorate        the same as the first, as RFC 2782 and Consul have it; `_web._v2…` with a tag
//   service.quorate                  by PTR: which services there are
//   0a000007.addr.quorate            10.0.0.7, since SRV records name their targets
// Between `service` and the domain the name of the datacentre may stand.
import { isIP, isIPv6 } from "node:net";
import type { Instance } from "../instance.ts";
import { fieldsOf } from "../instance.ts";
import type { RegistryView } from "../registry-view.ts";
import { addressToHex, canonical, hexToAddress } from "./address-names.ts";
import {
  type Authority,
  authorityOf,
  below,
  type DnsRecord,
  isDomainName,
  labelsOf,
  namesAmong,
  type Question,
  type Zone,
  type ZoneAnswer,
} from "./records.ts";

export interface ServiceZoneOptions {
  readonly domain: string;
  readonly datacenter: string;
  readonly ttlSeconds: number;
  /** Addresses of this server, for those who ask who answers for the domain. */
  readonly ownAddresses: readonly string[];
}

/** What was asked for: some instances, and one of their ports. */
interface Selection {
  readonly services: readonly string[];
  readonly instances: readonly Selected[];
}

interface Selected {
  readonly instance: Instance;
  readonly port: number | undefined;
}

const srvPriority = 1;
/** Weights of instances are about 1 and may be fractions; those of SRV records are whole numbers. */
const weightScale = 100;
const weightMax = 65_535;
const textBytesMax = 255;
/** Of all texts of an instance: what is told of one should leave room for the others. */
const textsBytesMax = 4_096;

export class ServiceZone implements Zone {
  readonly #view: RegistryView;
  readonly #options: ServiceZoneOptions;
  readonly #authority: Authority;
  /** Services by their name in DNS. Two that differ in capital letters alone have one. */
  readonly #services = new Map<string, Set<string>>();
  /** How many services lie below a name: `shop` has `billing.shop`. */
  readonly #descendants = new Map<string, number>();
  /** Counts how often a name came to stand for other services. */
  #namings = 0;

  constructor(view: RegistryView, options: ServiceZoneOptions) {
    this.#view = view;
    this.#options = options;
    this.#authority = authorityOf(labelsOf(options.domain), options.ttlSeconds);
    for (const name of view.names) this.#learn(name);
    view.onChange((names) => {
      for (const name of names) this.#learn(name);
    });
  }

  find(question: Question): ZoneAnswer | undefined {
    const path = below(question.labels, this.#authority.labels);
    if (path === undefined) return undefined;
    const last = path.at(-1);
    if (last === undefined) return this.#answer(this.#ownRecords(question.type));
    if (last === "ns" && path.length === 1)
      return this.#answer(this.#addressRecords(this.#options.ownAddresses, question.type));
    const inner = last === this.#options.datacenter.toLowerCase() ? path.slice(0, -1) : path;
    if (inner.length === 0 || inner.join(".") === "addr") return this.#answer([]);
    if (inner.at(-1) === "addr" && inner.length === 2) {
      const address = hexToAddress(inner[0]!);
      return this.#answer(address === undefined ? undefined : this.#addressRecords([address], question.type));
    }
    if (inner.at(-1) !== "service") return this.#answer(undefined);
    if (!this.#view.isReady) return { kind: "failed", records: [], zone: undefined, version: () => 0 };
    const name = inner.slice(0, -1);
    if (name.length === 0) return this.#whole(question.type === "PTR" ? this.#nameRecords() : []);
    const selection = this.#select(name);
    if (selection === undefined || selection.instances.length === 0) {
      return this.#whole(this.#hasNamesBelow(name) ? [] : undefined);
    }
    const { services, instances } = selection;
    const records = this.#recordsOf(instances, question.type);
    const hosts = isAddressType(question.type) ? hostsOf(instances) : [];
    return { ...this.#answer(records), ...namesAmong(hosts), version: () => this.#versionOf(services) };
  }

  /** Names in DNS under which a service is found. */
  nameOf(service: string): string {
    return `${dnsNameOf(service)}.service.${this.#options.domain}`;
  }

  /** Grows with each change of these services, and when another one may have taken their place. */
  #versionOf(services: readonly string[]): number {
    return services.reduce((sum, service) => sum + this.#view.indexOf(service), this.#namings);
  }

  #answer(records: readonly DnsRecord[] | undefined): ZoneAnswer {
    const kind = records === undefined ? "unknown" : "known";
    return { kind, records: records ?? [], zone: this.#authority, version: () => 0 };
  }

  /** An answer that any new service may change. */
  #whole(records: readonly DnsRecord[] | undefined): ZoneAnswer {
    return { ...this.#answer(records), version: () => this.#view.index };
  }

  #learn(service: string): void {
    const name = dnsNameOf(service);
    const services = this.#services.get(name) ?? new Set();
    if (!isDomainName(name) || this.#view.has(service) === services.has(service)) return;
    this.#namings += 1;
    if (this.#view.has(service)) this.#services.set(name, services.add(service));
    else if (services.delete(service) && services.size === 0) this.#services.delete(name);
    for (let labels = name.split(".").slice(1); labels.length > 0; labels = labels.slice(1)) {
      const ancestor = labels.join(".");
      const count = (this.#descendants.get(ancestor) ?? 0) + (this.#view.has(service) ? 1 : -1);
      if (count === 0) this.#descendants.delete(ancestor);
      else this.#descendants.set(ancestor, count);
    }
  }

  /**
   * "No such name" says that there is nothing below it either (RFC 8020), and resolvers that go down label by label (RFC 9156)
   * may stop there. So a name on the way to an answer exists, without records.
   */
  #hasNamesBelow(name: readonly string[]): boolean {
    if (this.#descendants.has(name.join("."))) return true;
    const [first = "", ...rest] = name;
    if (first.startsWith("_") && (rest.length === 0 || this.#services.has(rest.join(".")))) return true;
    const longer = this.#tagged(name, ({ tags, port }, end) =>
      tags.some((tag) => tag.toLowerCase().endsWith(`.${end}`)) ? port : null,
    );
    return longer !== undefined && longer.instances.length > 0;
  }

  #select(name: readonly string[]): Selection | undefined {
    const [first = "", second = "", ...rest] = name;
    if (first.startsWith("_") && second.startsWith("_")) {
      const word = first.slice(1);
      if (rest.length > 0) return this.#named(rest, (instance) => portOf(instance, word));
      return second === "_tcp" || second === "_udp"
        ? this.#named([word])
        : this.#named([word], (instance) => taggedPortOf(instance, second.slice(1)));
    }
    return this.#named(name) ?? this.#tagged(name, taggedPortOf);
  }

  /** The longest end of `name` that is a service; what stands before it is a tag, which may have dots: `v1.2`. */
  #tagged(name: readonly string[], choose: typeof taggedPortOf): Selection | undefined {
    for (let at = 1; at < name.length; at++) {
      const tag = name.slice(0, at).join(".");
      const selection = this.#named(name.slice(at), (instance) => choose(instance, tag));
      if (selection !== undefined) return selection;
    }
    return undefined;
  }

  /** `choose` returns the port of an instance that is wanted, and `null` for the others. `undefined`: no such service. */
  #named(
    name: readonly string[],
    choose: (instance: Instance) => number | undefined | null = ({ port }) => port,
  ): Selection | undefined {
    const found = this.#services.get(name.join("."));
    if (found === undefined) return undefined;
    const services = [...found];
    const instances = services.flatMap((service) =>
      this.#view.instances(service).flatMap((instance) => {
        const port = choose(instance);
        return port === null ? [] : [{ instance, port }];
      }),
    );
    return { services, instances };
  }

  #recordsOf(instances: readonly Selected[], type: string): readonly DnsRecord[] {
    const { ttlSeconds } = this.#options;
    switch (type) {
      case "SRV":
        return instances.flatMap(({ instance, port }) =>
          port === undefined ? [] : this.#serviceRecord(instance, port),
        );
      case "TXT":
        return instances.map(({ instance }) => ({ type: "TXT", ttlSeconds, data: textOf(instance) }));
      case "A":
      case "AAAA":
      case "ANY":
        return this.#addressRecords(hostsOf(instances), type);
      default:
        return [];
    }
  }

  #serviceRecord({ host, weight: share }: Instance, port: number): DnsRecord {
    const { ttlSeconds, domain } = this.#options;
    const isAddress = isIP(host) !== 0;
    const target = isAddress ? `${addressToHex(host)}.addr.${domain}` : host;
    const weight = Math.min(weightMax, Math.round(share * weightScale));
    const data = { priority: srvPriority, weight, port, target };
    return { type: "SRV", ttlSeconds, data, ...(isAddress ? { addresses: [canonical(host)] } : {}) };
  }

  #addressRecords(addresses: readonly string[], type: string): readonly DnsRecord[] {
    return [...new Set(addresses.map(canonical))].flatMap((address): DnsRecord[] => {
      if (isIP(address) === 0) return [];
      const own = isIPv6(address) ? "AAAA" : "A";
      return type === own || type === "ANY" ? [{ type: own, ttlSeconds: this.#options.ttlSeconds, data: address }] : [];
    });
  }

  #nameRecords(): readonly DnsRecord[] {
    return this.#view.names.map((name) => ({
      type: "PTR",
      ttlSeconds: this.#options.ttlSeconds,
      data: this.nameOf(name),
    }));
  }

  #ownRecords(type: string): readonly DnsRecord[] {
    const { ttlSeconds, domain, ownAddresses } = this.#options;
    if (type === "SOA") return [this.#authority.soa];
    if (type !== "NS") return [];
    return [{ type: "NS", ttlSeconds, data: `ns.${domain}`, addresses: ownAddresses }];
  }
}

/** `shop/billing` is `billing.shop`: names in DNS begin with what is most particular. */
export const dnsNameOf = (service: string): string => service.toLowerCase().split("/").reverse().join(".");

const isAddressType = (type: string): boolean => type === "A" || type === "AAAA" || type === "ANY";

/** Who wants no calls gets none, as long as somebody else does. */
function hostsOf(instances: readonly Selected[]): readonly string[] {
  const willing = instances.filter(({ instance }) => instance.weight > 0);
  return [...new Set((willing.length > 0 ? willing : instances).map(({ instance }) => instance.host))];
}

const hasTag = ({ tags }: Instance, tag: string): boolean => tags.some((other) => other.toLowerCase() === tag);

const taggedPortOf = (instance: Instance, tag: string): number | undefined | null =>
  hasTag(instance, tag) ? instance.port : null;

function portOf(instance: Instance, name: string): number | undefined | null {
  for (const [other, port] of instance.ports) if (other.toLowerCase() === name) return port;
  return taggedPortOf(instance, name);
}

/** What is known of an instance, as `name=value`, as far as there is room for it. */
function textOf({ id, zone, metadata }: Instance): string[] {
  const told = Object.entries(fieldsOf(metadata)).filter(([, value]) =>
    ["string", "number", "boolean"].includes(typeof value),
  );
  const texts = [`id=${id}`, ...told.map(([name, value]) => `${name}=${value}`)];
  if (zone !== undefined && !("zone" in fieldsOf(metadata))) texts.push(`zone=${zone}`);
  let room = textsBytesMax;
  return texts.filter((text) => {
    const bytes = Buffer.byteLength(text);
    const fits = bytes <= textBytesMax && bytes < room;
    if (fits) room -= 1 + bytes;
    return fits;
  });
}
