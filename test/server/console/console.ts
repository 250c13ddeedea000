// A console of its own for each test, in this process.
import { join } from "node:path";
import { connect, type TlsSource } from "../../../sdk/index.ts";
import { ConsoleServer } from "../../../server/console/console-server.ts";
import { systemClock } from "../../../server/lib/system-clock.ts";
import { repositoryRoot } from "../../support/paths.ts";

export interface TestConsoleOptions {
  readonly endpoints: string | readonly string[];
  readonly tls?: TlsSource;
  readonly mayWrite?: boolean;
  readonly loginIdleMsMax?: number;
  readonly hostNames?: readonly string[];
}

export async function startConsole(options: TestConsoleOptions): Promise<ConsoleServer & AsyncDisposable> {
  const { endpoints, tls, mayWrite = true, loginIdleMsMax, hostNames = [] } = options;
  const server = await ConsoleServer.start({
    connect: (identity) =>
      connect({
        endpoints,
        ...(tls === undefined ? {} : { tls }),
        lazy: true,
        onStoreReplaced: "follow",
        ...identity,
      }),
    clusterTls: tls,
    host: "127.0.0.1",
    port: 0,
    hostNames: new Set(hostNames),
    mayWrite,
    assetsFolder: join(repositoryRoot, "dist", "server", "console", "assets"),
    version: "test",
    clock: systemClock,
    logger: quiet,
    ...(loginIdleMsMax === undefined ? {} : { loginIdleMsMax }),
  });
  return Object.assign(server, { [Symbol.asyncDispose]: () => server.close(1_000) });
}

/** What is logged above a warning is a fault that the test should show. */
const quiet = {
  log: (level: string, message: string, fields?: object): void => {
    if (level === "error" || level === "fatal") console.log(level, message, fields);
  },
  child: () => quiet,
};
