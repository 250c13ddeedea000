// The NestJS module: providers for injection, and hooks that drive the lifecycle of the service.

import {
  type DynamicModule,
  type FactoryProvider,
  Module,
  type ModuleMetadata,
  Logger as NestLogger,
  type OnApplicationBootstrap,
  type OnApplicationShutdown,
  type OnModuleDestroy,
} from "@nestjs/common";
import { DiscoveryModule, DiscoveryService, HttpAdapterHost, MetadataScanner, ModulesContainer } from "@nestjs/core";
import {
  Client,
  Config,
  connectService,
  InvalidArgumentError,
  type Logger,
  QuorateError,
  QuorateService,
  Registry,
  type ScheduleContext,
  type ServiceOptions,
  startSchedule,
} from "../everything.ts";
import { checkRecorded, recordApplications, startupOf } from "./application.ts";
import { type CronJob, cronJobsOf, QUORATE_FETCH } from "./decorators.ts";
import { finishHandlersAtShutdown, netServerOf, type Transport } from "./transport.ts";

/** Options of {@link QuorateModule.forRootAsync}. */
export interface QuorateModuleAsyncOptions<T = unknown> {
  /** Modules that export the providers in `inject`. */
  readonly imports?: ModuleMetadata["imports"];
  /** Providers to pass to `useFactory`. */
  readonly inject?: FactoryProvider["inject"];
  /** Returns the options. */
  readonly useFactory: (...providers: never[]) => ServiceOptions<T> | Promise<ServiceOptions<T>>;
}

const optionsToken = Symbol("quorate:options");
/** Makes each result of `forRoot` unique. NestJS can be set to merge modules whose metadata looks the same. */
let forRootCalls = 0;
const nestLogger = new NestLogger("Quorate");
const withFields = (fields: object, message: string): string => {
  const { reason } = fields as { readonly reason?: unknown };
  return typeof reason === "string" ? `${message}: ${reason}` : message;
};
const logger: Logger = {
  // NestJS prints debug messages by default, and the client has one for each connection attempt.
  debug: () => undefined,
  info: (fields, message) => nestLogger.log(withFields(fields, message)),
  warn: (fields, message) => nestLogger.warn(withFields(fields, message)),
  error: (fields, message) => nestLogger.error(withFields(fields, message), (fields as Partial<Error>).stack),
};

interface FoundJob extends Omit<CronJob, "name"> {
  readonly run: (context: ScheduleContext) => unknown;
  readonly instance: object;
  readonly key: string;
  readonly token: unknown;
}

/** Starts the registration and the cron jobs, and drains before the application's own shutdown hooks. */
class Lifecycle implements OnApplicationBootstrap, OnModuleDestroy {
  readonly #modules: ModulesContainer;
  readonly #service: QuorateService;
  readonly #options: ServiceOptions;
  readonly #host: HttpAdapterHost;
  readonly #discovery: DiscoveryService;
  /** The transport of the first microservice. */
  #transport: Transport | undefined;
  /** Whether `app.close()` has been called. */
  #isClosing = false;

  constructor(
    modules: ModulesContainer,
    service: QuorateService,
    options: ServiceOptions,
    host: HttpAdapterHost,
    discovery: DiscoveryService,
  ) {
    this.#modules = modules;
    this.#service = service;
    this.#options = options;
    this.#host = host;
    this.#discovery = discovery;
    service.shutdownSequence.stopApplication = (signal) => this.#closeApplication(signal);
    // Not in a startup hook, because the transports of a hybrid application handle messages before those have run. The
    // registry was added in the course of NestJS 11.
    modules.getRpcTargetRegistry?.<Transport>().subscribe((transport) => {
      this.#transport ??= transport;
      finishHandlersAtShutdown(transport, service);
    });
  }

  async onApplicationBootstrap(): Promise<void> {
    try {
      this.#start();
    } catch (error) {
      // A standalone application that fails to start is never returned to the caller, who could close it.
      await this.#service.close();
      throw error;
    }
  }

