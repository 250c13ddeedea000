// Wires one registry view to the DNS, HTTP and xDS servers, and runs the health checker.
import { isIP } from "node:net";
import type { Client } from "../../../sdk/index.ts";
import type { Clock } from "../../lib/clock.ts";
import type { Logger } from "../../lib/logger.ts";
import { CheckerRunner, type CheckerSettings } from "./checker-runner.ts";
import { DnsServer } from "./dns/dns-server.ts";
import type { Zone } from "./dns/records.ts";
import { Responder } from "./dns/responder.ts";
import { ReverseZone } from "./dns/reverse-zone.ts";
import { ServiceZone } from "./dns/service-zone.ts";
import { SkyDnsZone } from "./dns/skydns-zone.ts";
import { Upstream, type UpstreamServer } from "./dns/upstream.ts";
import { DiscoveryHttp, type HttpOptions } from "./http/discovery-http.ts";
import type { MetricsPage } from "./http/status-endpoints.ts";
import { OtherServers } from "./other-servers.ts";
import { RegistryView } from "./registry-view.ts";
import type { SelfPreservationOptions } from "./self-preservation.ts";
import type { XdsOptions } from "./xds/xds-server.ts";

export interface DiscoveryOptions {
  /** The client that reads the registry. It need not be connected yet. */
  readonly client: Client;
  /** Only services with this name prefix are served. */
  readonly prefix: string;
  readonly losses: SelfPreservationOptions;
  /** The age at which the list counts as stale. Default: 5,000. */
  readonly staleAfterMs?: number | undefined;
  /** The HTTP APIs of the registry servers, to which this one turns clients away while it is stale. Default: none. */
  readonly serverUrls?: readonly URL[] | undefined;
  /** The datacenter name reported to Consul clients. */
  readonly datacenter: string;
  readonly dns?: DnsOptions | undefined;
  readonly http?: HttpOptions | undefined;
  readonly xds?: XdsOptions | undefined;
  /** Default: this server runs no health checks. */
  readonly checker?: CheckerSettings | undefined;
  /** Collects query metrics and serves them at `/metrics`. */
  readonly metrics: MetricsPage;
  readonly clock: Clock;
  readonly logger: Logger;
}

export interface DnsOptions {
  /** Port 0 selects a free port. */
  readonly address: { readonly host: string; readonly port: number };
  /** The DNS suffix of service names. */
  readonly domain: string;
  /** TTL of the DNS records. */
  readonly ttlSeconds: number;
  /** Maximum size of a UDP response. Default: 1,232. */
  readonly maxUdpPayloadBytes?: number | undefined;
  /** The key prefix of CoreDNS/SkyDNS records, and the domains for which they are authoritative. */
  readonly skydns?: { readonly prefix: string; readonly domains: readonly string[] } | undefined;
  /** Recursive resolvers for all other names. */
  readonly upstream: readonly UpstreamServer[];
}

/** A started component that supports graceful shutdown. */
interface Part {
  close(timeoutMs: number): Promise<void> | void;
}

export class DiscoveryServer {
  readonly view: RegistryView;
  /** `undefined` if DNS is disabled. */
  readonly dnsPort: number | undefined;
  /** `undefined` if the HTTP API is disabled. */
  readonly httpPort: number | undefined;
  /** `undefined` if xDS is disabled. */
  readonly xdsPort: number | undefined;
  readonly #parts: readonly Part[];

  private constructor(
    view: RegistryView,
    parts: readonly Part[],
    dnsPort?: number,
    httpPort?: number,
    xdsPort?: number,
  ) {
    this.view = view;
    this.dnsPort = dnsPort;
    this.httpPort = httpPort;
    this.xdsPort = xdsPort;
    this.#parts = parts;
  }

  /** Starts listening immediately. Queries fail with a retryable error until the registry has been loaded. */
  static async start(options: DiscoveryOptions): Promise<DiscoveryServer> {
    const { client, prefix, datacenter, checker, metrics, clock, logger } = options;
    const view = new RegistryView(client, options);
    const others = new OtherServers({ urls: options.serverUrls ?? [], view, clock, logger });
    const isSuperseded = (): boolean => others.isSuperseded;
    const parts: Part[] = [view, others];
    try {
      if (checker !== undefined) parts.push(new CheckerRunner(client, { settings: checker, prefix, clock, logger }));
      const dns = options.dns && (await startDns(view, isSuperseded, options, options.dns, parts));
      const xds = options.xds === undefined ? undefined : await startXds(view, options, options.xds, parts);
      if (options.http === undefined) return new DiscoveryServer(view, parts, dns, undefined, xds);
      const shared = { view, isSuperseded, datacenter, metrics, clock, logger };
      const http = await DiscoveryHttp.start({ ...options.http, ...shared });
      parts.push(http);
      return new DiscoveryServer(view, parts, dns, http.port, xds);
    } catch (error) {
      await closeAll(parts, 0);
      throw error;
    }
  }

  async close(timeoutMs: number): Promise<void> {
    await closeAll(this.#parts, timeoutMs);
  }
}

/** Closes the components in reverse start order. */
async function closeAll(parts: readonly Part[], timeoutMs: number): Promise<void> {
  for (const part of parts.toReversed()) await part.close(timeoutMs);
}

/** Starts the DNS components, appends them to `parts`, and returns the port. */
async function startDns(
  view: RegistryView,
  isSuperseded: () => boolean,
  { client, datacenter, metrics, clock, logger }: DiscoveryOptions,
  { address, domain, ttlSeconds, maxUdpPayloadBytes, skydns, upstream: servers }: DnsOptions,
  parts: Part[],
): Promise<number> {
  const services = new ServiceZone(view, { domain, datacenter, ttlSeconds, ownAddresses: reachable(address.host) });
  const reverse = new ReverseZone(view, { ttlSeconds, nameOf: (service) => services.nameOf(service) });
  const zones: Zone[] = [services, reverse];
  if (skydns !== undefined) {
    const records = new SkyDnsZone(client, { ...skydns, hasUpstream: servers.length > 0, ttlSeconds, clock, logger });
    parts.push(records);
    zones.push(records);
  }
  const upstream = servers.length === 0 ? undefined : new Upstream(servers, clock);
  if (upstream !== undefined) parts.push(upstream);
  const responder = new Responder({
    zones,
    upstream,
    ttlSeconds,
    maxUdpPayloadBytes,
    isSuperseded,
    logger: logger.child("discovery/responder"),
  });
  const server = await DnsServer.start({ ...address, responder, metrics, logger });
  parts.push(server);
  return server.port;
}

/** Starts the xDS server, appends it to `parts`, and returns the port. */
async function startXds(
  view: RegistryView,
  { metrics, clock, logger }: DiscoveryOptions,
  options: XdsOptions,
  parts: Part[],
): Promise<number> {
  // Imported lazily, because it loads Envoy's protocol definitions.
  const { XdsServer } = await import("./xds/xds-server.ts");
  const server = await XdsServer.start({ ...options, view, metrics, clock, logger });
  parts.push(server);
  return server.port;
}

/** Returns the addresses to publish for this name server: the listen address, unless it is a wildcard or a hostname. */
const reachable = (host: string): readonly string[] => (isIP(host) === 0 || /^[0.:]+$/.test(host) ? [] : [host]);
