// One live view of the registry and all the ways to ask it.
import { isIP } from "node:net";
import type { Client } from "../../sdk/index.ts";
import type { Clock } from "../lib/clock.ts";
import type { Logger } from "../lib/logger.ts";
import { DnsServer } from "./dns/dns-server.ts";
import type { Zone } from "./dns/records.ts";
import { Responder } from "./dns/responder.ts";
import { ReverseZone } from "./dns/reverse-zone.ts";
import { ServiceZone } from "./dns/service-zone.ts";
import { SkyDnsZone } from "./dns/skydns-zone.ts";
import { Upstream, type UpstreamServer } from "./dns/upstream.ts";
import { DiscoveryHttp } from "./http/discovery-http.ts";
import type { MetricsPage } from "./http/pages.ts";
import { RegistryView } from "./registry-view.ts";
import type { LossRules } from "./self-preservation.ts";

export interface Address {
  readonly host: string;
  /** 0 for a free one. */
  readonly port: number;
}

export interface DiscoveryOptions {
  /** Reads the registry. It need not wait for the cluster. */
  readonly client: Client;
  /** Only services whose names begin with this. */
  readonly prefix: string;
  readonly losses: LossRules;
  /** Consul's clients name one; everything here is in it. */
  readonly datacenter: string;
  readonly dns?: DnsOptions | undefined;
  readonly http?: HttpOptions | undefined;
  /** Counts what is asked, and shows it at `/metrics`. */
  readonly metrics: MetricsPage;
  readonly clock: Clock;
  readonly logger: Logger;
}

export interface DnsOptions {
  readonly address: Address;
  /** What services' names end in. */
  readonly domain: string;
  /** How long resolvers may remember an answer. */
  readonly ttlSeconds: number;
  /** Where others have written records, as CoreDNS reads them, and the domains that have no other ones. */
  readonly skydns?: { readonly prefix: string; readonly domains: readonly string[] } | undefined;
  /** Whom to ask for other names. */
  readonly upstream: readonly UpstreamServer[];
}

export interface HttpOptions {
  readonly address: Address;
  /** Certificate and key, PEM; without them it speaks plain HTTP. */
  readonly tls?: { readonly cert: Buffer; readonly key: Buffer } | undefined;
}

/** Something that was started, and has so long to end. */
interface Part {
  close(timeoutMs: number): Promise<void> | void;
}

export class DiscoveryServer {
  readonly view: RegistryView;
  /** Where DNS is answered; `undefined` where it is not. */
  readonly dnsPort: number | undefined;
  /** Where Consul's clients and Prometheus are answered; `undefined` where they are not. */
  readonly httpPort: number | undefined;
  readonly #parts: readonly Part[];

  private constructor(
    view: RegistryView,
    ports: { readonly dns: number | undefined; readonly http: number | undefined },
    parts: readonly Part[],
  ) {
    this.view = view;
    this.dnsPort = ports.dns;
    this.httpPort = ports.http;
    this.#parts = parts;
  }

  /** Listens at once; until the registry is known, whoever asks is told to ask again. */
  static async start(options: DiscoveryOptions): Promise<DiscoveryServer> {
    const view = new RegistryView(options.client, options);
    const parts: Part[] = [view];
    try {
      const dns = options.dns === undefined ? undefined : await startDns(view, options, options.dns, parts);
      if (options.http === undefined) return new DiscoveryServer(view, { dns, http: undefined }, parts);
      const http = await DiscoveryHttp.start({ ...options, ...options.http, view });
      parts.push(http);
      return new DiscoveryServer(view, { dns, http: http.port }, parts);
    } catch (error) {
      await closeAll(parts, 0);
      throw error;
    }
  }

  async close(timeoutMs: number): Promise<void> {
    await closeAll(this.#parts, timeoutMs);
  }
}

/** What was started last ends first. */
async function closeAll(parts: readonly Part[], timeoutMs: number): Promise<void> {
  for (const part of parts.toReversed()) await part.close(timeoutMs);
}

/** Adds what it starts to `parts`, and returns the port. */
async function startDns(
  view: RegistryView,
  { client, datacenter, metrics, clock, logger }: DiscoveryOptions,
  { address, domain, ttlSeconds, skydns, upstream: servers }: DnsOptions,
  parts: Part[],
): Promise<number> {
  const services = new ServiceZone(view, { domain, datacenter, ttlSeconds, ownAddresses: reachable(address.host) });
  const reverse = new ReverseZone(view, { ttlSeconds, nameOf: (service) => services.nameOf(service) });
  const zones: Zone[] = [services, reverse];
  if (skydns !== undefined) {
    const records = new SkyDnsZone(client, { ...skydns, ttlSeconds, clock, logger });
    parts.push(records);
    zones.push(records);
  }
  const upstream = servers.length === 0 ? undefined : new Upstream(servers, clock);
  if (upstream !== undefined) parts.push(upstream);
  const responder = new Responder({ zones, upstream, ttlSeconds });
  const server = await DnsServer.start({ ...address, responder, metrics, logger });
  parts.push(server);
  return server.port;
}

/** Where others may ask a server that listens on a host, as far as that is one address. */
const reachable = (host: string): readonly string[] => (isIP(host) === 0 || /^[0.:]+$/.test(host) ? [] : [host]);