  #start(): void {
    const jobs = this.#findCronJobs();
    const transport = this.#transport;
    // A hybrid application registers its HTTP server.
    if (this.#host.httpAdapter) this.#attachToHttpServer();
    else if (transport !== undefined) this.#attachToMicroservice(transport);
    else this.#rejectName();
    checkRecorded(this.#modules);
    if (this.#service.state !== "running") return;
    const { client } = this.#service;
    for (const [name, { pattern, run, options }] of jobs) {
      const job = startSchedule(client, name, pattern, run, options);
      if (client.logger === undefined) continue;
      job.on("failure", (error) =>
        client.logger?.error({ stack: (error as Error)?.stack }, `job ${name} failed: ${error}`),
      );
    }
  }

  async onModuleDestroy(): Promise<void> {
    this.#isClosing = true;
    await this.#service.drain();
    // `enableShutdownHooks` runs the hooks of a microservice without closing its transport first
    // (findings/nestjs-microservice-hook-order-by-trigger.sh).
    if (!this.#host.httpAdapter) await this.#service.shutdownSequence.waitForServers();
  }

  #attachToHttpServer(): void {
    const adapter = this.#host.httpAdapter;
    // From `beforeClose` on, the option `return503OnClosing` rejects requests, so the drain must precede it.
    const beforeClose = adapter.beforeClose?.bind(adapter);
    adapter.beforeClose = async () => {
      await this.onModuleDestroy();
      await beforeClose?.();
    };
    // Not the server's `listening` event, which test clients such as supertest also cause.
    this.#host.listen$.subscribe(() => this.#service.serveInBackground(adapter.getHttpServer(), adapter.getInstance()));
  }

  /** A microservice has no hook after it listens, and closes its transport before any shutdown hook. */
  #attachToMicroservice(transport: Transport): void {
    const { name } = this.#options;
    const server = netServerOf(transport);
    if (name !== undefined && server === undefined && !this.#service.hasCompleteAddress) {
      throw new InvalidArgumentError(
        `failed to register ${name}: only the TCP transport reports its port; set the option address to host:port`,
      );
    }
    const [listen, close] = [transport.listen.bind(transport), transport.close.bind(transport)];
    transport.close = () => this.onModuleDestroy().then(close);
    transport.listen = (callback) =>
      listen((error, ...results) => {
        if (!error) {
          transport.listen = listen;
          // NestJS only logs the errors of its server.
          this.#service.registerInBackground(server, (failure) => {
            throw failure;
          });
        }
        callback(error, ...results);
      });
  }

  #rejectName(): void {
    const { name } = this.#options;
    if (name === undefined) return;
    throw new InvalidArgumentError(
      `failed to register ${name}: the application has no server; omit the option name in a standalone application`,
    );
  }

  /** Closes the application on a signal, so that its hooks run without `enableShutdownHooks`. */
  async #closeApplication(signal: NodeJS.Signals): Promise<void> {
    const startup = startupOf(this.#modules);
    // The factories of providers may already have opened what the shutdown hooks close.
    await this.#service.shutdownSequence.waitUntilCutoff(startup.hooksEnded);
    // `enableShutdownHooks` or the application's own handler is closing it, and ends the process after the last hook.
    // Before NestJS 12, a second `close` would run the hooks again.
    if (this.#isClosing) return new Promise(() => undefined);
    if (startup.application === undefined) {
      throw new QuorateError(
        "FAILED_PRECONDITION",
        "its shutdown hooks cannot run, because it is not initialized; call app.init() or app.listen()",
      );
    }
    await startup.application.close(signal);
  }

  /** Returns the jobs by name. */
  #findCronJobs(): ReadonlyMap<string, FoundJob> {
    const scanner = new MetadataScanner();
    const jobs = new Map<string, FoundJob>();
    for (const wrapper of [...this.#discovery.getProviders(), ...this.#discovery.getControllers()]) {
      const { instance, token } = wrapper;
      if (typeof instance !== "object" || instance === null) continue;
      for (const key of scanner.getAllMethodNames(Object.getPrototypeOf(instance))) {
        const method = instance[key];
        for (const { name: given, pattern, options } of typeof method === "function" ? cronJobsOf(method) : []) {
          const reject = (cause: string): never => {
            throw new InvalidArgumentError(`failed to schedule ${instance.constructor.name}.${key}: ${cause}`);
          };
          if (!wrapper.isDependencyTreeStatic() || wrapper.isTransient) {
            reject("@ClusterCron requires the default scope, also of the providers that the class depends on");
          }
          const name = typeof given === "string" ? given : given(instance as never);
          const other = jobs.get(name);
          if (other !== undefined) {
            // An alias, or a class that several modules provide.
            const isSameProvider =
              other.instance === instance ||
              (other.token === token && other.instance.constructor === instance.constructor);
            if (isSameProvider && other.key === key && other.options === options && other.pattern === pattern) continue;
            const owner = `${other.instance.constructor.name}.${other.key}`;
            reject(
              `another method already has the job name ${name} (${owner}); for an inherited method, pass a function that derives the name from the provider`,
            );
          }
          jobs.set(name, { pattern, options, instance, key, token, run: (context) => instance[key](context) });
        }
      }
    }
    return jobs;
  }
}

