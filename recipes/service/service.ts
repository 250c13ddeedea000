// The lifecycle of an application process: connect, register after listening, drain, close. The NestJS module and the
// Fastify plugin only call it from their framework's hooks.

import { once } from "node:events";
import type { Server } from "node:net";
import {
  type CallOptions,
  type Client,
  type ClientOptions,
  ClosedError,
  clientOptionsFromEnv,
  connect,
  InvalidArgumentError,
  type Logger,
  QuorateError,
} from "../../sdk/index.ts";
import { sleep, type Timer } from "../../sdk/internal/clock.ts";
import { checkOptions } from "../../sdk/internal/options.ts";
import { toMs } from "../../sdk/internal.ts";
import type { Config } from "../config/config.ts";
import { reasonOf } from "../errors.ts";
import { safeEmit } from "../internal/safe-emit.ts";
import { waitForCompletion } from "../internal/waiting.ts";
import type { FetchOptions, ServiceFetch } from "../registry/calls/service-fetch.ts";
import { splitAddress } from "../registry/records/address.ts";
import { checkedService } from "../registry/records/endpoint-record.ts";
import type { RegisterOptions, Registration } from "../registry/registration/registration.ts";
import { Registry, type RegistryOptions } from "../registry/registry.ts";
import { configuredAddress, detectAddress, isComplete, isLoopback, remoteHosts } from "./detect-address.ts";
import {
  deregister,
  enforceGracePeriod,
  gracefulShutdown,
  type ShutdownHandle,
  type ShutdownOptions,
  toDrainDelayMs,
} from "./graceful-shutdown.ts";
import { pm2SendsMessage } from "./pm2.ts";
import { Connections, ShutdownStep, type Stoppable } from "./stoppable.ts";

/** Options of {@link connectService}, the NestJS module and the Fastify plugin. `T` is the type of the configuration. */
export interface ServiceOptions<T = unknown>
  extends Omit<RegisterOptions, "service" | "address" | "port" | "signal" | "timeout">,
    RegistryOptions,
    Pick<ShutdownOptions, "drainDelay" | "gracePeriod"> {
  /**
   * The service name to register. Default: none; the process uses the cluster but is not registered, and the
   * options that describe the instance are rejected.
   */
  readonly name?: string | undefined;
  /**
   * The address to advertise: `host`, `host:port` or `unix:PATH`. The port defaults to the server's.
   *
   * Default: the variable `QUORATE_ADVERTISE_ADDRESS`, or the address that the server is bound to. For a wildcard
   * address, it is the local address of the route to the cluster or, if the cluster is local, of the default route.
   */
  readonly address?: string | undefined;
  /** Client options, which take precedence over the environment; see {@link clientOptionsFromEnv}. */
  readonly connection?: Partial<ClientOptions>;
  /** Loads {@link QuorateService.config} at startup, usually with {@link loadConfig}. Default: no configuration. */
  readonly config?: (client: Client) => Promise<Config<T>>;
  /** Options of {@link QuorateService.fetch}. */
  readonly fetch?: FetchOptions;
  /**
   * Signals that start a graceful shutdown once the server listens. With `[]`, the application handles them and closes
   * the service or its framework, and `gracePeriod` is rejected. Default: `SIGTERM` and `SIGINT`.
   */
  readonly signals?: readonly NodeJS.Signals[];
  /** Receives the messages of the registration and the client. Default: the framework's logger, or process warnings. */
  readonly logger?: Logger;
}

/** How long a service may have a name but no server before it warns. */
const reminderDelayMs = 10_000;

const optionNames = Object.keys({
  ...{ name: true, address: true, connection: true, config: true, fetch: true, signals: true, logger: true },
  ...{ metadata: true, zone: true, weight: true, id: true, check: true },
  ...{ session: true, cacheDir: true, drainDelay: true, gracePeriod: true },
} satisfies { readonly [Name in keyof Required<ServiceOptions>]: true });

/**
 * One process's connection to the cluster, with the recipes that most services need. Created by {@link connectService},
 * injectable in NestJS, and available as `app.quorate` in Fastify.
 *
 * It shuts down in this order: deregister, wait for `drainDelay`, stop the workers, stop the server, close the
 * resources, close the client.
 */
