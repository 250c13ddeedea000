// `gateway start`: see server/proxy/tcp.
import { readFileSync } from "node:fs";
import { connect } from "node:tls";
import { systemClock } from "../../lib/system-clock.ts";
import { descriptorsInUse, descriptorsMax } from "../../lib/system-descriptors.ts";
import { SystemTimer } from "../../lib/system-timer.ts";
import { TcpGateway } from "../../proxy/tcp/tcp-gateway.ts";
import { badArguments, CommandError, exitStatus } from "../client/command-error.ts";
import { findEndpoints } from "../client/connect.ts";
import type { CommandContext } from "../client/context.ts";
import type { FlagValues } from "../client/flag-values.ts";
import { parseHostPort } from "../client/host-port.ts";
import { runService } from "../client/service.ts";

const defaultPort = 2379;
/** What the process opens beside connections. */
const descriptorsReserved = 64;
const connectionsMax = 50_000;

export async function run(context: CommandContext): Promise<void> {
  context.expectAtMost(0, "gateway start takes no arguments");
  const { flags } = context;
  const listen = parseHostPort(flags.text("listen-addr"), "--listen-addr");
  const connectTimeoutMs = flags.durationMs("connect-timeout");
  const retryDelayMs = flags.durationMs("retry-delay");
  if (retryDelayMs <= 0) throw badArguments("--retry-delay: expected a time above 0, such as 1m");
  const endpoints = await findMembers(flags, connectTimeoutMs);
  await runService(context, async (logger) => {
    const gateway = await TcpGateway.start({
      listen,
      endpoints,
      retryDelayMs,
      connectTimeoutMs,
      // Each connection has two sides.
      connectionsMax: Math.max(
        1,
        Math.min(connectionsMax, Math.floor((descriptorsMax() - descriptorsInUse() - descriptorsReserved) / 2)),
      ),
      logger,
      clock: systemClock,
    });
    logger.child("cli/gateway").log("info", "ready to proxy client requests", {
      "listen-addr": flags.text("listen-addr"),
      endpoints: endpoints.map(({ host, port }) => `${host}:${port}`),
    });
    return { close: (timeoutMs) => gateway.close(timeoutMs) };
  });
}

async function findMembers(flags: FlagValues, timeoutMs: number) {
  const found = await findEndpoints(flags);
  const caFile = flags.text("trusted-ca-file");
  const domain = flags.text("discovery-srv");
  const isChecked = domain !== "" && caFile !== "";
  const trusted = isChecked ? await keepTrusted(found, readFileSync(caFile), domain, timeoutMs) : found;
  if (trusted.length === 0) {
    throw new CommandError(`no member of ${domain} shows a certificate from ${caFile}`, exitStatus.badConnection);
  }
  return trusted.map((endpoint) => parseHostPort(endpoint.replace(/^https?:\/\//, ""), "--endpoints", defaultPort));
}

/** Members whose certificate comes from one of the authorities and is for the domain that named them. */
async function keepTrusted(
  endpoints: readonly string[],
  ca: Buffer,
  servername: string,
  timeoutMs: number,
): Promise<readonly string[]> {
  const isTrusted = (endpoint: string): Promise<boolean> =>
    new Promise((resolve) => {
      const { host, port } = parseHostPort(endpoint.replace("https://", ""), "--discovery-srv", defaultPort);
      const socket = connect({ host, port, ca, servername, allowPartialTrustChain: true });
      const end = (isGood: boolean): void => {
        timer.cancel();
        socket.destroy();
        resolve(isGood);
      };
      const timer = new SystemTimer(timeoutMs, () => end(false), { keepsProcessAlive: true });
      socket.once("secureConnect", () => end(true)).on("error", () => end(false));
    });
  const verdicts = await Promise.all(endpoints.map((url) => (url.startsWith("https://") ? isTrusted(url) : true)));
  return endpoints.filter((_, index) => verdicts[index]);
}
