// Starts an in-process console for a test.

import type { KeyPair } from "../../../lib/net/key-pair.ts";
import { systemClock } from "../../../lib/time/system-clock.ts";
import type { TlsSource } from "../../../sdk/for-recipes.ts";
import { type ClientOptions, connect } from "../../../sdk/index.ts";
import { ConsoleServer } from "../../../tools/console/console-server.ts";

export interface TestConsoleOptions extends Pick<ClientOptions, "dial"> {
  readonly endpoints: string | readonly string[];
  readonly tls?: TlsSource;
  /** Serves HTTPS with this certificate. */
  readonly keyPair?: KeyPair;
  readonly namespace?: string;
  readonly canWrite?: boolean;
  readonly sessionIdleTimeoutMs?: number;
  readonly hostNames?: readonly string[];
}

export async function startConsole(options: TestConsoleOptions): Promise<ConsoleServer & AsyncDisposable> {
  const { endpoints, tls, keyPair, namespace = "", canWrite = true, sessionIdleTimeoutMs, hostNames = [] } = options;
  const server = await ConsoleServer.start({
    connect: (identity) =>
      connect({
        endpoints,
        namespace,
        ...(tls === undefined ? {} : { tls }),
        dial: options.dial,
        lazy: true,
        storeReplacedPolicy: "follow",
        ...identity,
      }),
    clusterTls: tls,
    ...(keyPair === undefined ? {} : { tls: () => keyPair }),
    host: "127.0.0.1",
    port: 0,
    hostNames,
    namespace,
    canWrite,
    version: "test",
    clock: systemClock,
    logger: quiet,
    ...(sessionIdleTimeoutMs === undefined ? {} : { sessionIdleTimeoutMs }),
  });
  return Object.assign(server, { [Symbol.asyncDispose]: () => server.close(1_000) });
}

/** Prints only errors, which indicate a bug in the console. */
const quiet = {
  log: (level: string, message: string, fields?: object): void => {
    if (level === "error" || level === "fatal") console.log(level, message, fields);
  },
  child: () => quiet,
};
