// Serves the registry as a DNS zone. With the domain `quorate`:
//   web.service.quorate              all instances of `web`; `shop/billing` is `billing.shop.service.quorate`
//   v2.web.service.quorate           instances with the tag `v2`
//   _grpc._tcp.web.service.quorate   SRV records for the named port `grpc`, or for instances with that tag
//   _web._tcp.service.quorate        the RFC 2782 form, as in Consul; `_web._v2…` selects a tag
//   service.quorate                  PTR records for all services
//   0a000007.addr.quorate            10.0.0.7, because an SRV target must be a name
// The datacenter name may appear between `service` and the domain.
import { isIP, isIPv6 } from "node:net";
import { fieldsOf } from "../../../lib/text/json-fields.ts";
import { dnsNameOf, type Instance, withCurrentWeight } from "../instance.ts";
import { integerWeights } from "../integer-weights.ts";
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
  type ZoneResult,
} from "./records.ts";

export interface ServiceZoneOptions {
  readonly domain: string;
  readonly datacenter: string;
  readonly ttlSeconds: number;
  /** Addresses of this server, for the zone's NS record. */
  readonly ownAddresses: readonly string[];
}

/** The instances that match a query, each with the selected port. */
interface Selection {
  readonly services: readonly string[];
  readonly instances: readonly Selected[];
}

interface Selected {
  readonly instance: Instance;
  readonly port: number | undefined;
}

const srvPriority = 1;
/** HAProxy divides SRV weights by 256 and rounds up, so smaller differences would be lost. */
const srvWeightUnit = 256;
const maxTextBytes = 255;
/** Limit on the TXT data of one instance, so that other instances fit in the response. */
const maxTextsBytes = 4_096;

export class ServiceZone implements Zone {
  readonly #view: RegistryView;
  readonly #options: ServiceZoneOptions;
  readonly #authority: Authority;
  /** Services by DNS name. Names that differ only in case share an entry. */
  readonly #services = new Map<string, Set<string>>();
  /** Number of services under each DNS name; for example, `billing.shop` is under `shop`. */
  readonly #descendants = new Map<string, number>();
  /** The index of the view when the mapping from DNS names to services last changed. */
  #mappingIndex = 0;

  constructor(view: RegistryView, options: ServiceZoneOptions) {
    this.#view = view;
    this.#options = options;
    this.#authority = authorityOf(labelsOf(options.domain), options.ttlSeconds);
    for (const name of view.names) this.#learn(name);
    view.onChange((names) => {
      for (const name of names) this.#learn(name);
    });
  }

