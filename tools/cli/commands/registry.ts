// `registry serve`: serves the service registry over DNS, HTTP and xDS (tools/discovery).

import { isIP } from "node:net";
import { joinHostPort } from "../../../lib/net/host-port.ts";
import { isWildcard } from "../../../lib/net/own-address.ts";
import { systemClock } from "../../../lib/time/system-clock.ts";
import { discoveryDescriptions } from "../../../server/lib/metrics/metric-descriptions.ts";
import type { CheckerSettings } from "../../discovery/checker-runner.ts";
import type { DnsOptions } from "../../discovery/discovery-server.ts";
import { canonicalDomain, defaultSkyDnsPrefix, isDomainName, isUdpPayloadSize } from "../../discovery/dns/records.ts";
import type { RegistrationOptions } from "../../discovery/http/consul/agent.ts";
import type { CallerOptions } from "../../discovery/http/consul/callers.ts";
import type { HttpOptions } from "../../discovery/http/discovery-http.ts";
import type { XdsOptions } from "../../discovery/xds/xds-server.ts";
import { allowedHostsFlag, corsFlag, readAllowedSites } from "../client/allowed-sites.ts";
import type { Command } from "../client/command.ts";
import { badArguments } from "../client/command-error.ts";
import { connectTo, findEndpoints, readClientOptions } from "../client/connect.ts";
import type { CommandContext } from "../client/context.ts";
import type { FlagValues } from "../client/flag-values.ts";
import { parseAddressFlag } from "../client/host-port.ts";
import { runService } from "../client/service.ts";
import { readListenerTls } from "../credentials/listener-tls.ts";
import { flag } from "../flag.ts";
import { expectedServerUrls, isServerUrl } from "../server-urls.ts";
import { registryFlags } from "../sidecar-flags.ts";
import { bootstrapCommand } from "./registry-xds-bootstrap.ts";

const dnsPort = 53;
/** Resolvers treat larger TTLs as 0 (RFC 2181, section 8). */
const maxTtlSeconds = 2 ** 31 - 1;

/** Each of `names` takes effect only with at least one flag of `anyOf`. */
const requirements = [
  {
    names: ["domain", "dns-ttl", "max-udp-payload-bytes", "upstream", "skydns-prefix", "skydns-domain"],
    anyOf: ["dns-addr"],
  },
  { names: ["skydns-domain"], anyOf: ["skydns-prefix"] },
  {
    names: ["allowed-hosts", "cors", "consul-register", "consul-advertise-addr", "consul-kv-prefix"],
    anyOf: ["http-addr"],
  },
  { names: ["cert-file", "key-file"], anyOf: ["http-addr", "xds-addr"] },
  { names: ["datacenter", "server-urls"], anyOf: ["dns-addr", "http-addr"] },
  { names: ["self-preservation-period", "self-preservation-threshold"], anyOf: ["dns-addr", "http-addr", "xds-addr"] },
  { names: ["check-max-concurrency", "check-min-interval"], anyOf: ["check-allow"] },
  { names: ["consul-id-scope", "consul-max-registrations", "consul-deregister-after"], anyOf: ["consul-register"] },
];

export const commands: readonly Command[] = [
  {
    name: "registry serve",
    summary: "Serves the service registry over DNS, the Consul API, Prometheus service discovery and xDS",
    details:
      "Serves only the protocols that are given an address. With --check-allow it also runs the health checks of " +
      "persistent instances. Each --registry-NAME flag of a member " +
      "is the flag --NAME of this command. Also works with etcd.\n\n" +
      "Example: quorate registry serve --dns-addr 127.0.0.1:8600 --http-addr 127.0.0.1:8500",
    flags: [
      registryFlags.dnsAddr,
      registryFlags.httpAddr,
      registryFlags.xdsAddr,
      registryFlags.serverUrls,
      allowedHostsFlag,
      corsFlag,
      registryFlags.certFile,
      registryFlags.keyFile,
      registryFlags.domain,
      flag.duration("dns-ttl", "TTL of DNS records", "5s"),
      registryFlags.maxUdpPayloadBytes,
      flag.list("upstream", "Comma-separated DNS servers to forward other queries to"),
      flag.string("skydns-prefix", "Key prefix of SkyDNS (CoreDNS) records; empty to disable", defaultSkyDnsPrefix),
      flag.list("skydns-domain", "Comma-separated domains that are served only from SkyDNS records"),
      flag.string("prefix", "Serve only the services whose names start with this prefix, such as shop/"),
      flag.string("datacenter", "Datacenter name reported to Consul clients", "dc1"),
      flag.duration(
        "self-preservation-period",
        "How long to keep serving instances that expire after an outage of the cluster; 0s to disable",
        "1m",
      ),
      flag.string(
        "self-preservation-threshold",
        "Fraction of lost instances, per service or overall, that triggers self-preservation after an outage",
        "0.5",
      ),
      registryFlags.checkAllow,
      flag.integer("check-max-concurrency", "Maximum number of concurrent probes", "64"),
      flag.duration("check-min-interval", "Minimum interval between the probes of one check", "1s"),
      registryFlags.consulRegister,
      registryFlags.consulAdvertiseAddr,
      flag.string(
        "consul-id-scope",
        "Where Consul service IDs are unique: address (of the caller), or global for callers behind a proxy (experimental)",
        "address",
      ),
      flag.integer(
        "consul-max-registrations",
        "Maximum number of instances registered by Consul clients (experimental)",
        "10000",
      ),
      flag.duration(
        "consul-deregister-after",
        "Default time after which a critical Consul registration is removed; 0s to disable (experimental)",
        "72h",
      ),
      registryFlags.consulKvPrefix,
    ],
    run,
  },
  bootstrapCommand,
];

