// Starts the service within Fastify's time limit for a plugin, whose own error suggests a forgotten callback.

import {
  type Client,
  type Config,
  connectService,
  type QuorateService,
  type ServiceOptions,
  TimeoutError,
} from "../everything.ts";

/** The rest is for loading the client, and for the time that a plugin around this one has already taken. */
const usableShare = 0.9;

/**
 * Like {@link connectService}, but gives up before Fastify does.
 *
 * @param pluginTimeoutMs 0 for no limit.
 * @throws {TimeoutError} Naming what it was waiting for. The client is then closed, so the process can exit.
 */
export function startInTime<T>(options: ServiceOptions<T>, pluginTimeoutMs: number): Promise<QuorateService<T>> {
  if (pluginTimeoutMs <= 0) return connectService(options);
  const timeoutMs = Math.floor(pluginTimeoutMs * usableShare);
  // With a lazy client, both waits happen in the `config` callback, which has the client's clock.
  const config = (client: Client) => connectAndLoad(client, options, timeoutMs) as Promise<Config<T>>;
  return connectService({ ...options, connection: { ...options.connection, lazy: true }, config });
}

function connectAndLoad<T>(
  client: Client,
  { connection, config }: ServiceOptions<T>,
  timeoutMs: number,
): Promise<Config<T> | undefined> {
  let awaited = "a connection to the cluster; check the endpoints with quorate doctor";
  const start = async (): Promise<Config<T> | undefined> => {
    if (!connection?.lazy) await client.waitForReady();
    awaited = "the configuration; check the cluster with quorate doctor, set lastGood to start without it";
    return config?.(client);
  };
  return new Promise((resolve, reject) => {
    const starting = start();
    const timer = client.clock.setTimer(timeoutMs, () => {
      const cause = `still waiting for ${awaited}, or raise Fastify's pluginTimeout`;
      reject(new TimeoutError(`failed to start the Quorate plugin within ${timeoutMs} ms: ${cause}`));
      // The start has been reported as failed, so a later result has no caller.
      void Promise.allSettled([starting.then((late) => late?.close())]);
    });
    void starting.then(resolve, reject).finally(() => timer.cancel());
  });
}
