// One client's stream of the Aggregated Discovery Service, in the state-of-the-world variant of the xDS protocol.
//
// Each resource type has at most one response that the client has not acknowledged. Meanwhile the stream only notes which
// resources have changed, so a slow client needs no queue, and gets the latest state when it catches up.
import { ServerError, Status } from "nice-grpc";
import type { Clock } from "../../../lib/time/clock.ts";
import { nextTurn } from "../../../lib/time/timers.ts";
import type { RegistryView } from "../registry-view.ts";
import { outlierDetectionKey } from "./bootstrap.ts";
import { type DiscoveryRequest, encodeResponse, type ResourceType, resourceTypes, typeUrlOf } from "./envoy-types.ts";
import {
  type Preferences,
  type Resource,
  type ResourceCache,
  type Subscriber,
  timeSliceMs,
  wildcard,
} from "./resource-cache.ts";

export interface AdsStreamOptions {
  readonly view: RegistryView;
  readonly cache: ResourceCache;
  /** A stream that needs a subscription or a large response fails while the cache uses more memory than this. */
  readonly maxCacheBytes: number;
  readonly clock: Clock;
  /** Calls `wake` soon, in turn with the other streams. */
  readonly schedule: (wake: () => void) => void;
  readonly onResponse: (type: ResourceType) => void;
  /** Called once for each response that the client rejects. */
  readonly onNack: (type: ResourceType, reason: string, node: DiscoveryRequest["node"]) => void;
}

/** What a client subscribes to of one resource type. */
interface Subscription {
  readonly type: ResourceType;
  readonly resources: Map<string, Resource>;
  readonly unsent: Set<Resource>;
  readonly subscriber: Subscriber;
  /** The nonce of the response that the client has not acknowledged yet. */
  nonce: string | undefined;
  /** The size of the responses since the last acknowledgement, which the transport may still hold. */
  unackedBytes: number;
  /** Until a client names a listener or cluster, an empty list of names means all of them. */
  hasNamed: boolean;
  /** True while the names of a request are being added. */
  isUpdating: boolean;
}

/** Names of one type that a stream may subscribe to, in addition to one for each service. */
const maxExtraNames = 1000;
/** Each route configuration lists all services. */
const maxRouteNames = 4;
const maxNameLength = 1024;
/** Smaller responses, such as most updates of endpoints, are sent even at the memory limit. */
const largeResponseBytes = 64 * 1024;

const javaUserAgent = "gRPC Java";

const typesByUrl = new Map(resourceTypes.map((type) => [typeUrlOf(type), type]));

/** A response with listeners or clusters must contain all of them, because the client deletes those that it omits. */
const isComplete = (type: ResourceType): boolean => type === "listener" || type === "cluster";

const failure = (status: Status, cause: string): ServerError =>
  new ServerError(status, `failed to serve xDS resources: ${cause}`);

export class AdsStream {
  readonly #options: AdsStreamOptions;
  readonly #subscriptions: readonly Subscription[];
  #client: { readonly node: DiscoveryRequest["node"]; readonly preferences: Preferences } | undefined;
  /** The clusters that had affinity in the last response. */
  #affinityClusters: ReadonlySet<string> = new Set();
  #responseCount = 0;
  #wake: (() => void) | undefined;
  #end: { readonly error: unknown } | undefined;

