// Lets @grpc/grpc-js find services here: `new SomeClient("quorate:///billing", ...)`. grpc-js is handed in rather than
// imported, because the resolver has to be known to the very copy that makes the channels, and because programs without
// gRPC should not load it.
//
// grpc-js calls its resolver API experimental and changed it in 1.14: until then a listener was an object with two
// methods, since then it is one function that takes a result or an error. Both are spoken here.
import { disconnection } from "../internal/waiting.ts";
import type { Endpoint } from "./endpoint.ts";
import { repeatByWeight } from "./grpc-weights.ts";
import { byNearness, type Locality } from "./locality.ts";
import type { Registry } from "./registry.ts";
import { type ResolveOptions, type Resolver, savedAfterMs } from "./resolver.ts";

/** Addresses as grpc-js has them. */
type GrpcAddress = { readonly host: string; readonly port: number } | { readonly path: string };
interface GrpcEndpoint {
  readonly addresses: GrpcAddress[];
}

interface GrpcStatus {
  readonly code: number;
  readonly details: string;
  readonly metadata: unknown;
}

type StatusOr<T> = { readonly ok: true; readonly value: T } | { readonly ok: false; readonly error: GrpcStatus };

/** The listener of grpc-js up to 1.13. */
interface ListenerObject {
  onSuccessfulResolution(
    endpoints: GrpcEndpoint[],
    serviceConfig: unknown,
    serviceConfigError: null,
    configSelector: null,
    attributes: object,
  ): void;
  onError(error: GrpcStatus): void;
}

/** The listener of grpc-js from 1.14 on. */
type ListenerFunction = (
  endpoints: StatusOr<GrpcEndpoint[]>,
  attributes: object,
  serviceConfig: StatusOr<unknown>,
  resolutionNote: string,
) => boolean;

interface GrpcTarget {
  readonly authority?: string;
  readonly path: string;
}

/** What is used of the module `@grpc/grpc-js`. */
export interface GrpcModule {
  readonly experimental: {
    // The parameter differs between versions of grpc-js; whatever it is, it gets one that works with it.
    registerResolver(scheme: string, resolver: never): void;
  };
  readonly Metadata: new () => unknown;
}

export interface GrpcResolverOptions extends ResolveOptions {
  /** Scheme of the targets. Default `quorate`. */
  readonly scheme?: string;
  /** Authority of the targets, where a program has more than one registry: `quorate://east/billing`. Default: none. */
  readonly authority?: string;
  /** gRPC service config for the channels. Default: the policy `round_robin`. */
  readonly serviceConfig?: object;
}

const unavailable = 14;
const roundRobinConfig = { loadBalancingConfig: [{ round_robin: {} }], methodConfig: [] };

interface Home {
  readonly registry: Registry;
  readonly options: GrpcResolverOptions;
}

/** Registries by authority, for each copy of grpc-js and each scheme. */
const homes = new WeakMap<GrpcModule["experimental"], Map<string, Map<string, Home>>>();

/**
 * Makes `quorate:///SERVICE` a target that grpc-js understands. Channels follow the service's instances: new ones are
 * used, vanished ones are dropped, and while the cluster cannot be reached they keep what they have. With the policy
 * `round_robin` weights count, within 10 %, as long as no instance wants less than a hundredth of the calls. What `strategy`
 * and `backoff` say does not count here.
 *
 * With `near` a channel is given the instances of the nearest zone that has any, and no others: it cannot tell that all of
 * them fail, so it leaves the zone only when they are off the list. With the policy `pick_first` it is given all, the nearest
 * first, and tries them in that order.
 *
 * @returns Undoes it for channels made later.
 *
 * @example
 * import * as grpc from "@grpc/grpc-js";
 * registerGrpcResolver(grpc, new Registry(client));
 * const channel = new grpc.Channel("quorate:///billing", grpc.credentials.createInsecure(), {});
 */
export function registerGrpcResolver(
  grpc: GrpcModule,
  registry: Registry,
  options: GrpcResolverOptions = {},
): () => void {
  const { scheme = "quorate", authority = "" } = options;
  const { experimental } = grpc;
  let schemes = homes.get(experimental);
  if (schemes === undefined) {
    schemes = new Map();
    homes.set(experimental, schemes);
  }
  let authorities = schemes.get(scheme);
  if (authorities === undefined) {
    authorities = new Map();
    schemes.set(scheme, authorities);
    experimental.registerResolver(scheme, createResolverClass(grpc, authorities) as never);
  }
  const home: Home = { registry, options };
  authorities.set(authority, home);
  const known = authorities;
  return () => {
    if (known.get(authority) === home) known.delete(authority);
  };
}

function createResolverClass(grpc: GrpcModule, authorities: ReadonlyMap<string, Home>) {
  return class QuorateGrpcResolver {
    readonly #following: Following;

    constructor(target: GrpcTarget, listener: ListenerObject | ListenerFunction) {
      this.#following = new Following(
        () => authorities.get(target.authority ?? ""),
        serviceOf(target),
        new Listener(listener, () => new grpc.Metadata()),
      );
    }

    updateResolution(): void {
      this.#following.start();
    }

    destroy(): void {
      this.#following.stop();
    }

    /** grpc-js makes a URL and a header of it, so what has no place in a host name (the slash of `shop/billing`) goes. */
    static getDefaultAuthority(target: GrpcTarget): string {
      return serviceOf(target).replace(/[^A-Za-z0-9._-]/g, "-");
    }
  };
}

