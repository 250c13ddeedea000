// A name resolver for @grpc/grpc-js: `new SomeClient("quorate:///billing", ...)`. The caller passes in the module,
// because the resolver must be registered with the same copy of grpc-js that creates the channels.

import type { Timer } from "../../../lib/time/clock.ts";
import { grpcStatus } from "../../../sdk/for-recipes.ts";
import { InvalidArgumentError } from "../../../sdk/index.ts";
import { sharedState } from "../../../sdk/internal/copies.ts";
import { checkOptions } from "../../../sdk/internal/options.ts";
import { checkClient } from "../../internal/check-client.ts";
import { connectionError } from "../../internal/waiting.ts";
import { destinationOf, formatDestination } from "../calls/destination.ts";
import { authorityOf } from "../calls/grpc-channel.ts";
import type { GrpcMetadata, GrpcStatus } from "../calls/grpc-pool.ts";
import { intentOf, withRefusal } from "../calls/intended-instance.ts";
import type { Registry } from "../registry.ts";
import { groupByZone, weighByShare, type ZoneGroup } from "../resolver/locality.ts";
import { type LoadBalancingOptions, readListOptions } from "../resolver/resolve-options.ts";
import { maxStaleAfterCloseMs, type Resolver, savedAfterMs } from "../resolver/resolver.ts";
import { isPickFirst, toServiceConfig } from "./grpc-service-config.ts";
import { repeatByWeight } from "./grpc-weights.ts";
import { registerIntentPolicy, withIntentPolicy } from "./intent-policy.ts";
import { type GrpcAddress, Reachability } from "./reachability.ts";

interface GrpcEndpoint {
  readonly addresses: GrpcAddress[];
}

type StatusOr<T> = { readonly ok: true; readonly value: T } | { readonly ok: false; readonly error: GrpcStatus };

type Listener = (
  endpoints: StatusOr<GrpcEndpoint[]>,
  attributes: object,
  serviceConfig: StatusOr<unknown>,
  resolutionNote: string,
) => boolean;

interface ChannelOptions {
  readonly "grpc.service_config"?: string;
}

interface GrpcTarget {
  readonly authority?: string;
  readonly path: string;
}

type GrpcResolverModule = Parameters<typeof registerGrpcResolver>[0];

/**
 * Options of {@link registerGrpcResolver}.
 *
 * @experimental
 */
export interface GrpcResolverOptions extends Pick<LoadBalancingOptions, "nested" | "keepLast" | "preferredZones"> {
  /** Only endpoints for which this returns `true` are listed. Evaluated again on every change. */
  readonly filter?: NonNullable<LoadBalancingOptions["filter"]>;
  /** URI scheme of the targets. Default: `quorate`. */
  readonly scheme?: string | undefined;
  /** URI authority of the targets, to select one of several registries: `quorate://east/billing`. Default: none. */
  readonly authority?: string | undefined;
  /**
   * gRPC service config for the channels, in its JSON form. Unless it names a load-balancing policy, `round_robin` is
   * used. Default: the channel option `grpc.service_config`, if set.
   */
  readonly serviceConfig?: object | undefined;
  /**
   * Connect to this entry of `metadata.ports`, and skip instances without it. Default: `grpc` if the instance has that
   * entry, and otherwise its registered port.
   */
  readonly portName?: string | undefined;
}

interface Binding {
  readonly registry: Registry;
  readonly options: GrpcResolverOptions;
}

/** Registries by grpc-js copy, scheme and authority. */
const bindings = sharedState(
  globalThis,
  "grpc-resolvers",
  () => new WeakMap<GrpcResolverModule["experimental"], Map<string, Map<string, Binding>>>(),
);

/**
 * Registers `quorate:///SERVICE` as a grpc-js target. Channels track the service's instances and keep the last list
 * while the cluster is unreachable. With the `round_robin` policy, weights are honored to within 10%, provided that
 * every instance has at least 1% of the total weight.
 *
 * This is an adapter for libraries that create their own channels and accept only a target string. Your own clients use
 * {@link Registry.createGrpcChannel}: a name resolver sees no calls, so it cannot time out an attempt or eject a frozen
 * instance. It depends on the resolver API of grpc-js, which is itself experimental.
 *
 * With `preferredZones`, a channel receives the instances of the zones that get calls, in the ratio of their shares. When
 * one of its connections fails, the resolver connects to the instances of the preferred zones, and counts those that do
 * not accept as lost capacity. With the `pick_first` policy, the channel receives all instances, and the first zone in
 * its list is drawn by share.
 *
 * @param grpc The `@grpc/grpc-js` module, version 1.14 or later.
 * @returns A `Disposable` that unregisters the registry for channels created afterwards.
 * @throws {InvalidArgumentError} If grpc-js is older than 1.14.
 * @experimental
 *
 * @example
 * import * as grpc from "@grpc/grpc-js";
 * registerGrpcResolver(grpc, new Registry(client));
 * const channel = new grpc.Channel("quorate:///billing", grpc.credentials.createInsecure(), {});
 */
