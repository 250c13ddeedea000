// Wires one registry view to the DNS, HTTP and xDS servers, and runs the health checker.
import { isIP } from "node:net";
import type { StructuredLogger } from "../../lib/log/logger.ts";
import { isWildcard } from "../../lib/net/own-address.ts";
import type { Clock } from "../../lib/time/clock.ts";
import type { Client } from "../../sdk/index.ts";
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
  readonly logger: StructuredLogger;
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
  dnsPort: number | undefined;
  /** `undefined` if the HTTP API is disabled. */
  httpPort: number | undefined;
  /** `undefined` if xDS is disabled. */
  xdsPort: number | undefined;
  readonly #options: DiscoveryOptions;
  readonly #others: OtherServers;
  /** In start order. */
  readonly #parts: Part[];

  private constructor(options: DiscoveryOptions) {
    const { client, serverUrls = [], clock, logger } = options;
    this.#options = options;
    this.view = new RegistryView(client, options);
    this.#others = new OtherServers({ urls: serverUrls, view: this.view, clock, logger });
    this.#parts = [this.view, this.#others];
  }

  /** Starts listening immediately. Queries fail with a retryable error until the registry has been loaded. */
  static async start(options: DiscoveryOptions): Promise<DiscoveryServer> {
    const { client, prefix, datacenter, checker, dns, xds, http, metrics, clock, logger } = options;
    const server = new DiscoveryServer(options);
    const isSuperseded = (): boolean => server.#others.isSuperseded;
    const isLastResort = (): boolean => server.#others.isLastResort;
    const shared = { view: server.view, isSuperseded, isLastResort, datacenter, metrics, clock, logger };
    try {
      if (checker !== undefined) server.#own(new CheckerRunner(client, { settings: checker, prefix, clock, logger }));
      if (dns !== undefined) server.dnsPort = server.#own(await server.#startDns(dns, isSuperseded)).port;
      if (xds !== undefined) {
        // Imported lazily, because it loads Envoy's protocol definitions.
        const { XdsServer } = await import("./xds/xds-server.ts");
        server.xdsPort = server.#own(await XdsServer.start({ ...xds, ...shared })).port;
      }
      if (http !== undefined) server.httpPort = server.#own(await DiscoveryHttp.start({ ...http, ...shared })).port;
      return server;
    } catch (error) {
      await server.close(0);
      throw error;
    }
  }

  /** Closes the components in reverse start order. */
  async close(timeoutMs: number): Promise<void> {
    for (const part of this.#parts.toReversed()) await part.close(timeoutMs);
  }

  /** Has {@link close} close `part`, and returns it. */
  #own<P extends Part>(part: P): P {
    this.#parts.push(part);
    return part;
  }

  #startDns(dns: DnsOptions, isSuperseded: () => boolean): Promise<DnsServer> {
    const { view } = this;
    const { client, datacenter, metrics, clock, logger } = this.#options;
    const { address, domain, ttlSeconds, maxUdpPayloadBytes, skydns, upstream: servers } = dns;
    const services = new ServiceZone(view, { domain, datacenter, ttlSeconds, ownAddresses: reachable(address.host) });
    const reverse = new ReverseZone(view, { ttlSeconds, nameOf: (service) => services.nameOf(service) });
    const zones: Zone[] = [services, reverse];
    if (skydns !== undefined) {
      const records = new SkyDnsZone(client, { ...skydns, hasUpstream: servers.length > 0, ttlSeconds, clock, logger });
      zones.push(this.#own(records));
    }
    const upstream = servers.length === 0 ? undefined : this.#own(new Upstream(servers, clock));
    const responder = new Responder({
      zones,
      upstream,
      ttlSeconds,
      maxUdpPayloadBytes,
      isSuperseded,
      logger: logger.child("discovery/responder"),
    });
    return DnsServer.start({ ...address, responder, metrics, clock, logger });
  }
}

/** Returns the addresses to publish for this name server: the listen address, unless it is a wildcard or a hostname. */
const reachable = (host: string): readonly string[] => (isIP(host) === 0 || isWildcard(host) ? [] : [host]);