const serviceOf = ({ path }: GrpcTarget): string => path.replace(/^\//, "");

/** Both listeners of grpc-js as one. */
class Listener {
  readonly #listener: ListenerObject | ListenerFunction;
  readonly #createMetadata: () => unknown;

  constructor(listener: ListenerObject | ListenerFunction, createMetadata: () => unknown) {
    this.#listener = listener;
    this.#createMetadata = createMetadata;
  }

  show(endpoints: GrpcEndpoint[], serviceConfig: object): void {
    if (typeof this.#listener === "function") {
      this.#listener({ ok: true, value: endpoints }, {}, { ok: true, value: serviceConfig }, "");
    } else this.#listener.onSuccessfulResolution(endpoints, serviceConfig, null, null, {});
  }

  fail(details: string, serviceConfig: object): void {
    const error: GrpcStatus = { code: unavailable, details, metadata: this.#createMetadata() };
    if (typeof this.#listener === "function") {
      this.#listener({ ok: false, error }, {}, { ok: true, value: serviceConfig }, details);
    } else this.#listener.onError(error);
  }
}

/** One channel's view of a service. */
class Following {
  readonly #home: () => Home | undefined;
  readonly #service: string;
  readonly #listener: Listener;
  #resolver: Resolver | undefined;
  /** The list that the channel was given last. */
  #told: string | undefined;
  #timer: NodeJS.Timeout | undefined;

  constructor(home: () => Home | undefined, service: string, listener: Listener) {
    this.#home = home;
    this.#service = service;
    this.#listener = listener;
  }

  /**
   * Begins to follow, or does nothing: grpc-js asks for a new resolution whenever a connection fails, and whatever
   * changes is passed on without being asked for. The listener is never called from within.
   */
  start(): void {
    if (this.#resolver !== undefined) return;
    const home = this.#home();
    if (home === undefined) {
      process.nextTick(() => this.#listener.fail("no registry is known for this target", roundRobinConfig));
      return;
    }
    const { registry, options } = home;
    const { serviceConfig = roundRobinConfig } = options;
    let resolver: Resolver;
    try {
      resolver = registry.createResolver(this.#service, options);
    } catch (error) {
      // A target without a service, for instance. What is thrown here would end the process.
      process.nextTick(() => this.#listener.fail((error as Error).message, serviceConfig));
      return;
    }
    this.#resolver = resolver;
    const show = (): void => {
      if (this.#resolver !== resolver) return;
      clearTimeout(this.#timer);
      this.#show(resolver, serviceConfig, options.near);
    };
    // First the state as it is, whatever it is; from then on every change of it.
    resolver.whenReady(
      () => {
        show();
        resolver.on("change", show);
      },
      (error) => {
        if (this.#resolver === resolver) this.#listener.fail(`${this.#service}: ${error.message}`, serviceConfig);
      },
    );
    this.#timer = setTimeout(async () => {
      // Where there is a list from earlier, `show` hears of it.
      if ((await resolver.useSaved()) || this.#resolver !== resolver) return;
      const reason = disconnection(registry.client)?.message ?? "no answer yet";
      this.#listener.fail(
        `${this.#service}: the cluster does not say where its instances are: ${reason}`,
        serviceConfig,
      );
    }, savedAfterMs);
    // Then calls are told that there is no list yet, instead of waiting on. They may come again.
    this.#timer.unref();
  }

  /** Ends it. `start` may begin it anew: a channel that was idle for long does that. */
  stop(): void {
    clearTimeout(this.#timer);
    const resolver = this.#resolver;
    this.#resolver = undefined;
    this.#told = undefined;
    void resolver?.close();
  }

  #show(resolver: Resolver, serviceConfig: object, near: Locality | undefined): void {
    const groups = byNearness(resolver.list.flatMap(toGrpcEndpoint), near);
    const endpoints = (isPickFirst(serviceConfig) ? groups : groups.slice(0, 1)).flatMap(repeatByWeight);
    const text = JSON.stringify(endpoints);
    // grpc-js begins its round anew with each list: it gets none that says the same.
    const isNews = text !== this.#told;
    const hadSome = this.#told !== undefined && this.#told !== nobody;
    this.#told = text;
    if (isNews && (text !== nobody || hadSome)) this.#listener.show([...endpoints], serviceConfig);
    // After an empty list alone, grpc-js's round_robin would let calls wait for ever; after an error it fails them.
    if (text === nobody) this.#listener.fail(`${this.#service} has no instances`, serviceConfig);
  }
}

/** An empty list, as it is told. */
const nobody = "[]";

/** Whether a channel tries its addresses in their order instead of using all of them. */
function isPickFirst(serviceConfig: object): boolean {
  const { loadBalancingConfig } = serviceConfig as { readonly loadBalancingConfig?: unknown };
  const [policy] = Array.isArray(loadBalancingConfig) ? (loadBalancingConfig as readonly unknown[]) : [];
  // Without a policy grpc-js takes this one.
  return policy === undefined || (typeof policy === "object" && policy !== null && "pick_first" in policy);
}

interface LocatedEntry {
  readonly entry: GrpcEndpoint;
  readonly weight: number;
  readonly zone: string | undefined;
}

/** An address without a port cannot be connected to and is left out. */
function toGrpcEndpoint({ address, host, port, weight, zone }: Endpoint): LocatedEntry[] {
  const weighted = (of: GrpcAddress) => [{ entry: { addresses: [of] }, weight, zone }];
  if (address.startsWith("unix:")) return weighted({ path: address.replace(/^unix:(\/\/)?/, "") });
  return port === undefined ? [] : weighted({ host, port });
}
