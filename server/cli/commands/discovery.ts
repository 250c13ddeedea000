// `discovery`: serves the service registry over DNS and HTTP (server/discovery).

import type { DnsOptions, HttpOptions } from "../../discovery/discovery-server.ts";
import { canonicalDomain, isDomainName } from "../../discovery/dns/records.ts";
import { systemClock } from "../../lib/system-clock.ts";
import { discoveryDescriptions } from "../../services/metric-descriptions.ts";
import type { Command } from "../client/command.ts";
import { flag } from "../client/command-description.ts";
import { badArguments } from "../client/command-error.ts";
import { connectTo, findEndpoints, readClientOptions, readListenerTls } from "../client/connect.ts";
import type { CommandContext } from "../client/context.ts";
import type { FlagValues } from "../client/flag-values.ts";
import { parseHostPort } from "../client/host-port.ts";
import { runService } from "../client/service.ts";

const dnsPort = 53;
/** Resolvers treat larger TTLs as 0 (RFC 2181, section 8). */
const ttlSecondsMax = 2 ** 31 - 1;

export const commands: readonly Command[] = [
  {
    name: "discovery",
    usage: "",
    summary: "Serves the service registry over DNS, the Consul API and Prometheus service discovery",
    details: "Also works with etcd. Example: dig @127.0.0.1 -p 8600 billing.service.quorate SRV",
    flags: [
      flag.string("dns-addr", "Address to serve DNS on (UDP and TCP); empty to disable", "127.0.0.1:8600"),
      flag.string(
        "http-addr",
        "Address to serve the Consul and Prometheus APIs on; empty to disable",
        "127.0.0.1:8500",
      ),
      flag.string("cert-file", "Server certificate file for --http-addr; enables HTTPS"),
      flag.string("key-file", "Private key file for --cert-file"),
      flag.string("domain", "DNS domain of services, as in web.service.DOMAIN", "quorate"),
      flag.duration("ttl", "TTL of DNS records", "5s"),
      flag.list("upstream", "Comma-separated DNS servers to forward other queries to"),
      flag.string("skydns-prefix", "Key prefix of SkyDNS (CoreDNS) records; empty to disable", "/skydns"),
      flag.list("skydns-domain", "Comma-separated domains that are served only from SkyDNS records"),
      flag.string("prefix", "Serve only services with this name prefix; by default the whole keyspace is watched"),
      flag.string("datacenter", "Datacenter name reported to Consul clients", "dc1"),
      flag.duration(
        "self-preservation-period",
        "How long to keep serving instances after many expire at once; 0s to disable",
        "1m",
      ),
      flag.string(
        "self-preservation-threshold",
        "Fraction of lost instances, per service or overall, that triggers self-preservation",
        "0.5",
      ),
    ],
    run,
  },
];

async function run(context: CommandContext): Promise<void> {
  context.expectAtMost(0, "discovery takes no arguments");
  const { flags, io } = context;
  const dns = readDns(flags);
  const http = readHttp(flags);
  if (dns === undefined && http === undefined) {
    throw badArguments("at least one of --dns-addr and --http-addr must be set");
  }
  const threshold = flags.string("self-preservation-threshold");
  const share = Number(threshold);
  if (threshold.trim() === "" || !(share >= 0 && share <= 1)) {
    throw badArguments(`invalid --self-preservation-threshold: expected a number from 0 to 1, got ${threshold}`);
  }
  const endpoints = await findEndpoints(flags);
  const options = await readClientOptions(flags, io);
  const { DiscoveryServer } = await import("../../discovery/discovery-server.ts");
  const { PrometheusMetrics } = await import("../../services/metrics.ts");
  await runService(context, async (logger) => {
    // The server may start before the cluster, and keeps working if the cluster is restored or replaced.
    const client = await connectTo(endpoints, flags, { ...options, lazy: true, onStoreReplaced: "follow" });
    const server = await DiscoveryServer.start({
      client,
      prefix: flags.string("prefix"),
      losses: { share, keepMs: flags.durationMs("self-preservation-period") },
      datacenter: flags.string("datacenter"),
      dns,
      http,
      metrics: new PrometheusMetrics({ described: discoveryDescriptions }),
      clock: systemClock,
      logger,
    });
    if (dns !== undefined) await context.out.write(`DNS server listening on ${dns.address.host}:${server.dnsPort}\n`);
    if (http !== undefined) {
      const scheme = http.tls === undefined ? "http" : "https";
      const url = `${scheme}://${http.address.host}:${server.httpPort}`;
      await context.out.write(`Consul and Prometheus HTTP API listening on ${url}\n`);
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

function readHttp(flags: FlagValues): HttpOptions | undefined {
  if (flags.string("http-addr") === "") return undefined;
  return { address: parseHostPort(flags.string("http-addr"), "--http-addr"), tls: readListenerTls(flags) };
}

function readDns(flags: FlagValues): DnsOptions | undefined {
  if (flags.string("dns-addr") === "") return undefined;
  const domain = canonicalDomain(flags.string("domain"));
  if (!isDomainName(domain)) {
    throw badArguments(`invalid --domain: expected a domain name such as quorate, got "${domain}"`);
  }
  const prefix = flags.string("skydns-prefix").replace(/\/$/, "");
  return {
    address: parseHostPort(flags.string("dns-addr"), "--dns-addr"),
    domain,
    ttlSeconds: Math.min(ttlSecondsMax, Math.round(flags.durationMs("ttl") / 1000)),
    skydns: prefix === "" ? undefined : { prefix, domains: flags.list("skydns-domain") },
    upstream: flags.list("upstream").map((server) => parseHostPort(server, "--upstream", dnsPort)),
  };
}