  find(question: Question): ZoneResult | undefined {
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
    if (!this.#view.hasList) return { kind: "failed", records: [], zone: undefined, version: () => 0 };
    const name = inner.slice(0, -1);
    if (name.length === 0) return this.#registryWideResult(question.type === "PTR" ? this.#nameRecords() : []);
    const selection = this.#select(name);
    if (selection === undefined || selection.instances.length === 0) {
      return this.#registryWideResult(this.#hasNamesBelow(name) ? [] : undefined);
    }
    const { services, instances } = selection;
    const records = this.#recordsOf(instances, question.type);
    const hosts = isAddressType(question.type) ? hostsOf(instances) : [];
    return { ...this.#answer(records), ...namesAmong(hosts), version: () => this.#versionOf(services) };
  }

  /** Returns the fully qualified DNS name of a service. */
  nameOf(service: string): string {
    return `${dnsNameOf(service)}.service.${this.#options.domain}`;
  }

  /** Increases when one of the services changes, or when the name mapping changes. */
  #versionOf(services: readonly string[]): number {
    return services.reduce((max, service) => Math.max(max, this.#view.indexOf(service)), this.#mappingIndex);
  }

  #answer(records: readonly DnsRecord[] | undefined): ZoneResult {
    const kind = records === undefined ? "unknown" : "known";
    return { kind, records: records ?? [], zone: this.#authority, version: () => 0 };
  }

  /** Creates a result that any registry change invalidates. */
  #registryWideResult(records: readonly DnsRecord[] | undefined): ZoneResult {
    return { ...this.#answer(records), version: () => this.#view.index };
  }

  #learn(service: string): void {
    const name = dnsNameOf(service);
    const services = this.#services.get(name) ?? new Set();
    if (!isDomainName(name) || this.#view.has(service) === services.has(service)) return;
    this.#mappingIndex = this.#view.index;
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
   * Whether the name is an empty non-terminal. It must not get NXDOMAIN, which denies the whole subtree (RFC 8020) and
   * stops resolvers that use QNAME minimization (RFC 9156).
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

  /** Splits `name` into a tag and the longest suffix that is a service. A tag may contain dots, such as `v1.2`. */
  #tagged(name: readonly string[], choose: typeof taggedPortOf): Selection | undefined {
    for (let at = 1; at < name.length; at++) {
      const tag = name.slice(0, at).join(".");
      const selection = this.#named(name.slice(at), (instance) => choose(instance, tag));
      if (selection !== undefined) return selection;
    }
    return undefined;
  }

  /**
   * Selects instances of a service. `choose` returns an instance's port, or `null` to exclude it. Returns `undefined`
   * for an unknown service.
   */
  #named(
    name: readonly string[],
    choose: (instance: Instance) => number | undefined | null = ({ port }) => port,
  ): Selection | undefined {
    const found = this.#services.get(name.join("."));
    if (found === undefined) return undefined;
    // `User/admin` and `admin.user` have the same DNS name as `user/admin`. Prefer the exact service, or a user who may
    // write only those prefixes could add instances to it.
    const exact = name.toReversed().join("/");
    const services = found.has(exact) ? [exact] : [...found];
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
      case "SRV": {
        const weighted = instances.map(({ instance, port }) => ({ instance: withCurrentWeight(instance), port }));
        const weightOf = integerWeights(
          weighted.map(({ instance }) => instance),
          srvWeightUnit,
        );
        // A truncated response keeps the first records, so the heaviest instances come first.
        return weighted
          .toSorted((a, b) => b.instance.weight - a.instance.weight)
          .flatMap(({ instance, port }) =>
            port === undefined ? [] : this.#serviceRecord(instance.host, port, weightOf(instance)),
          );
      }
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

  #serviceRecord(host: string, port: number, weight: number): DnsRecord {
    const { ttlSeconds, domain } = this.#options;
    const isAddress = isIP(host) !== 0;
    const target = isAddress ? `${addressToHex(host)}.addr.${domain}` : host.replace(/\.$/, "");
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

const isAddressType = (type: string): boolean => type === "A" || type === "AAAA" || type === "ANY";

/** Excludes instances with weight 0, unless all have weight 0. */
function hostsOf(instances: readonly Selected[]): readonly string[] {
  const weighted = instances.filter(({ instance }) => instance.weight > 0);
  return [...new Set((weighted.length > 0 ? weighted : instances).flatMap(({ instance }) => addressesOf(instance)))];
}

/** As in Consul, the tagged addresses `lan_ipv4` and `lan_ipv6` take precedence, so an instance can have both families. */
function addressesOf({ host, consul }: Instance): readonly string[] {
  if (consul === undefined) return [host];
  const tagged = [4, 6].flatMap((version) =>
    [consul.taggedAddresses[`lan_ipv${version}`]?.Address ?? host].filter((address) => isIP(address) === version),
  );
  return tagged.length > 0 ? tagged : [host];
}

const hasTag = ({ tags }: Instance, tag: string): boolean => tags.some((other) => other.toLowerCase() === tag);

const taggedPortOf = (instance: Instance, tag: string): number | undefined | null =>
  hasTag(instance, tag) ? instance.port : null;

function portOf(instance: Instance, name: string): number | undefined | null {
  for (const [other, port] of instance.ports) if (other.toLowerCase() === name) return port;
  return taggedPortOf(instance, name);
}

/** Returns an instance's attributes as `name=value` TXT strings, omitting those that exceed the size limits. */
function textOf({ id, zone, metadata }: Instance): string[] {
  const published = Object.entries(fieldsOf(metadata)).filter(([, value]) =>
    ["string", "number", "boolean"].includes(typeof value),
  );
  const texts = [`id=${id}`, ...published.map(([name, value]) => `${name}=${value}`)];
  if (zone !== undefined && !("zone" in fieldsOf(metadata))) texts.push(`zone=${zone}`);
  let capacity = maxTextsBytes;
  return texts.filter((text) => {
    const bytes = Buffer.byteLength(text);
    const fits = bytes <= maxTextBytes && bytes < capacity;
    if (fits) capacity -= 1 + bytes;
    return fits;
  });
}
