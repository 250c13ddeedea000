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
  Locks,
  type Logger,
  QuorateService,
  Registry,
  type ScheduleContext,
  type ServiceOptions,
  schedule,
} from "../everything.ts";
import { cronJobsOf, QUORATE_FETCH } from "./decorators.ts";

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
const nestLogger = new NestLogger("Quorate");
const withFields = (fields: object, message: string): string => {
  const { reason } = fields as { readonly reason?: unknown };
  return typeof reason === "string" ? `${message}: ${reason}` : message;
};
const logger: Logger = {
  // NestJS prints debug messages by default, and the client has one for each connection attempt.
  debug: () => undefined,
  // The client's status changes have no message of their own.
  info: (fields, message) =>
    nestLogger.log("status" in fields ? `the client is ${fields.status}` : withFields(fields, message)),
  warn: (fields, message) => nestLogger.warn(withFields(fields, message)),
  error: (fields, message) => nestLogger.error(withFields(fields, message)),
};

/** Starts the registration and the cron jobs, and drains before the application's own shutdown hooks. */
class Lifecycle implements OnApplicationBootstrap, OnModuleDestroy {
  readonly #service: QuorateService;
  readonly #signals: readonly NodeJS.Signals[];
  readonly #host: HttpAdapterHost;
  readonly #discovery: DiscoveryService;
  #removeSignalHandlers: (() => void) | undefined;

  constructor(service: QuorateService, options: ServiceOptions, host: HttpAdapterHost, discovery: DiscoveryService) {
    this.#service = service;
    this.#signals = options.signals ?? ["SIGTERM", "SIGINT"];
    this.#host = host;
    this.#discovery = discovery;
  }

  onApplicationBootstrap(): void {
    this.#startCronJobs();
    const adapter = this.#host.httpAdapter;
    // A standalone application or microservice has no HTTP server.
    if (!adapter) return;
    // From `beforeClose` on, the option `return503OnClosing` rejects requests, so the drain must precede it.
    const beforeClose = adapter.beforeClose?.bind(adapter);
    adapter.beforeClose = async () => {
      await this.onModuleDestroy();
      await beforeClose?.();
    };
    // Not the server's `listening` event, which test clients such as supertest also cause.
    this.#host.listen$.subscribe(() => {
      this.#handleUnclaimedSignals();
      this.#service.registerInBackground(adapter.getHttpServer());
    });
  }

  async onModuleDestroy(): Promise<void> {
    this.#removeSignalHandlers?.();
    await this.#service.drain();
  }

  /**
   * A module cannot close its application, so `enableShutdownHooks` or `gracefulShutdown` should handle the signals. If
   * neither does, the process still drains and finishes its requests, without the application's hooks.
   */
  #handleUnclaimedSignals(): void {
    const onSignal = (signal: NodeJS.Signals): void => {
      if (process.listenerCount(signal) > 0) return;
      this.#removeSignalHandlers?.();
      void this.#service.handleSignals(this.#host.httpAdapter).shutdown();
    };
    // First in line, so that other one-time listeners are still there to be counted.
    for (const signal of this.#signals) process.prependOnceListener(signal, onSignal);
    this.#removeSignalHandlers = () => {
      for (const signal of this.#signals) process.off(signal, onSignal);
    };
  }

  #startCronJobs(): void {
    const scanner = new MetadataScanner();
    const methods = new Map<string, unknown>();
    for (const wrapper of [...this.#discovery.getProviders(), ...this.#discovery.getControllers()]) {
      const { instance } = wrapper;
      if (typeof instance !== "object" || instance === null) continue;
      for (const key of scanner.getAllMethodNames(Object.getPrototypeOf(instance))) {
        const method = instance[key];
        for (const { name, pattern, options } of typeof method === "function" ? cronJobsOf(method) : []) {
          const reject = (cause: string): never => {
            throw new InvalidArgumentError(`failed to schedule ${instance.constructor.name}.${key}: ${cause}`);
          };
          if (!wrapper.isDependencyTreeStatic() || wrapper.isTransient) {
            reject("@ClusterCron requires the default scope, also of the providers that the class depends on");
          }
          // An alias, or a class that several modules provide.
          if (methods.get(name) === method) continue;
          if (methods.has(name)) reject(`another method already has the job name ${name}`);
          methods.set(name, method);
          const run = (context: ScheduleContext): unknown => instance[key](context);
          const job = schedule(this.#service.client, name, pattern, run, options);
          job.on("failure", (error) => nestLogger.error(`job ${name} failed: ${error}`, (error as Error)?.stack));
          this.#service.addWorker(job);
        }
      }
    }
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
      useFactory(modules: ModulesContainer, ...dependencies: ConstructorParameters<typeof Lifecycle>) {
        // NestJS orders hooks by a module's distance from the root. Nearer than the root means last at startup and
        // first at shutdown, so jobs and requests never see a provider that is not initialized or already destroyed.
        for (const module of modules.values()) if (module.metatype === QuorateLifecycleModule) module.distance = -1;
        return new Lifecycle(...dependencies);
      },
    },
  ],
})(QuorateLifecycleModule);

const fromService = (provide: FactoryProvider["provide"], pick: (service: QuorateService) => unknown) => ({
  provide,
  inject: [QuorateService],
  useFactory: pick,
});

/**
 * The global module for NestJS 11 and 12. It provides {@link QuorateService}, {@link Client}, {@link Registry},
 * {@link Locks}, {@link QUORATE_FETCH} and, with the `config` option, {@link Config}.
 *
 * It registers the instance once the application listens. `app.close()` deregisters, drains and stops the cron jobs
 * before any other shutdown hook runs, and closes the client after the server has stopped. If the registration fails
 * permanently, the HTTP server emits `error`, which ends the process unless it is handled.
 */
// biome-ignore lint/complexity/noStaticOnlyClass: NestJS modules are classes
export class QuorateModule {
  /** Configures the module. Import it once, in the root module. */
  static forRoot<T>(options: ServiceOptions<T> = {}): DynamicModule {
    return QuorateModule.forRootAsync({ useFactory: () => options });
  }

  /** Configures the module with options that depend on other providers. */
  static forRootAsync<T>({ imports = [], inject = [], useFactory }: QuorateModuleAsyncOptions<T>): DynamicModule {
    const providers: FactoryProvider[] = [
      { provide: optionsToken, inject, useFactory: useFactory as FactoryProvider["useFactory"] },
      {
        provide: QuorateService,
        inject: [optionsToken],
        useFactory: (options: ServiceOptions) => connectService({ logger, ...options }),
      },
      {
        provide: Config,
        inject: [QuorateService, optionsToken],
        useFactory: (service: QuorateService, options: ServiceOptions) => options.config && service.config,
      },
      fromService(Client, (service) => service.client),
      fromService(Registry, (service) => service.registry),
      fromService(Locks, (service) => service.locks),
      fromService(QUORATE_FETCH, (service) => service.fetch),
    ];
    const closer = fromService(
      Symbol("quorate:close"),
      (service): OnApplicationShutdown => ({ onApplicationShutdown: () => service.close() }),
    );
    return {
      module: QuorateModule,
      global: true,
      imports: [...imports, QuorateLifecycleModule],
      providers: [...providers, closer],
      exports: providers.map(({ provide }) => provide),
    };
  }
}
Module({})(QuorateModule);