  constructor(options: AdsStreamOptions) {
    this.#options = options;
    const wake = (): void => this.#wake?.();
    this.#subscriptions = resourceTypes.map((type) => {
      const unsent = new Set<Resource>();
      const subscriber: Subscriber = (resource) => {
        unsent.add(resource);
        options.schedule(wake);
      };
      return {
        type,
        resources: new Map(),
        unsent,
        subscriber,
        nonce: undefined,
        unackedBytes: 0,
        hasNamed: false,
        isUpdating: false,
      };
    });
  }

  get isJava(): boolean {
    return this.#client?.node?.userAgentName === javaUserAgent;
  }

  /** Reads the requests and yields the encoded responses, until the stream ends. */
  async *run(requests: AsyncIterable<DiscoveryRequest>): AsyncGenerator<Uint8Array> {
    this.#read(requests).then(
      () => this.end(),
      (error: unknown) => this.end(error),
    );
    while (this.#end === undefined) {
      const response = this.#nextResponse();
      if (response !== undefined) yield response;
      else await new Promise<void>((resolve) => (this.#wake = resolve));
    }
    if (this.#end.error !== undefined) throw this.#end.error;
  }

  /** Releases the subscriptions and ends the stream, with a failure if `error` is given. Idempotent. */
  end(error?: unknown): void {
    if (this.#end !== undefined) return;
    this.#end = { error };
    for (const subscription of this.#subscriptions) {
      this.#keepOnly(subscription, new Set());
      this.#acknowledge(subscription);
    }
    this.#wake?.();
  }

  async #read(requests: AsyncIterable<DiscoveryRequest>): Promise<void> {
    for await (const request of requests) {
      if (this.#end !== undefined) return;
      this.#client ??= { node: identityOf(request), preferences: preferencesOf(request) };
      const requested = typesByUrl.get(request.typeUrl);
      const subscription = this.#subscriptions.find(({ type }) => type === requested);
      // An error for another type, such as secrets, would also end the updates of the supported ones.
      if (subscription === undefined) continue;
      this.#checkVersion(request);
      if (request.responseNonce === subscription.nonce) {
        this.#acknowledge(subscription);
        // The rejected resources count as sent, so they are sent again only when they change.
        if (request.errorDetail !== undefined) {
          this.#options.onNack(subscription.type, truncate(request.errorDetail.message), this.#client.node);
        }
      }
      await this.#subscribe(subscription, request.resourceNames, this.#client.preferences);
      if (subscription.unsent.size > 0) this.#wake?.();
    }
  }

  /**
   * A version is an index of the view, and clients report their last one to the next server. A stale server must not
   * replace what a client got from a more recent one.
   */
  #checkVersion({ versionInfo }: DiscoveryRequest): void {
    const { view } = this.#options;
    if (view.isStale && Number(versionInfo) > view.horizon) {
      throw failure(Status.FAILED_PRECONDITION, "this registry server is stale, and the client has a newer list");
    }
  }

  async #subscribe(subscription: Subscription, requested: readonly string[], preferences: Preferences): Promise<void> {
    const { cache, clock } = this.#options;
    const { type, resources, unsent, subscriber } = subscription;
    subscription.hasNamed ||= requested.length > 0;
    const names = new Set(isComplete(type) && !subscription.hasNamed ? [wildcard] : requested);
    this.#keepOnly(subscription, names);
    const added = [...names].filter((name) => !resources.has(name));
    if (added.length === 0) return;
    const maxNames = type === "route" ? maxRouteNames : cache.serviceCount + maxExtraNames;
    if (names.size > maxNames) throw failure(Status.RESOURCE_EXHAUSTED, `more than ${maxNames} ${type} names`);
    if (added.some((name) => name.length > maxNameLength)) {
      throw failure(Status.INVALID_ARGUMENT, `a name has more than ${maxNameLength} characters`);
    }
    subscription.isUpdating = true;
    let sliceEndMs = clock.nowMs() + timeSliceMs;
    for (const name of added) {
      this.#checkMemory();
      const resource = cache.subscribe(type, name, preferences, subscriber);
      resources.set(name, resource);
      if (resource.bytes !== undefined) unsent.add(resource);
      if (clock.nowMs() < sliceEndMs) continue;
      await nextTurn(clock);
      if (this.#end !== undefined) return;
      sliceEndMs = clock.nowMs() + timeSliceMs;
    }
    subscription.isUpdating = false;
    // Envoy does not acknowledge a response that arrives while it subscribes to nothing of that type.
    if (added.length === names.size) subscription.nonce = undefined;
  }

  #acknowledge(subscription: Subscription): void {
    this.#options.cache.account(-subscription.unackedBytes);
    subscription.unackedBytes = 0;
    subscription.nonce = undefined;
  }

  #checkMemory(): void {
    if (this.#options.cache.sizeBytes <= this.#options.maxCacheBytes) return;
    throw failure(Status.RESOURCE_EXHAUSTED, "the server is at its memory limit; run more registry servers");
  }

  #keepOnly({ resources, unsent, subscriber }: Subscription, names: ReadonlySet<string>): void {
    for (const [name, resource] of resources) {
      if (names.has(name)) continue;
      this.#options.cache.unsubscribe(resource, subscriber);
      resources.delete(name);
      unsent.delete(resource);
    }
  }

  /** Envoy uses a changed cluster only after it has received its endpoints again. Only affinity changes a cluster. */
  #resendEndpoints(affinityClusters: ReadonlySet<string>): void {
    const before = this.#affinityClusters;
    this.#affinityClusters = affinityClusters;
    const { resources, unsent } = this.#subscriptions.find(({ type }) => type === "endpoints")!;
    for (const name of [...before, ...affinityClusters]) {
      const resource = resources.get(name);
      if (before.has(name) !== affinityClusters.has(name) && resource?.bytes !== undefined) unsent.add(resource);
    }
  }

  #nextResponse(): Uint8Array | undefined {
    const subscription = this.#subscriptions.find(
      ({ unsent, nonce, isUpdating }) => unsent.size > 0 && nonce === undefined && !isUpdating,
    );
    if (subscription === undefined) return undefined;
    const { type, resources, unsent } = subscription;
    const encoded = [...(isComplete(type) ? resources.values() : unsent)].map(({ bytes }) => bytes!);
    const sizeBytes = encoded.reduce((sum, { length }) => sum + length, 0);
    if (sizeBytes > largeResponseBytes) this.#checkMemory();
    this.#options.cache.account(sizeBytes);
    subscription.unackedBytes += sizeBytes;
    unsent.clear();
    if (type === "cluster") this.#resendEndpoints(resources.get(wildcard)?.affinityClusters ?? new Set());
    subscription.nonce = String(++this.#responseCount);
    this.#options.onResponse(type);
    return encodeResponse(type, String(this.#options.view.index), subscription.nonce, encoded);
  }
}

/** Copies the start of a text. A slice would keep all of it in memory. */
const truncate = (text: string): string => Buffer.from(text.slice(0, maxNameLength)).toString();

/** Keeps only what is logged, because Envoy's node also lists hundreds of extensions. */
const identityOf = ({ node }: DiscoveryRequest): DiscoveryRequest["node"] =>
  node && { id: truncate(node.id), userAgentName: truncate(node.userAgentName) };

function preferencesOf({ node }: DiscoveryRequest): Preferences {
  const zones = node?.locality?.zone ?? "";
  if (zones.length > maxNameLength) {
    throw failure(Status.INVALID_ARGUMENT, `node.locality.zone has more than ${maxNameLength} characters`);
  }
  return {
    zones: zones.split(",").filter(Boolean),
    hasOutlierDetection: node?.metadata?.[outlierDetectionKey] === true,
    ignoresEmptyList: node?.userAgentName === javaUserAgent,
  };
}