export function registerGrpcResolver(
  grpc: {
    // The class is typed `never`, because its type differs between grpc-js versions.
    readonly experimental: { registerResolver(scheme: string, resolver: never): void };
    readonly Metadata: new () => unknown;
  },
  registry: Registry,
  options: GrpcResolverOptions = {},
): Disposable {
  checkClient(registry.client);
  checkOptions(
    options,
    ["scheme", "authority", "serviceConfig", "portName", "filter", "nested", "keepLast", "preferredZones"],
    "registerGrpcResolver",
  );
  readListOptions(options);
  const { scheme = "quorate", authority = "" } = options;
  const { experimental } = grpc;
  // grpc-js does not export its version. This function was added with the listener interface that the resolver calls.
  if (!("statusOrFromValue" in experimental)) {
    throw new InvalidArgumentError(
      "failed to register the gRPC resolver: this copy of @grpc/grpc-js is older than 1.14. Upgrade it to 1.14 or later.",
    );
  }
  registerIntentPolicy(experimental);
  const schemes = bindings.get(experimental) ?? new Map<string, Map<string, Binding>>();
  const authorities = schemes.get(scheme) ?? new Map<string, Binding>();
  if (!schemes.has(scheme)) experimental.registerResolver(scheme, createResolverClass(grpc, authorities) as never);
  bindings.set(experimental, schemes.set(scheme, authorities));
  const binding: Binding = { registry, options };
  authorities.set(authority, binding);
  return {
    [Symbol.dispose]: () => {
      if (authorities.get(authority) === binding) authorities.delete(authority);
    },
  };
}

function createResolverClass(grpc: GrpcResolverModule, authorities: ReadonlyMap<string, Binding>) {
  return class extends ChannelResolver {
    constructor(target: GrpcTarget, listener: Listener, channelOptions: ChannelOptions = {}) {
      super(grpc, () => authorities.get(target.authority ?? ""), target, listener, channelOptions);
    }
  };
}