export class QuorateService<T = unknown> implements AsyncDisposable {
  /** The client, for all other recipes. */
  readonly client: Client;
  /** The registry, for resolvers and gRPC channels. */
  readonly registry: Registry;
  /** Calls other services by name, as in `fetch("http://billing/invoices")`; see {@link Registry.createFetch}. */
  readonly fetch: ServiceFetch;
  readonly #options: ServiceOptions<T>;
  readonly #config: Config<T> | undefined;
  readonly #drainDelayMs: number;
  readonly #workers: ShutdownStep[] = [];
  readonly #resources: ShutdownStep[] = [];
  readonly #stopping = new AbortController();
  readonly #finished = new AbortController();
  #settle!: () => void;
  /** Resolves when the registration has been stored, has failed or was abandoned. */
  readonly #settled = new Promise<void>((resolve) => (this.#settle = resolve));
  #failure: unknown;
  readonly #reminder: Timer | undefined;
  #hasServer = false;
  /** Stops the server that was passed to `serve`. A framework stops its own server. */
  #stopServer: (() => Promise<boolean> | boolean) | undefined;
  #connections: Connections | undefined;
  #registering: Promise<unknown> | undefined;
  #registration: Registration | undefined;
  #signalHandlers: ShutdownHandle | undefined;
  #drained: Promise<readonly boolean[]> | undefined;
  #closed: Promise<void> | undefined;

