// A grpc-js channel that balances, times out and retries calls itself. A name resolver cannot: it never sees a call,
// and the retry policy of grpc-js has no timeout per attempt and cannot tell whether a call was sent.

import { globalClock } from "../../../lib/time/global-clock.ts";
import { maxTimerMs } from "../../../lib/time/timers.ts";
import { grpcStatus } from "../../../sdk/for-recipes.ts";
import { checkOptions } from "../../../sdk/internal/options.ts";
import type { ServiceEndpoint } from "../catalog/endpoint.ts";
import { checkedService } from "../records/endpoint-record.ts";
import { destinationOf, formatDestination } from "./destination.ts";
import { EndpointGroups } from "./endpoint-groups.ts";
import { BalancedCall, type CallContext } from "./grpc-call.ts";
import { type MethodTraits, readMethods, unknownMethod } from "./grpc-methods.ts";
import {
  connectivityState,
  type GrpcCall,
  type GrpcChannel,
  type GrpcMetadata,
  InstanceChannel,
  type ParentCall,
} from "./grpc-pool.ts";
import { intentOf } from "./intended-instance.ts";
import {
  type ResolverFactory,
  ServiceCaller,
  type ServiceCallOptions,
  serviceCallOptionNames,
  toCallPolicy,
} from "./service-caller.ts";

/** The subset of the `@grpc/grpc-js` module that {@link Registry.createGrpcChannel} uses. `C` is its `Channel`. */
export interface GrpcModule<C> {
  /** The module's export `Channel`. */
  readonly Channel: new (
    target: string,
    credentials: never,
    options: never,
  ) => C;
  /** The module's export `Metadata`. */
  readonly Metadata: new () => unknown;
  /** The module's export `credentials`. */
  readonly credentials: {
    /** Returns credentials without TLS. */
    createInsecure(): unknown;
  };
}

/** Options of {@link Registry.createGrpcChannel}. */
export interface GrpcChannelOptions extends ServiceCallOptions {
  /**
   * The service definition, or an array of several, from proto-loader, ts-proto, `grpc-tools` or nice-grpc. It shows
   * which methods are unary and which have an `idempotency_level`. Other methods get no timeout and no retries.
   */
  readonly definition: object;
  /** More methods that may be executed twice, as names (`"GetInvoice"`) or paths (`"/shop.Billing/GetInvoice"`). */
  readonly idempotentMethods?: readonly string[] | undefined;
  /**
   * The `ChannelCredentials` of grpc-js. With TLS, an instance's certificate must contain the service name, with `-`
   * for characters such as `/`, or the `grpc.default_authority` of `channelOptions`. Default: insecure.
   */
  readonly channelCredentials?: object | undefined;
  /** The `ChannelOptions` of grpc-js for the connection to each instance, such as message sizes and keepalive. */
  readonly channelOptions?: { readonly [name: string]: unknown } | undefined;
}

/** grpc-js uses the authority in a URL and a header, so characters that are invalid in a host name are replaced. */
export const authorityOf = (service: string): string => service.replace(/[^A-Za-z0-9._-]/g, "-");

/** The bits of `grpc.propagate`. */
const propagate = { deadline: 1, cancellation: 8, defaults: 0xffff } as const;

export function createBalancedChannel<C>(
  grpc: GrpcModule<C>,
  service: string,
  createResolver: ResolverFactory,
  options: GrpcChannelOptions,
): C {
  const names = ["definition", "idempotentMethods", "channelCredentials", "channelOptions", ...serviceCallOptionNames];
  checkOptions(options, names, "createGrpcChannel");
  const methods = readMethods(options?.definition, options?.idempotentMethods ?? []);
  const { channelCredentials = grpc.credentials.createInsecure(), channelOptions = {} } = options;
  const authority = channelOptions["grpc.default_authority"] ?? authorityOf(checkedService(service));
  const instanceOptions = {
    "grpc.default_authority": authority,
    "grpc.ssl_target_name_override": authority,
    "grpc.enable_http_proxy": 0,
    "grpc.service_config_disable_resolution": 1,
    // The default of 2 minutes would keep a recovered instance out for much longer than its ejection.
    "grpc.max_reconnect_backoff_ms": 5000,
    // An instance that restarts at the same address must not inherit the reconnect backoff of its predecessor.
    "grpc.use_local_subchannel_pool": 1,
    ...channelOptions,
  };
  const open = (target: string) => new grpc.Channel(target, channelCredentials as never, instanceOptions as never);
  const createMetadata = () => new grpc.Metadata() as GrpcMetadata;
  const balanced = new BalancedChannel(service, methods, createResolver, options, {
    open: (target) => open(target) as GrpcChannel,
    createMetadata,
  });
  // A real channel supplies the class, the target and the channelz entry. It stays idle and never resolves its target.
  const shell = open(`dns:${authority}`) as C & GrpcChannel;
  const closeShell = shell.close.bind(shell);
  return Object.assign(shell, {
    createCall: balanced.createCall.bind(balanced),
    getConnectivityState: balanced.getConnectivityState.bind(balanced),
    watchConnectivityState: balanced.watchConnectivityState.bind(balanced),
    close: () => {
      balanced.close();
      closeShell();
    },
  });
}

interface GrpcFactories {
  readonly open: (target: string) => GrpcChannel;
  readonly createMetadata: () => GrpcMetadata;
}