const serviceOf = ({ path }: GrpcTarget): string => path.replace(/^\//, "");

/** Resolves one service for one channel. Implements the `Resolver` interface of grpc-js. */
class ChannelResolver {
  readonly #grpc: GrpcResolverModule;
  readonly #binding: () => Binding | undefined;
  readonly #service: string;
  readonly #listener: Listener;
  /** The service config of the channel, as JSON. grpc-js ignores it once a resolver supplies one. */
  readonly #channelConfig: string | undefined;
  #resolver: Resolver | undefined;
  /** The last list passed to the channel, as JSON. */
  #lastSent: string | undefined;
  /** By the address of a connection; see `intentOf`. */
  #intents: ReadonlyMap<string, string | undefined> = new Map();
  #timer: Timer | undefined;
  #reachability: Reachability | undefined;
  /** Decides the zone of a `pick_first` channel. It is drawn once, so that the order of the list is stable. */
  #draw = 0;

  constructor(
    grpc: GrpcResolverModule,
    binding: () => Binding | undefined,
    target: GrpcTarget,
    listener: Listener,
    channelOptions: ChannelOptions,
  ) {
    this.#grpc = grpc;
    this.#binding = binding;
    this.#service = serviceOf(target);
    this.#listener = listener;
    this.#channelConfig = channelOptions["grpc.service_config"];
  }

  static getDefaultAuthority(target: GrpcTarget): string {
    return authorityOf(serviceOf(target));
  }

  /**
   * Starts watching unless already started. grpc-js calls it again after a connection has failed. Never calls the
   * listener synchronously.
   */
  updateResolution(): void {
    if (this.#resolver !== undefined) {
      this.#reachability?.check();
      return;
    }
    const binding = this.#binding();
    if (binding === undefined) {
      process.nextTick(() => this.#fail("no registry is registered for this target", toServiceConfig({})));
      return;
    }
    const { registry, options } = binding;
    const serviceConfig = toServiceConfig(options.serviceConfig ?? JSON.parse(this.#channelConfig ?? "{}"));
    let resolver: Resolver;
    try {
      resolver = registry.createResolver(this.#service, options);
    } catch (error) {
      // For example, a target without a service name. Throwing here would crash the process.
      process.nextTick(() => this.#fail((error as Error).message, serviceConfig));
      return;
    }
    this.#resolver = resolver;
    this.#draw = registry.client.random.next();
    const show = (): void => {
      if (this.#resolver !== resolver) return;
      this.#timer?.cancel();
      this.#show(resolver, serviceConfig, options);
    };
    // Report the initial list, even if it is empty, and then every change.
    resolver.whenReady(
      () => {
        if (this.#resolver !== resolver) return;
        const addresses = (): readonly GrpcAddress[] =>
          entriesOf(resolver, options.portName)
            .filter(({ zone }) => zone !== undefined && options.preferredZones?.includes(zone))
            .map(({ address }) => address);
        if (options.preferredZones?.length)
          this.#reachability = new Reachability(registry.client.clock, addresses, show);
        show();
        resolver.on("change", show);
        resolver.once("close", () => {
          if (this.#resolver === resolver) this.#onClientClosed(resolver, serviceConfig);
        });
      },
      (error) => {
        if (this.#resolver === resolver) this.#fail(`${this.#service}: ${error.message}`, serviceConfig);
      },
    );
    // When the timer fires, calls fail with UNAVAILABLE instead of waiting, and can be retried.
    this.#timer = registry.client.clock.setTimer(savedAfterMs, async () => {
      // If a cached list exists, it reaches the channel through `whenReady`.
      if ((await resolver.useSaved()) || this.#resolver !== resolver) return;
      const reason = connectionError(registry.client)?.message ?? "no response from the cluster";
      this.#fail(`failed to resolve ${this.#service}: ${reason}`, serviceConfig);
    });
  }

  /** Stops watching. `updateResolution` is called again when an idle channel is reused. */
  destroy(): void {
    this.#timer?.cancel();
    this.#reachability?.close();
    this.#reachability = undefined;
    const resolver = this.#resolver;
    this.#resolver = undefined;
    this.#lastSent = undefined;
    void resolver?.close();
  }

  #onClientClosed({ client }: Resolver, serviceConfig: object): void {
    this.#reachability?.close();
    this.#timer = client.clock.setTimer(maxStaleAfterCloseMs, () => {
      this.#send([], serviceConfig);
      this.#fail(`failed to resolve ${this.#service}: the client is closed`, serviceConfig);
    });
  }

  #show(resolver: Resolver, serviceConfig: object, { preferredZones = [], portName }: GrpcResolverOptions): void {
    const all = entriesOf(resolver, portName);
    this.#intents = new Map(
      all.map(({ address, intent }) => [formatDestination(address).replace(/^unix:/, ""), intent]),
    );
    const reachable = all.filter(({ address }) => this.#reachability?.isReachable(address) ?? true);
    // Without a reachable instance the channel gets all, so that its calls report why they cannot connect.
    const groups = groupByZone(reachable.some(({ weight }) => weight > 0) ? reachable : all, preferredZones);
    const addresses = isPickFirst(serviceConfig)
      ? drawnFirst(groups, this.#draw).flatMap(({ instances }) => repeated(instances))
      : repeated(groups.filter(({ share }) => share > 0).flatMap(weighByShare));
    const endpoints = addresses.map((address) => ({ addresses: [address] }));
    const text = JSON.stringify(endpoints);
    // grpc-js restarts its round robin on every update, so unchanged lists are not sent.
    const isChanged = text !== this.#lastSent;
    const hadSome = this.#lastSent !== undefined && this.#lastSent !== emptyList;
    this.#lastSent = text;
    if (isChanged && (text !== emptyList || hadSome)) this.#send(endpoints, serviceConfig);
    // With only an empty list, the round_robin policy of grpc-js queues calls forever. An error makes it fail them.
    if (text === emptyList) this.#fail(resolver.describeEmptyList(), serviceConfig);
  }

  #withIntents(serviceConfig: object): object {
    return withIntentPolicy(serviceConfig, (address) => this.#intents.get(address));
  }

  #send(endpoints: GrpcEndpoint[], given: object): void {
    const serviceConfig = this.#withIntents(given);
    this.#listener({ ok: true, value: endpoints }, {}, { ok: true, value: serviceConfig }, "");
  }

  #fail(details: string, serviceConfig: object): void {
    const metadata = new this.#grpc.Metadata() as GrpcMetadata;
    const error: GrpcStatus = { code: grpcStatus.unavailable, details, metadata };
    this.#listener({ ok: false, error }, {}, { ok: true, value: this.#withIntents(serviceConfig) }, details);
  }
}

const emptyList = "[]";

interface LocatedEntry {
  readonly address: GrpcAddress;
  readonly weight: number;
  readonly zone: string | undefined;
  readonly intent: string | undefined;
}

/** Converts the endpoints. TCP addresses without a port are unusable and omitted. */
function entriesOf({ endpoints }: Resolver, portName: string | undefined): LocatedEntry[] {
  return endpoints.flatMap((endpoint) => {
    if (portName !== undefined && !endpoint.ports.has(portName)) return [];
    const destination = destinationOf(endpoint, portName ?? "grpc");
    if ("port" in destination && destination.port === undefined) return [];
    const { weight, zone } = endpoint;
    const intent = intentOf(endpoint, destination);
    return [{ address: destination as GrpcAddress, weight, zone, intent: intent && withRefusal(intent) }];
  });
}

const repeated = (entries: readonly LocatedEntry[]): readonly GrpcAddress[] =>
  repeatByWeight(entries.map(({ address, weight }) => ({ entry: address, weight })));

/** Moves the group to the front whose share covers `draw`, a number from 0 to 1. */
function drawnFirst<T>(groups: readonly ZoneGroup<T>[], draw: number): readonly ZoneGroup<T>[] {
  let covered = 0;
  for (const group of groups) {
    covered += group.share;
    if (draw < covered) return [group, ...groups.filter((other) => other !== group)];
  }
  return groups;
}
