// `console`: see server/console.
import { fileURLToPath } from "node:url";
import { ConsoleServer } from "../../console/console-server.ts";
import { systemClock } from "../../lib/system-clock.ts";
import { productVersion } from "../../version.ts";
import { badArguments } from "../client/command-error.ts";
import { connectTo, findEndpoints, readClientOptions } from "../client/connect.ts";
import type { CommandContext } from "../client/context.ts";
import { parseHostPort } from "../client/host-port.ts";
import { readListenerTls } from "../client/listener-tls.ts";
import { runService } from "../client/service.ts";

/** The build puts the pages there, beside the compiled server. */
const assetsFolder = fileURLToPath(new URL("../../console/assets", import.meta.url));

export async function run(context: CommandContext): Promise<void> {
  context.expectAtMost(0, "console takes no arguments");
  const { flags, io } = context;
  if (flags.text("user") !== "" || flags.text("auth-jwt-token") !== "") {
    throw badArguments("console takes no user: whoever opens it logs in, and sees what they may read");
  }
  const { host, port } = parseHostPort(flags.text("listen-addr"), "--listen-addr");
  const tls = readListenerTls(flags);
  const endpoints = await findEndpoints(flags);
  const options = await readClientOptions(flags, io);
  await runService(context, async (logger) => {
    const server = await ConsoleServer.start({
      // It starts before the cluster, and survives that another store takes its place.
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
      hostNames: new Set(flags.list("host-name").map((name) => name.toLowerCase())),
      mayWrite: flags.boolean("console-write"),
      assetsFolder,
      version: productVersion,
      clock: systemClock,
      logger,
      loginIdleMsMax: flags.durationMs("login-idle"),
    });
    await context.out.write(`The console is at ${server.url}\n`);
    await context.out.flush();
    return server;
  });
}