class BalancedChannel implements GrpcChannel {
  readonly #methods: ReadonlyMap<string, MethodTraits>;
  readonly #grpc: GrpcFactories;
  readonly #portName: string;
  readonly #context: CallContext;
  /** The channels of the listed instances that have been called, by incarnation and address. */
  readonly #instances = new Map<string, InstanceChannel>();
  /** The instances, in the same groups. */
  #listed: EndpointGroups | undefined;
  readonly #watchers = new Set<() => void>();
  #state: number = connectivityState.idle;

  constructor(
    service: string,
    methods: ReadonlyMap<string, MethodTraits>,
    createResolver: ResolverFactory,
    options: ServiceCallOptions,
    grpc: GrpcFactories,
  ) {
    const policy = toCallPolicy(options);
    this.#methods = methods;
    this.#grpc = grpc;
    this.#portName = options.portName ?? "grpc";
    const caller = new ServiceCaller(service, policy, (name, resolveOptions) => {
      const resolver = createResolver(name, resolveOptions);
      this.#setState(connectivityState.connecting);
      this.#listed = new EndpointGroups(resolver, (endpoint) => this.#keyOf(endpoint));
      let count = 0;
      const onList = (): void =>
        this.#setState(count > 0 ? connectivityState.ready : connectivityState.transientFailure);
      resolver.on("change", ({ added, removed }) => {
        count += added.length - removed.length;
        onList();
      });
      resolver.whenReady(onList, () => this.#setState(connectivityState.idle));
      return resolver;
    });
    this.#context = {
      caller,
      policy,
      isClosed: () => this.#state === connectivityState.shutdown,
      acquire: (endpoint) => this.#acquire(endpoint),
      intentOf: (endpoint) => intentOf(endpoint, destinationOf(endpoint, this.#portName)),
      createMetadata: grpc.createMetadata,
    };
  }

  createCall(
    path: string,
    deadline: Date | number,
    host: string | null | undefined,
    parent: ParentCall | null,
    propagateFlags: number | null | undefined,
  ): GrpcCall {
    this.#checkOpen();
    const flags = propagateFlags ?? propagate.defaults;
    const inherited = parent && flags & propagate.deadline ? parent.getDeadline() : Number.POSITIVE_INFINITY;
    const deadlineMs = Math.min(Number(deadline), Number(inherited));
    const traits = this.#methods.get(path) ?? unknownMethod;
    const call = new BalancedCall(this.#context, { ...traits, path, host, deadlineMs });
    if (flags & propagate.cancellation) {
      parent?.on("cancelled", () => call.cancelWithStatus(grpcStatus.canceled, "Cancelled by parent call"));
    }
    return call;
  }

  /** The channel is ready while the service has instances. Connections are established by the first calls. */
  getConnectivityState(tryToConnect: boolean): number {
    // A failed load returns the channel to the idle state, and the next call reports the cause.
    if (tryToConnect && this.#state === connectivityState.idle) this.#context.caller.load().catch(() => undefined);
    return this.#state;
  }

  watchConnectivityState(state: number, deadline: Date | number, callback: (error?: Error) => void): void {
    this.#checkOpen();
    const finish = (error?: Error): void => {
      timer?.cancel();
      this.#watchers.delete(check);
      process.nextTick(callback, error);
    };
    const check = (): void => (this.#state === state ? undefined : finish());
    const timer = globalClock.setTimer(
      Math.max(0, Math.min(Number(deadline) - globalClock.wallMs(), maxTimerMs)),
      () => finish(new Error("Deadline passed without connectivity state change")),
      { ref: true },
    );
    this.#watchers.add(check);
    check();
  }

  /** Calls in flight finish, as with an ordinary channel. */
  close(): void {
    this.#setState(connectivityState.shutdown);
    for (const instance of this.#instances.values()) instance.retire();
    this.#instances.clear();
    void this.#context.caller.close();
  }

  #checkOpen(): void {
    // The error has the same message as that of a closed grpc-js channel.
    if (this.#state === connectivityState.shutdown) throw new Error("Channel has been shut down");
  }

  #setState(state: number): void {
    if (this.#state === connectivityState.shutdown) return;
    this.#state = state;
    for (const check of [...this.#watchers]) check();
  }

  #addressOf(endpoint: ServiceEndpoint): string {
    return formatDestination(destinationOf(endpoint, this.#portName));
  }

  #keyOf(endpoint: ServiceEndpoint): string {
    return `${endpoint.incarnation} ${this.#addressOf(endpoint)}`;
  }

  #acquire(endpoint: ServiceEndpoint): InstanceChannel {
    const key = this.#keyOf(endpoint);
    const known = this.#instances.get(key);
    const instance = known ?? this.#open(endpoint);
    instance.acquire();
    if (known === undefined) this.#keepWhileListed(key, instance);
    return instance;
  }

  #open(endpoint: ServiceEndpoint): InstanceChannel {
    const address = this.#addressOf(endpoint);
    const channel = this.#grpc.open(address.startsWith("unix:") ? address : `dns:${address}`);
    return new InstanceChannel(address, channel, this.#grpc.createMetadata);
  }

  #keepWhileListed(key: string, instance: InstanceChannel): void {
    const listed = this.#listed;
    // A retry may use an instance that was removed, or a channel that was closed, after the pick.
    if (this.#context.isClosed() || !listed?.has(key)) {
      instance.retire();
      return;
    }
    this.#instances.set(key, instance);
    const stopWatching = listed.watch(key, () => {
      if (listed.has(key)) return;
      stopWatching();
      if (this.#instances.delete(key)) instance.retire();
    });
  }
}
