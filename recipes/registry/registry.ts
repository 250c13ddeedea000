// Where services are found: instances register, clients resolve. The layout is that of Go's naming/endpoints, so Go's
// gRPC resolver sees what we register and we see what Go registers.
import type { Client, SchemaOutput, StandardSchema } from "../../sdk/index.ts";
import type { WaitOptions } from "../internal/waiting.ts";
import { type SessionInit, type Sessions, sessionsOf } from "../session/session-source.ts";
import { Catalog, type CatalogOptions, type ServicesOptions } from "./catalog.ts";
import { askToDrain, askToResume, type DrainResult, type InstanceRef } from "./drain.ts";
import { type InstanceInspection, inspectInstances } from "./inspection.ts";
import { type RegisterOptions, Registration } from "./registration.ts";
import { type ResolveOptions, Resolver } from "./resolver.ts";
import { ServiceList } from "./service-list.ts";

export interface RegistryOptions {
  /** The session to register under. Default: the one that the recipes of the client share. */
  readonly session?: SessionInit | undefined;
  /**
   * Folder that keeps the last list of each service that was resolved, for programs that start while the cluster is away: then
   * `resolve` takes it from there after 5 s, or what `timeout` says, with a warning; `savedAt` and `staleForMs()` tell its age.
   * Give each cluster, and each namespace, a folder of its own, and connect the client with `lazy: true`, or it does not start
   * without the cluster. Default: none.
   */
  readonly cacheDir?: string | undefined;
}

/**
 * Registers and resolves instances of services.
 *
 * @example
 * const registry = new Registry(client);
 * await using registration = await registry.register({ service: "billing", address: "10.0.0.7", port: 8443 });
 *
 * @example Elsewhere
 * await using billing = await registry.resolve("billing");
 * console.log(billing.endpoints.map(({ address }) => address));
 */
export class Registry {
  readonly client: Client;
  readonly #sessions: Sessions;
  readonly #cacheDir: string | undefined;

  constructor(client: Client, options: RegistryOptions = {}) {
    this.client = client;
    this.#sessions = sessionsOf(client, options.session);
    this.#cacheDir = options.cacheDir;
  }

  /** @internal A resolver that may have no list yet. */
  createResolver(service: string, options: ResolveOptions): Resolver {
    return new Resolver(this.client, service, options, this.#cacheDir);
  }

  /**
   * Lists an instance. Resolves once it is listed, with a `check` once that has passed for the first time. What was
   * registered under the same id before is replaced.
   *
   * @throws {WaitTimeoutError} after `timeout`, with what was in the way; without it, it waits as long as it takes. Nothing
   *   stays listed.
   */
  async register(options: RegisterOptions & WaitOptions): Promise<Registration> {
    const { signal, timeout, ...rest } = options;
    const registration = new Registration(this.client, this.#sessions, rest);
    await registration.start({ signal, timeout });
    return registration;
  }

  /**
   * A live list of a service's instances. Resolves with the first list, be it empty.
   *
   * @throws {WaitTimeoutError} after `timeout`, with what was in the way; without it, it waits for the cluster as long as it
   *   takes.
   */
  async resolve<S extends StandardSchema>(
    service: string,
    options: ResolveOptions<S> & WaitOptions & { readonly metadata: S },
  ): Promise<Resolver<SchemaOutput<S>>>;
  async resolve(service: string, options?: Omit<ResolveOptions, "metadata"> & WaitOptions): Promise<Resolver>;
  async resolve(service: string, options: ResolveOptions & WaitOptions = {}): Promise<Resolver> {
    const { signal, timeout, ...rest } = options;
    return started(this.createResolver(service, rest), { signal, timeout });
  }

  /**
   * One look at who is registered for a service and for how long yet, for people and their tools: every process by itself,
   * with its lease.
   */
  async inspect(service: string, options: WaitOptions = {}): Promise<readonly InstanceInspection[]> {
    return inspectInstances(this.client, service, options);
  }

  /**
   * Has an instance taken off its list from outside, while its process goes on serving: for people who look after a program
   * that is not theirs. `instance` comes from {@link inspect}. Waits for the answer of its process, for 3 s or what `timeout` says.
   *
   * It stays off the list until {@link resume}, or until the program registers anew, as it does when it is started again.
   *
   * @example
   * const [first] = await registry.inspect("billing");
   * if (first !== undefined) console.log(await registry.drain(first));
   */
  async drain(instance: InstanceRef, options: WaitOptions = {}): Promise<DrainResult> {
    return askToDrain(this.client, instance, options);
  }

  /** Has an instance put back that {@link drain} took off its list. `instance` is what was given there. */
  async resume(instance: InstanceRef, options: WaitOptions = {}): Promise<DrainResult> {
    return askToResume(this.client, instance, options);
  }

  /**
   * A live list of the services that have instances. Resolves with the first list, be it empty. A role needs to read
   * everything below `prefix`.
   *
   * @throws {WaitTimeoutError} as {@link resolve}.
   */
  async services(options: ServicesOptions & WaitOptions = {}): Promise<ServiceList> {
    return started(new ServiceList(this.client, options), options);
  }
  /**
   * The live instances of all services, for programs that answer for every service: one watch, however many there are.
   * Resolves with the first list, be it empty. A role needs to read everything below `prefix`.
   *
   * @throws {WaitTimeoutError} as {@link resolve}.
   */
  async catalog(options: CatalogOptions & WaitOptions = {}): Promise<Catalog> {
    return started(new Catalog(this.client, options), options);
  }
}

/** What follows the store, once it has answered. */
async function started<T extends { start(options: WaitOptions): Promise<void>; close(): Promise<void> }>(
  follower: T,
  options: WaitOptions,
): Promise<T> {
  try {
    await follower.start(options);
  } catch (error) {
    await follower.close();
    throw error;
  }
  return follower;
}
