// `console`: runs the web console (server/console).

import { fileURLToPath } from "node:url";
import { parseHost } from "../../lib/foreign-requests.ts";
import { systemClock } from "../../lib/system-clock.ts";
import { productVersion } from "../../version.ts";
import { readSites } from "../client/allowed-sites.ts";
import type { Command } from "../client/command.ts";
import { flag } from "../client/command-description.ts";
import { badArguments } from "../client/command-error.ts";
import { connectTo, findEndpoints, readClientOptions, readListenerTls } from "../client/connect.ts";
import type { CommandContext } from "../client/context.ts";
import { parseHostPort } from "../client/host-port.ts";
import { runService } from "../client/service.ts";

/** The build writes the console's static assets here. */
const assetsDir = fileURLToPath(new URL("../../console/assets", import.meta.url));

export const commands: readonly Command[] = [
  {
    name: "console",
    summary: "Runs the web console",
    details:
      "Also works with etcd. If authentication is enabled, users log in and see only the keys that they " + "can read.",
    flags: [
      flag.string("listen-addr", "Address to listen on", "127.0.0.1:2390"),
      flag.boolean("console-write", "Allow changes; the console is read-only by default"),
      flag.list(
        "allowed-hosts",
        "Comma-separated hostnames accepted in the Host header, besides IP addresses and localhost",
      ),
      flag.string("cert-file", "Server certificate file; enables HTTPS"),
      flag.string("key-file", "Private key file for --cert-file"),
      flag.duration("session-idle-timeout", "Idle time after which a user is logged out", "30m"),
    ],
    run,
  },
];

async function run(context: CommandContext): Promise<void> {
  context.expectAtMost(0, "console takes no arguments");
  const { flags } = context;
  if (flags.string("user") !== "" || flags.string("auth-jwt-token") !== "") {
    throw badArguments("console does not accept --user or --auth-jwt-token: users log in from the browser");
  }
  const { host, port } = parseHostPort(flags.string("listen-addr"), "--listen-addr");
  const hostNames = readSites(flags, "allowed-hosts", parseHost);
  const tls = readListenerTls(flags);
  const endpoints = await findEndpoints(flags);
  const options = await readClientOptions(context);
  const { ConsoleServer } = await import("../../console/console-server.ts");
  await runService(context, async (logger) => {
    const server = await ConsoleServer.start({
      // The console may start before the cluster, and keeps working if the cluster is restored or replaced.
      connect: (identity) =>
        connectTo(endpoints, flags, {
          ...options,
          ...identity,
          lazy: true,
          onStoreReplaced: "follow",
        }),
      clusterTls: options.tls,
      host,
      port,
      tls,
      hostNames,
      namespace: context.namespace,
      canWrite: flags.boolean("console-write"),
      assetsDir,
      version: productVersion,
      clock: systemClock,
      logger,
      sessionIdleTimeoutMs: flags.durationMs("session-idle-timeout"),
    });
    await context.out.write(`Console listening on ${server.url}\n`);
    await context.out.flush();
    return server;
  });
}