async function run(context: CommandContext): Promise<void> {
  context.expectAtMost(0, "registry serve takes no arguments");
  const { flags } = context;
  const dns = readDns(flags);
  const http = readHttp(context);
  const xds = readXds(context, http);
  const checker = await readChecker(flags);
  if (dns === undefined && http === undefined && xds === undefined && checker === undefined) {
    throw badArguments(
      "registry serve requires --dns-addr, --http-addr, --xds-addr or --check-allow, such as --dns-addr 127.0.0.1:8600",
    );
  }
  checkRequirements(flags);
  const registration = readRegistration(flags);
  const kvPrefixes = flags.list("consul-kv-prefix").map((prefix) => (prefix === "*" ? "" : prefix));
  const advertised = readAdvertisedAddress(flags);
  const serverUrls = flags.list("server-urls").map(parseServerUrl);
  const threshold = flags.string("self-preservation-threshold");
  const share = Number(threshold);
  if (threshold.trim() === "" || !(share >= 0 && share <= 1)) {
    throw badArguments(`invalid --self-preservation-threshold: expected a number from 0 to 1, got ${threshold}`);
  }
  const endpoints = await findEndpoints(flags);
  const options = await readClientOptions(context);
  // The clients of Consul callers share the connection settings, but never this process's identity.
  const { credentials: _credentials, token: _token, ...shared } = options;
  const { DiscoveryServer } = await import("../../discovery/discovery-server.ts");
  const { createLocalHost } = await import("../../discovery/local-host.ts");
  const { PrometheusMetrics } = await import("../../../server/lib/metrics/prometheus-metrics.ts");
  await runService(context, async (logger) => {
    // The server may start before the cluster, and keeps working if the cluster is restored or replaced.
    const connect = (identity: CallerOptions) =>
      connectTo(endpoints, flags, { ...shared, ...identity, lazy: true, storeReplacedPolicy: "follow" });
    const client = await connect(options);
    const hasCertificate = (flags.context?.tls?.cert ?? flags.context?.tls?.certFile ?? flags.string("cert")) !== "";
    const consul = { connect, hasCertificate, registration, kvPrefixes };
    const memberUrls = async (): Promise<readonly string[]> =>
      (await client.cluster.list({ timeout: "3s" })).members.flatMap((one) => [...one.peerUrls, ...one.clientUrls]);
    const localHost = createLocalHost({
      address: advertised,
      listenHost: http?.address.host ?? "",
      dnsHost: dns?.address.host,
      endpoints,
      memberUrls,
      clock: systemClock,
    });
    const server = await DiscoveryServer.start({
      client,
      prefix: flags.string("prefix"),
      losses: { share, keepMs: flags.durationMs("self-preservation-period") },
      datacenter: flags.string("datacenter"),
      serverUrls,
      dns,
      http: http && { ...http, consul, localHost },
      xds,
      checker: checker && { ...checker, hostAddress: advertised },
      metrics: new PrometheusMetrics({ described: discoveryDescriptions }),
      clock: systemClock,
      logger,
    });
    if (dns !== undefined)
      await context.out.write(`DNS server listening on ${joinHostPort(dns.address.host, server.dnsPort!)}\n`);
    if (http !== undefined) {
      const scheme = http.tls === undefined ? "http" : "https";
      const url = `${scheme}://${joinHostPort(http.address.host, server.httpPort!)}`;
      await context.out.write(`Consul and Prometheus HTTP API listening on ${url}\n`);
    }
    if (xds !== undefined) {
      const suffix = xds.tls === undefined ? "" : " with TLS";
      await context.out.write(`xDS server listening on ${joinHostPort(xds.address.host, server.xdsPort!)}${suffix}\n`);
    }
    await context.out.flush();
    return {
      async close(timeoutMs) {
        await server.close(timeoutMs);
        await client.close();
      },
    };
  });
}

