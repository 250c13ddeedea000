// `discovery`: see server/discovery.
import { DiscoveryServer, type DnsOptions, type HttpOptions } from "../../discovery/discovery-server.ts";
import { canonicalDomain, isDomainName } from "../../discovery/dns/records.ts";
import { systemClock } from "../../lib/system-clock.ts";
import { discoveryDescriptions } from "../../services/metric-descriptions.ts";
import { PrometheusMetrics } from "../../services/metrics.ts";
import { badArguments } from "../client/command-error.ts";
import { connectTo, findEndpoints, readClientOptions } from "../client/connect.ts";
import type { CommandContext } from "../client/context.ts";
import type { FlagValues } from "../client/flag-values.ts";
import { parseHostPort } from "../client/host-port.ts";
import { readListenerTls } from "../client/listener-tls.ts";
import { runService } from "../client/service.ts";

const dnsPort = 53;
/** Resolvers take a larger one for 0. */
const ttlSecondsMax = 2 ** 31 - 1;

export async function run(context: CommandContext): Promise<void> {
  context.expectAtMost(0, "discovery takes no arguments");
  const { flags, io } = context;
  const dns = readDns(flags);
  const http = readHttp(flags);
  if (dns === undefined && http === undefined) {
    throw badArguments("there is nothing to answer: --dns-addr and --http-addr are both empty");
  }
  const share = Number(flags.text("keep-share"));
  if (flags.text("keep-share").trim() === "" || !(share >= 0 && share <= 1)) {
    throw badArguments(`--keep-share: expected a number from 0 to 1, found ${flags.text("keep-share")}`);
  }
  const endpoints = await findEndpoints(flags);
  const options = await readClientOptions(flags, io);
  await runService(context, async (logger) => {
    // It starts before the cluster, and survives that another store takes its place.
    const client = await connectTo(endpoints, flags, { ...options, lazy: true, onStoreReplaced: "follow" });
    const server = await DiscoveryServer.start({
      client,
      prefix: flags.text("prefix"),
      losses: { share, keepMs: flags.durationMs("keep") },
      datacenter: flags.text("datacenter"),
      dns,
      http,
      metrics: new PrometheusMetrics({ described: discoveryDescriptions }),
      clock: systemClock,
      logger,
    });
    if (dns !== undefined) await context.out.write(`DNS is answered at ${dns.address.host}:${server.dnsPort}\n`);
    if (http !== undefined) {
      const scheme = http.tls === undefined ? "http" : "https";
      const url = `${scheme}://${http.address.host}:${server.httpPort}`;
      await context.out.write(`Consul's clients and Prometheus are answered at ${url}\n`);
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
  if (flags.text("http-addr") === "") return undefined;
  return { address: parseHostPort(flags.text("http-addr"), "--http-addr"), tls: readListenerTls(flags) };
}

function readDns(flags: FlagValues): DnsOptions | undefined {
  if (flags.text("dns-addr") === "") return undefined;
  const domain = canonicalDomain(flags.text("domain"));
  if (!isDomainName(domain)) {
    throw badArguments(`--domain: expected a name such as quorate, found ${domain === "" ? "none" : domain}`);
  }
  const prefix = flags.text("skydns-prefix").replace(/\/$/, "");
  return {
    address: parseHostPort(flags.text("dns-addr"), "--dns-addr"),
    domain,
    ttlSeconds: Math.min(ttlSecondsMax, Math.round(flags.durationMs("ttl") / 1000)),
    skydns: prefix === "" ? undefined : { prefix, domains: flags.list("skydns-domain") },
    upstream: flags.list("upstream").map((server) => parseHostPort(server, "--upstream", dnsPort)),
  };
}