/** Holds {@link Lifecycle}. It is separate because the hooks of a global module run last at shutdown. */
class QuorateLifecycleModule {}
Module({
  imports: [DiscoveryModule],
  providers: [
    {
      provide: Lifecycle,
      inject: [ModulesContainer, QuorateService, optionsToken, HttpAdapterHost, DiscoveryService],
      useFactory(...dependencies: ConstructorParameters<typeof Lifecycle>) {
        const [modules] = dependencies;
        // NestJS orders hooks by a module's distance from the root. Nearer than the root means last at startup and
        // first at shutdown, so jobs never see a provider that is not initialized or already destroyed. HTTP requests
        // can outlast `onModuleDestroy`, because an application may end its streams in that hook.
        for (const module of modules.values()) if (module.metatype === QuorateLifecycleModule) module.distance = -1;
        recordApplications();
        return new Lifecycle(...dependencies);
      },
    },
  ],
})(QuorateLifecycleModule);

/** NestJS 12 only logs the error of a hook, so `app.close()` resolves, and the exit code would hide the lost work. */
async function closeService(service: QuorateService): Promise<void> {
  try {
    await service.close();
  } catch (error) {
    process.once("exit", (code) => (process.exitCode = code || 1));
    throw error;
  }
}

const fromService = (provide: FactoryProvider["provide"], pick: (service: QuorateService) => unknown) => ({
  provide,
  inject: [QuorateService],
  useFactory: pick,
});

/**
 * The global module for NestJS 11 and 12. It provides {@link QuorateService}, {@link Client}, {@link Registry},
 * {@link QUORATE_FETCH} and, with the `config` option, {@link Config}.
 *
 * It registers the instance once the application or microservice listens. `app.close()` deregisters, drains and waits for jobs and lock
 * callbacks before any other shutdown hook runs, and closes the client after the server has stopped. SIGTERM and SIGINT
 * close the application and exit, unless it handles them itself. If the registration fails
 * permanently, the HTTP server emits `error`, which ends the process unless it is handled.
 */
// biome-ignore lint/complexity/noStaticOnlyClass: NestJS modules are classes
export class QuorateModule {
  /** Configures the module. Import it once, in the root module; a second import prevents the start. */
  static forRoot<T>(options: ServiceOptions<T> = {}): DynamicModule {
    return QuorateModule.forRootAsync({ useFactory: () => options });
  }

  /** Configures the module with options that depend on other providers. */
  static forRootAsync<T>({ imports = [], inject = [], useFactory }: QuorateModuleAsyncOptions<T>): DynamicModule {
    const providers: FactoryProvider[] = [
      { provide: optionsToken, inject, useFactory: useFactory as FactoryProvider["useFactory"] },
      {
        provide: QuorateService,
        inject: [optionsToken, ModulesContainer],
        useFactory(options: ServiceOptions, modules: ModulesContainer) {
          // Providers would get either service, and only one of them would be started.
          if ([...modules.values()].filter((module) => module.hasProvider(optionsToken)).length > 1) {
            throw new InvalidArgumentError(
              "failed to configure QuorateModule: forRoot() is imported more than once; the module is global, so keep it only in the root module",
            );
          }
          // `logger: false` leaves NestJS without a logger, which must not hide all warnings.
          return connectService({ ...options, logger: options.logger ?? (nestLogger.localInstance && logger) });
        },
      },
      {
        provide: Config,
        inject: [QuorateService, optionsToken],
        useFactory: (service: QuorateService, options: ServiceOptions) => options.config && service.config,
      },
      fromService(Client, (service) => service.client),
      fromService(Registry, (service) => service.registry),
      fromService(QUORATE_FETCH, (service) => service.fetch),
    ];
    const closer = fromService(
      Symbol("quorate:close"),
      (service): OnApplicationShutdown => ({ onApplicationShutdown: () => closeService(service) }),
    );
    return {
      module: QuorateModule,
      global: true,
      imports: [...imports, QuorateLifecycleModule],
      providers: [...providers, closer, { provide: "quorate:call", useValue: ++forRootCalls }],
      exports: providers.map(({ provide }) => provide),
    };
  }
}
Module({})(QuorateModule);