/** Rejects a flag that would have no effect. */
function checkRequirements(flags: FlagValues): void {
  const isOn = (name: string): boolean =>
    name === "consul-register" ? flags.boolean(name) : flags.string(name) !== "";
  for (const { names, anyOf } of requirements) {
    const given = names.find((name) => flags.isGiven(name) && isOn(name));
    if (given !== undefined && !anyOf.some(isOn)) throw badArguments(`--${given} requires --${anyOf.join(" or --")}`);
  }
}

async function readChecker(flags: FlagValues): Promise<CheckerSettings | undefined> {
  if (flags.list("check-allow").length === 0) return undefined;
  const allow = flags.list("check-allow").filter((rule) => rule !== "none");
  const { checkAllowRules } = await import("../../discovery/allow-rules.ts");
  try {
    checkAllowRules(allow);
  } catch (error) {
    throw badArguments(`invalid --check-allow: ${(error as Error).message}`);
  }
  const minIntervalMs = flags.durationMs("check-min-interval");
  if (minIntervalMs <= 0) throw badArguments("invalid --check-min-interval: expected a positive duration");
  return { allow, maxConcurrency: readCount(flags, "check-max-concurrency"), minIntervalMs };
}

function readRegistration(flags: FlagValues): RegistrationOptions | undefined {
  if (!flags.boolean("consul-register")) return undefined;
  // Without a checker, an instance with Spring's default HTTP check would never become healthy.
  if (flags.list("check-allow").length === 0) {
    throw badArguments(
      "--consul-register requires --check-allow: list what health checks may probe, such as 10.0.0.0/8:8080, " +
        "or set it to none if all clients send heartbeats",
    );
  }
  const idScope = flags.string("consul-id-scope");
  if (idScope !== "address" && idScope !== "global") {
    throw badArguments(`invalid --consul-id-scope: expected address or global, got "${idScope}"`);
  }
  const maxRegistrations = readCount(flags, "consul-max-registrations");
  return { idScope, maxRegistrations, deregisterAfterMs: flags.durationMs("consul-deregister-after") };
}

function readAdvertisedAddress(flags: FlagValues): string | undefined {
  const address = flags.string("consul-advertise-addr");
  if (address === "") return undefined;
  if (isIP(address) !== 0 && !isWildcard(address)) return address;
  throw badArguments(`invalid --consul-advertise-addr: expected an IP address of this host, got "${address}"`);
}

function parseServerUrl(text: string): URL {
  if (isServerUrl(text)) return new URL(text);
  throw badArguments(
    `invalid --server-urls: expected ${expectedServerUrls}, such as http://10.0.0.1:8500, got "${text}"`,
  );
}

function readCount(flags: FlagValues, name: string): number {
  const count = Number(flags.integer(name));
  if (count < 1) throw badArguments(`invalid --${name}: expected at least 1, got ${count}`);
  return count;
}

function readHttp(context: CommandContext): HttpOptions | undefined {
  const { flags } = context;
  if (flags.string("http-addr") === "") return undefined;
  return {
    address: parseAddressFlag(flags.string("http-addr"), "--http-addr"),
    tls: readListenerTls(context),
    allowedSites: readAllowedSites(flags, "http-addr"),
  };
}

function readXds(context: CommandContext, http: HttpOptions | undefined): XdsOptions | undefined {
  const address = context.flags.string("xds-addr");
  if (address === "") return undefined;
  // The certificate may come from a pipe, which can be read only once.
  return { address: parseAddressFlag(address, "--xds-addr"), tls: http?.tls ?? readListenerTls(context) };
}

function readDns(flags: FlagValues): DnsOptions | undefined {
  if (flags.string("dns-addr") === "") return undefined;
  const domain = canonicalDomain(flags.string("domain"));
  if (!isDomainName(domain)) {
    throw badArguments(`invalid --domain: expected a domain name such as quorate, got "${domain}"`);
  }
  const maxUdpPayloadBytes = flags.sizeBytes("max-udp-payload-bytes");
  if (!isUdpPayloadSize(maxUdpPayloadBytes)) {
    throw badArguments(`invalid --max-udp-payload-bytes: expected 512 to 65507, got ${maxUdpPayloadBytes}`);
  }
  const prefix = flags.string("skydns-prefix").replace(/\/$/, "");
  return {
    address: parseAddressFlag(flags.string("dns-addr"), "--dns-addr"),
    domain,
    ttlSeconds: Math.min(maxTtlSeconds, Math.round(flags.durationMs("dns-ttl") / 1000)),
    maxUdpPayloadBytes,
    skydns: prefix === "" ? undefined : { prefix, domains: flags.list("skydns-domain") },
    upstream: flags.list("upstream").map((server) => parseAddressFlag(server, "--upstream", dnsPort)),
  };
}