  /** @internal Use {@link connectService}. */
  constructor(client: Client, config: Config<T> | undefined, options: ServiceOptions<T>) {
    const { session, cacheDir } = options;
    this.client = client;
    this.registry = new Registry(client, { session, cacheDir });
    this.fetch = this.registry.createFetch(options.fetch);
    this.#options = options;
    this.#config = config;
    this.#drainDelayMs = toDrainDelayMs(options.drainDelay);
    const { name } = options;
    if (name === undefined) return;
    const text = `${name} is not registered yet, because no server is listening; call serve(), or the framework's listen()`;
    this.#reminder = this.client.clock.setTimer(reminderDelayMs, () =>
      process.emitWarning(text, "QuorateServiceWarning"),
    );
  }

  /**
   * The configuration that the `config` option loaded.
   *
   * @throws {InvalidArgumentError} That option was not set.
   */
  get config(): Config<T> {
    if (this.#config !== undefined) return this.#config;
    throw new InvalidArgumentError("failed to read the configuration: the `config` option is not set");
  }

  /** This instance's registration; `undefined` until it is stored, and without a `name`. */
  get registration(): Registration | undefined {
    return this.#registration;
  }

  /** Aborts when the shutdown starts. Use it to end background loops and long-lived responses. */
  get signal(): AbortSignal {
    return this.#stopping.signal;
  }

  /**
   * Waits until the instance is registered, which NestJS and Fastify do in the background after `listen`.
   *
   * @throws {TimeoutError} `timeout` (default: no limit) elapsed. The registration continues.
   * @throws {ClosedError} The shutdown started first.
   * @throws {InvalidArgumentError} The option `name` is not set.
   * @throws The error of a registration that failed permanently.
   */
  async waitForRegistration(options: CallOptions = {}): Promise<Registration> {
    const { name } = this.#options;
    if (name === undefined) throw new InvalidArgumentError("failed to register: the `name` option is not set");
    await waitForCompletion(this.client, `the registration of ${name}`, options, this.#settled);
    if (this.#registration !== undefined) return this.#registration;
    throw this.#failure ?? new ClosedError(`failed to register ${name}: the service is shutting down`);
  }

  /**
   * Adds a queue consumer, schedule, singleton or second server. At shutdown, it finishes its work in flight while the
   * resources and the client are still open.
   *
   * @throws {ClosedError} The workers are already being stopped.
   */
  addWorker(worker: Stoppable): void {
    if (this.signal.aborted) throw new ClosedError("failed to add a worker: the service is shutting down");
    this.#workers.push(new ShutdownStep(worker, `workers[${this.#workers.length}]`));
  }

  /**
   * Adds a resource that requests and workers use, such as a database pool. Resources are closed after both have
   * finished, in reverse order of addition.
   *
   * @throws {ClosedError} The service is closed.
   */
  addResource(resource: Stoppable): void {
    if (this.#closed !== undefined) throw new ClosedError("failed to add a resource: the service is closed");
    this.#resources.unshift(new ShutdownStep(resource, `resources[${this.#resources.length}]`));
  }

  /**
   * Registers a Node.js server once it listens, and shuts it and this service down on SIGTERM or SIGINT. The NestJS
   * module and the Fastify plugin do this by themselves.
   *
   * Resolves when the instance is registered or the shutdown has started. Keeps trying while the cluster is unavailable
   * or the health check fails, since the server is useful as soon as that changes.
   *
   * @throws The server's error if it fails to listen, and permanent errors such as permission denied.
   */
  async serve(server: Server): Promise<void> {
    if (typeof server?.address !== "function") {
      throw new InvalidArgumentError("invalid server: expected a Node.js server, such as the result of app.listen()");
    }
    this.handleSignals(server);
    const step = new ShutdownStep(server, "the server");
    // Closing a server that a signal or the application has already stopped would emit a second `close` event.
    this.#stopServer ??= () => !server.listening || step.run();
    if (!server.listening) await once(server, "listening");
    await this.#register(server);
  }

  /**
   * Deregisters, stops the workers and the server that was passed to {@link serve}, and closes the resources and the
   * client. It waits for the server's requests, so a request handler must not await it. It does not stop a framework's
   * server or exit the process. Idempotent.
   *
   * @throws {QuorateError} `INDETERMINATE` if a worker or resource failed to stop, after a process warning with the cause.
   *   Everything else is closed nevertheless.
   */
  close(): Promise<void> {
    return (this.#closed ??= this.#close());
  }

  /** Calls `close()` at the end of an `await using` block. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  /**
   * @internal Registers a listening server for a framework that cannot fail its `listen` call any more. A failure
   * becomes an `error` event of the server, which ends the process unless it is handled: an instance that no caller can
   * find must not look healthy. Without `server`, the option `address` must include the port.
   */
  registerInBackground(
    server: Server | undefined,
    onError = (error: unknown): unknown => server!.emit("error", error),
  ): void {
    this.#register(server).catch((error: unknown) => safeEmit(() => onError(error)));
  }

  /** @internal Whether an address is configured that can be registered without a server. */
  get hasCompleteAddress(): boolean {
    const address = configuredAddress(this.#options.address);
    return address !== undefined && isComplete(address);
  }

  /** @internal Whether the process manager sends the IPC message `shutdown` instead of a signal. */
  get expectsShutdownMessage(): boolean {
    return pm2SendsMessage();
  }

  /** @internal Applies an explicit `gracePeriod` to a shutdown that another signal handler has started. */
  limitShutdown(): void {
    const { gracePeriod } = this.#options;
    if (gracePeriod === undefined) return;
    void enforceGracePeriod(toMs(gracePeriod, "gracePeriod"), this.#finished.signal).then(() => {
      // Node.js prints the warning on a later tick.
      if (!this.#finished.signal.aborted) this.client.clock.nextTurn(() => process.exit(1));
    });
  }

  /** @internal Installs the signal handlers. `server` is stopped after the drain. */
  handleSignals(server: Stoppable, signals = this.#options.signals): ShutdownHandle {
    const { gracePeriod } = this.#options;
    const step = new ShutdownStep(server, "the server");
    const drainAndStop = async (): Promise<void> => {
      await this.drain();
      if (!(await step.run())) throw new Error("the server failed to stop");
    };
    this.#signalHandlers?.[Symbol.dispose]();
    this.#signalHandlers = gracefulShutdown({
      servers: [drainAndStop],
      resources: [this],
      ...(signals === undefined ? {} : { signals }),
      ...(gracePeriod === undefined ? {} : { gracePeriod }),
    });
    return this.#signalHandlers;
  }

  /** @internal The part of the shutdown that precedes stopping the server. Idempotent; never rejects. */
  async drain(): Promise<void> {
    await (this.#drained ??= this.#drain());
  }

  async #drain(): Promise<readonly boolean[]> {
    this.#stopping.abort();
    this.#reminder?.cancel();
    this.#connections?.disableKeepAlive();
    this.#connections?.closeWhenIdle();
    for (const worker of this.#workers) worker.prepare();
    await this.#registering;
    this.#settle();
    if (this.#registration !== undefined) await deregister(this.#registration, this.#drainDelayMs);
    // Callers may find an unregistered server in another way, such as through a load balancer.
    else if (this.#options.name === undefined && this.#options.drainDelay !== undefined)
      await sleep(this.client.clock, this.#drainDelayMs);
    return Promise.all(this.#workers.map((worker) => worker.run()));
  }

  async #close(): Promise<void> {
    const results = [...(await (this.#drained ??= this.#drain()))];
    if (this.#stopServer !== undefined) results.push(await this.#stopServer());
    for (const resource of this.#resources) results.push(await resource.run());
    await this.fetch.close();
    await this.#config?.close();
    await this.client.close();
    this.#finished.abort();
    // During a shutdown by signal, the handlers must stay to let a second signal force the exit.
    if (!this.#signalHandlers?.signal.aborted) this.#signalHandlers?.[Symbol.dispose]();
    if (results.includes(false)) {
      throw new QuorateError("INDETERMINATE", "failed to close the service: a worker or resource failed to stop");
    }
  }

  async #register(server: Server | undefined): Promise<void> {
    if (this.#hasServer) {
      throw new InvalidArgumentError("failed to register a second server: pass it to addWorker() instead");
    }
    this.#hasServer = true;
    this.#reminder?.cancel();
    this.#connections = server && new Connections(server);
    const { name } = this.#options;
    if (name === undefined || this.signal.aborted) return;
    this.#registering = this.#store(name, server).catch((error: unknown) => {
      if (!this.signal.aborted) this.#failure = error;
    });
    await this.#registering;
    this.#settle();
    if (this.#failure !== undefined) throw this.#failure;
  }

  async #store(service: string, server: Server | undefined): Promise<void> {
    const { metadata, zone, weight, id, check, logger } = this.#options;
    const configured = configuredAddress(this.#options.address);
    const clusterHosts = remoteHosts(this.client.inspect().endpoints.map(({ url }) => url));
    const registration = await this.registry.register({
      service,
      ...(server === undefined
        ? { address: configured! }
        : await detectAddress(server.address()!, configured, clusterHosts)),
      ...{ metadata, zone },
      ...(weight === undefined ? {} : { weight }),
      ...(id === undefined ? {} : { id }),
      ...(check === undefined ? {} : { check }),
      timeout: Number.POSITIVE_INFINITY,
      signal: this.signal,
    });
    this.#registration = registration;
    const { address } = registration;
    const warn = (message: string): void =>
      logger === undefined
        ? process.emitWarning(message, "QuorateServiceWarning")
        : logger.warn({ service, address }, message);
    logger?.info({ service, address }, `registered ${service} at ${address}`);
    if (configured === undefined && clusterHosts.length > 0 && isLoopback(splitAddress(address).host)) {
      warn(`${service} is registered at ${address}, which other machines cannot reach; listen on 0.0.0.0 or ::`);
    }
    registration.on("warning", (error) => warn(`failed to update the registration of ${service}: ${reasonOf(error)}`));
    registration.on("state", (state) => {
      const failure = state === "unhealthy" ? registration.checkFailure : undefined;
      const message = `the registration of ${service} is now ${state}${failure === undefined ? "" : `: ${reasonOf(failure)}`}`;
      if (["unhealthy", "replaced", "failed"].includes(state)) warn(message);
      else logger?.info({ service, address }, message);
    });
  }
}

/**
 * Connects to the cluster that the environment names and loads the configuration. Use it with Express, Koa, Hono or
 * plain `node:http`; `quorate-client/nestjs` and `quorate-client/fastify` call it for you.
 *
 * @throws {InvalidArgumentError} An option or environment variable is invalid.
 * @throws The errors of {@link connect} and of the `config` function.
 *
 * @example
 * import { createServer } from "node:http";
 * const quorate = await connectService({ name: "billing" });
 * await quorate.serve(createServer(handle).listen(8080));
 */
export async function connectService<T = unknown>(options: ServiceOptions<T> = {}): Promise<QuorateService<T>> {
  checkOptions(options, optionNames, "service");
  if (options.name !== undefined) checkedService(options.name);
  const unused = (["address", "metadata", "zone", "weight", "id", "check"] as const).find(
    (key) => options[key] !== undefined,
  );
  if (options.name === undefined && unused !== undefined) {
    throw new InvalidArgumentError(
      `invalid ${unused}: the instance is not registered without a name; set the option name`,
    );
  }
  toMs(options.gracePeriod ?? 0, "gracePeriod");
  if (options.gracePeriod !== undefined && options.signals?.length === 0) {
    throw new InvalidArgumentError("invalid gracePeriod: it limits a shutdown by signal, but signals is empty");
  }
  const { logger, connection } = options;
  const client = await connect(clientOptionsFromEnv({ ...(logger === undefined ? {} : { logger }), ...connection }));
  let config: Config<T> | undefined;
  try {
    config = await options.config?.(client);
    return new QuorateService(client, config, options);
  } catch (error) {
    await config?.close();
    await client.close();
    throw error;
  }
}
