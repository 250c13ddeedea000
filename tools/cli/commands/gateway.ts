// `gateway start`: runs the TCP gateway (tools/proxy/tcp).

import { connect } from "node:tls";
import { descriptorsInUse, maxDescriptors } from "../../../lib/process/system-descriptors.ts";
import { systemClock } from "../../../lib/time/system-clock.ts";
import { TcpGateway } from "../../proxy/tcp/tcp-gateway.ts";
import { allowedHostsFlag, readAllowedHosts } from "../client/allowed-sites.ts";
import type { Command } from "../client/command.ts";
import { badArguments, CommandError, exitStatus } from "../client/command-error.ts";
import { findEndpoints } from "../client/connect.ts";
import type { CommandContext } from "../client/context.ts";
import type { FlagValues } from "../client/flag-values.ts";
import { parseAddressFlag } from "../client/host-port.ts";
import { readPemFile } from "../client/read-input.ts";
import { runService } from "../client/service.ts";
import { flag } from "../flag.ts";

const defaultPort = 2379;
/** File descriptors reserved for uses other than proxied connections. */
const descriptorsReserved = 64;
const maxConnections = 50_000;

/** Flags shared with `grpc-proxy start`. Names and defaults are etcd's. */
export const proxyFlags = [
  flag.string("listen-addr", "Address to listen on for clients", "127.0.0.1:23790"),
  flag.list("endpoints", "Comma-separated client URLs of the cluster", "127.0.0.1:2379"),
  flag.string("discovery-srv", "Domain to query for SRV records of the cluster's endpoints"),
  flag.string("discovery-srv-name", "Suffix of the SRV service name"),
  flag.boolean("insecure-discovery", "Also accept SRV records of plaintext endpoints"),
];

export const commands: readonly Command[] = [
  {
    name: "gateway start",
    summary: "Runs a TCP proxy that forwards connections to the cluster members",
    isStandalone: true,
    flags: [
      ...proxyFlags,
      allowedHostsFlag,
      flag.string("trusted-ca-file", "CA bundle for verifying the endpoints found by --discovery-srv"),
      flag.duration("retry-delay", "Delay before retrying an unreachable endpoint", "1m0s"),
      flag.duration("connect-timeout", "Timeout for connecting to an endpoint before trying the next one", "3s"),
    ],
    run,
  },
];

async function run(context: CommandContext): Promise<void> {
  context.expectAtMost(0, "gateway start takes no arguments");
  const { flags } = context;
  const listen = parseAddressFlag(flags.string("listen-addr"), "--listen-addr");
  const connectTimeoutMs = flags.durationMs("connect-timeout");
  const retryDelayMs = flags.durationMs("retry-delay");
  if (retryDelayMs <= 0) throw badArguments("invalid --retry-delay: expected a positive duration, such as 1m");
  const allowedHosts = readAllowedHosts(flags, "listen-addr");
  const endpoints = await findMembers(flags, connectTimeoutMs);
  await runService(context, async (logger) => {
    const gateway = await TcpGateway.start({
      listen,
      endpoints,
      allowedHosts,
      retryDelayMs,
      connectTimeoutMs,
      // Each proxied connection uses two file descriptors.
      maxConnections: Math.max(
        1,
        Math.min(maxConnections, Math.floor((maxDescriptors() - descriptorsInUse() - descriptorsReserved) / 2)),
      ),
      logger,
      clock: systemClock,
    });
    logger.child("cli/gateway").log("info", "ready to proxy client requests", {
      "listen-addr": flags.string("listen-addr"),
      endpoints: endpoints.map(({ host, port }) => `${host}:${port}`),
    });
    return { close: (timeoutMs) => gateway.close(timeoutMs) };
  });
}

async function findMembers(flags: FlagValues, timeoutMs: number) {
  const found = await findEndpoints(flags);
  const caFile = flags.string("trusted-ca-file");
  const domain = flags.string("discovery-srv");
  const isChecked = domain !== "" && caFile !== "";
  const trusted = isChecked ? await keepTrusted(found, readPemFile(caFile, "certificate"), domain, timeoutMs) : found;
  if (trusted.length === 0) {
    throw new CommandError(
      `no endpoint of ${domain} has a certificate signed by a CA in ${caFile}`,
      exitStatus.badConnection,
    );
  }
  return trusted.map((endpoint) => parseAddressFlag(endpoint.replace(/^https?:\/\//, ""), "--endpoints", defaultPort));
}

/** Drops the HTTPS endpoints whose certificate is not signed by `ca` or not valid for `servername`. */
async function keepTrusted(
  endpoints: readonly string[],
  ca: Buffer,
  servername: string,
  timeoutMs: number,
): Promise<readonly string[]> {
  const isTrusted = (endpoint: string): Promise<boolean> =>
    new Promise((resolve) => {
      const { host, port } = parseAddressFlag(endpoint.replace("https://", ""), "--discovery-srv", defaultPort);
      const socket = connect({ host, port, ca, servername, allowPartialTrustChain: true });
      const end = (isValid: boolean): void => {
        timer.cancel();
        socket.destroy();
        resolve(isValid);
      };
      const timer = systemClock.setTimer(timeoutMs, () => end(false), { ref: true });
      socket.once("secureConnect", () => end(true)).on("error", () => end(false));
    });
  const verdicts = await Promise.all(endpoints.map((url) => (url.startsWith("https://") ? isTrusted(url) : true)));
  return endpoints.filter((_, index) => verdicts[index]);
}
