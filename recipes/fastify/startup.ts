// Starts the service, and knows what it is waiting for when Fastify's `pluginTimeout` elapses.

import { type Client, connectService, type QuorateService, type ServiceOptions, TimeoutError } from "../everything.ts";

export class Startup<T> {
  /** Set while the configuration is loading. */
  #loadingClient: Client | undefined;
  #failure: TimeoutError | undefined;

  /** Like {@link connectService}. After {@link abandon}, it closes what it has started, and rejects. */
  async run(options: ServiceOptions<T>): Promise<QuorateService<T>> {
    const { config } = options;
    const load = (client: Client) => {
      if (this.#failure !== undefined) throw this.#failure;
      this.#loadingClient = client;
      return config!(client);
    };
    const service = await connectService({ ...options, config: config && load });
    if (this.#failure === undefined) return service;
    await service.close();
    throw this.#failure;
  }

  /** Stops waiting, so that the process can exit. Returns the error that says what it was waiting for. */
  abandon(cause: Error): TimeoutError {
    const awaited =
      this.#loadingClient === undefined
        ? "a connection to the cluster; check the endpoints with quorate doctor"
        : "the configuration; check the cluster with quorate doctor, set lastGood to start without it";
    this.#failure = new TimeoutError(
      `failed to start the Quorate plugin in time: it was waiting for ${awaited}, or raise Fastify's pluginTimeout`,
      { cause },
    );
    // The error cannot wait for this: a plugin around this one times out a few milliseconds later.
    void this.#loadingClient?.close();
    return this.#failure;
  }
}
