// The encoded resources that clients subscribe to. A resource exists while it has a subscriber, and is encoded once for
// all of them.
import { isIP } from "node:net";
import { isDeepStrictEqual } from "node:util";
import { TenantQueue } from "../../../lib/collections/tenant-queue.ts";
import type { StructuredLogger } from "../../../lib/log/logger.ts";
import type { Clock, Timer } from "../../../lib/time/clock.ts";
import { repeat } from "../../../lib/time/timers.ts";
import type { EnvoySettings } from "../../../recipes/for-tools.ts";
import type { RegistryView } from "../registry-view.ts";
import { encodeFields, encodeResource, type ResourceType } from "./envoy-types.ts";
import { HostResolver, type Lookup } from "./host-resolver.ts";
import { cluster, envoyCluster, grpcListener, loadAssignment, virtualHost } from "./resources.ts";
import { type Backend, backendsOf, clusterNameOf, servicesByHost, targetOf } from "./selection.ts";
import { chooseSettings } from "./service-settings.ts";

/** The preferences of a client, from its bootstrap file. */
export interface Preferences {
  readonly zones: readonly string[];
  readonly hasOutlierDetection: boolean;
  /** Set for grpc-java, which keeps calling its connected endpoints when it receives none. */
  readonly ignoresEmptyList: boolean;
}

export interface Resource {
  /** The encoded resource, or all that a wildcard covers. `undefined` while it waits for lookups. */
  readonly bytes: Uint8Array | undefined;
  /** For the wildcard of clusters, the names of those with affinity. An update replaces the set. */
  readonly affinityClusters: ReadonlySet<string> | undefined;
}

/** Called when the bytes of a resource have changed. */
export type Subscriber = (resource: Resource) => void;

interface Entry extends Resource {
  bytes: Uint8Array | undefined;
  affinityClusters: ReadonlySet<string> | undefined;
  readonly key: string;
  readonly type: ResourceType;
  readonly name: string;
  readonly preferences: Preferences;
  readonly subscribers: Set<Subscriber>;
  /** The service of an `endpoints` resource. */
  readonly service: string | undefined;
  /** The host names among its instances. */
  hostNames: readonly string[];
  /** Set while the first list of endpoints waits for lookups. */
  lookupWait: Timer | undefined;
  /** For a resource that lists all services, the encoded part of each. */
  parts: ReadonlyMap<string, Part> | undefined;
}

interface Part {
  readonly bytes: Uint8Array;
  /** The settings that it was encoded with. */
  readonly settings: EnvoySettings | undefined;
}

export interface ResourceCacheOptions {
  readonly view: RegistryView;
  readonly lookup: Lookup;
  readonly clock: Clock;
  readonly logger: StructuredLogger;
}

/** The name that stands for all clusters, which Envoy requests. */
export const wildcard = "*";
/** The first change after a quiet period is published at once. Later ones are collected for this long. */
export const coalesceMs = 50;
/** Encoding resources yields to the event loop after this long. */
export const timeSliceMs = 5;
export const lookupIntervalMs = 5_000;
/** Envoy accepts no new cluster while it waits for the endpoints of another, so the wait for lookups must be short. */
export const maxLookupWaitMs = 1_000;
const maxReasonLength = 1024;
/** Estimates of the memory that an entry and a subscription need, besides the encoded bytes. */
const [entryBytes, subscriptionBytes] = [1024, 128];

/** Stands in for an empty list. No server can listen on port 0, so connections to it fail at once. */
const unreachable: Backend = { host: "127.0.0.1", port: 0, zone: undefined, weight: 1 };

/** The parts of a list are kept beside their concatenation. */
const sizeOf = ({ bytes, key, parts }: Entry): number =>
  entryBytes + 2 * key.length + (bytes?.length ?? 0) * (parts === undefined ? 1 : 3);

export class ResourceCache {
  readonly #view: RegistryView;
  readonly #clock: Clock;
  readonly #logger: StructuredLogger;
  readonly #hosts: HostResolver;
  readonly #unsubscribe: () => void;
  readonly #entries = new Map<string, Entry>();
  /** The entries that depend on the instances of each service. */
  readonly #byService = new Map<string, Set<Entry>>();
  /** The entries that depend on which services exist. */
  readonly #lists = new Set<Entry>();
  readonly #changedServices = new Set<string>();
  readonly #changedHosts = new Set<string>();
  /** The entries that wait to be encoded again. Services take turns, because clients decide how many entries each has. */
  readonly #updates = new TenantQueue<Entry>();
  readonly #queued = new Set<Entry>();
  /** The services in the lists. */
  #services: ReadonlySet<string>;
  /** The settings of the services that have any. An object is replaced only by a different one. */
  readonly #settings = new Map<string, EnvoySettings>();
  /** The services whose invalid settings were logged. */
  readonly #invalid = new Set<string>();
  #sizeBytes = 0;
  #coalesceTimer: Timer | undefined;
  readonly #lookupTimer: Timer;

  constructor({ view, lookup, clock, logger }: ResourceCacheOptions) {
    this.#view = view;
    this.#clock = clock;
    this.#logger = logger;
    this.#services = new Set(view.allNames);
    for (const service of this.#services) this.#updateSettings(service);
    this.#hosts = new HostResolver(lookup, logger, (host) => {
      this.#changedHosts.add(host);
      this.#publish();
    });
    this.#unsubscribe = view.onChange((services) => {
      for (const service of services) this.#changedServices.add(service);
      this.#publish();
    });
    this.#lookupTimer = repeat(clock, lookupIntervalMs, () => this.#refreshHosts());
  }

  /** An estimate of the memory that the resources, subscriptions and unacknowledged responses use. */
  get sizeBytes(): number {
    return this.#sizeBytes;
  }

  /** Adds memory that a stream holds to {@link sizeBytes}, or subtracts it if `bytes` is negative. */
  account(bytes: number): void {
    this.#sizeBytes += bytes;
  }

  get serviceCount(): number {
    return this.#services.size;
  }

  /** Every name exists, so that calls to an unknown service fail at once instead of waiting for its resources. */
  subscribe(type: ResourceType, name: string, preferences: Preferences, subscriber: Subscriber): Resource {
    const { zones, ignoresEmptyList, hasOutlierDetection } = preferences;
    const variant = type === "endpoints" ? [zones, ignoresEmptyList] : type === "cluster" && hasOutlierDetection;
    const key = JSON.stringify([type, name, variant]);
    const entry = this.#entries.get(key) ?? this.#create(key, type, name, preferences);
    entry.subscribers.add(subscriber);
    this.#sizeBytes += subscriptionBytes;
    return entry;
  }

  unsubscribe(resource: Resource, subscriber: Subscriber): void {
    const entry = resource as Entry;
    entry.subscribers.delete(subscriber);
    this.#sizeBytes -= subscriptionBytes;
    if (entry.subscribers.size > 0) return;
    this.#sizeBytes -= sizeOf(entry);
    entry.lookupWait?.cancel();
    this.#entries.delete(entry.key);
    this.#lists.delete(entry);
    if (entry.service === undefined) return;
    const others = this.#byService.get(entry.service)!;
    others.delete(entry);
    if (others.size === 0) this.#byService.delete(entry.service);
  }

  close(): void {
    this.#unsubscribe();
    this.#coalesceTimer?.cancel();
    this.#lookupTimer.cancel();
    this.#hosts.refresh(new Set());
  }

  #create(key: string, type: ResourceType, name: string, preferences: Preferences): Entry {
    const service = type === "endpoints" ? targetOf(name).service : undefined;
    const isList = type === "route" || (type === "cluster" && name === wildcard);
    const entry: Entry = {
      key,
      type,
      name,
      preferences,
      service,
      subscribers: new Set(),
      hostNames: [],
      bytes: undefined,
      affinityClusters: undefined,
      lookupWait: undefined,
      parts: isList ? new Map() : undefined,
    };
    this.#entries.set(key, entry);
    if (isList) this.#lists.add(entry);
    if (service !== undefined) this.#byService.getOrInsertComputed(service, () => new Set()).add(entry);
    this.#sizeBytes += sizeOf(entry);
    this.#update(entry);
    if (entry.bytes === undefined)
      entry.lookupWait = this.#clock.setTimer(maxLookupWaitMs, () => this.#update(entry, false));
    return entry;
  }

  #publish(): void {
    if (this.#coalesceTimer !== undefined || this.#changedServices.size + this.#changedHosts.size === 0) return;
    const services = [...this.#changedServices];
    const stale = new Set(services.flatMap((service) => [...(this.#byService.get(service) ?? [])]));
    for (const entry of this.#changedHosts.size > 0 ? this.#entries.values() : []) {
      if (entry.hostNames.some((host) => this.#changedHosts.has(host))) stale.add(entry);
    }
    let areListsStale = false;
    for (const service of services) {
      const hasNewSettings = this.#updateSettings(service);
      const exists = this.#view.allInstances(service).length > 0;
      if (hasNewSettings || exists !== this.#services.has(service)) areListsStale = true;
    }
    if (areListsStale) {
      this.#services = new Set(this.#view.allNames);
      for (const entry of this.#lists) {
        // Envoy must get a cluster before the route that leads to it. There are at most two lists of clusters.
        if (entry.type === "cluster") this.#update(entry);
        else stale.add(entry);
      }
    }
    this.#changedServices.clear();
    this.#changedHosts.clear();
    const isUpdating = !this.#updates.isEmpty;
    for (const entry of stale) {
      if (this.#queued.has(entry)) continue;
      this.#queued.add(entry);
      this.#updates.push(entry.service === undefined ? this.#lists : this.#byService.get(entry.service), entry);
    }
    if (!isUpdating) this.#updateSome();
    this.#coalesceTimer = this.#clock.setTimer(coalesceMs, () => {
      this.#coalesceTimer = undefined;
      this.#publish();
    });
  }

  #updateSome(): void {
    const endMs = this.#clock.nowMs() + timeSliceMs;
    for (let entry = this.#updates.shift(); entry !== undefined; entry = this.#updates.shift()) {
      this.#queued.delete(entry);
      if (entry.subscribers.size > 0) this.#update(entry);
      if (this.#clock.nowMs() >= endMs) break;
    }
    if (!this.#updates.isEmpty) this.#clock.nextTurn(() => this.#updateSome());
  }

  /** Returns whether the settings of the service have changed. */
  #updateSettings(service: string): boolean {
    const { settings, invalid } = chooseSettings(this.#view.allInstances(service));
    const [first] = invalid;
    if (first === undefined) {
      this.#invalid.delete(service);
    } else if (!this.#invalid.has(service)) {
      this.#invalid.add(service);
      const fields = { service, id: first.instance.id, reason: first.reason.slice(0, maxReasonLength) };
      this.#logger.log("warn", "ignoring the invalid Envoy settings of an instance", fields);
    }
    if (isDeepStrictEqual(settings, this.#settings.get(service))) return false;
    if (settings === undefined) this.#settings.delete(service);
    else this.#settings.set(service, settings);
    return true;
  }

  #refreshHosts(): void {
    this.#hosts.refresh(new Set([...this.#entries.values()].flatMap(({ hostNames }) => hostNames)));
  }

  /** Subscribers are not notified of a change that does not affect the resource, such as one of metadata. */
  #update(entry: Entry, mayWait = entry.bytes === undefined): void {
    const bytes = this.#encode(entry);
    // After a restart, clients would replace their complete list with a partial or empty one.
    if (mayWait && entry.hostNames.some((host) => this.#hosts.isPending(host))) return;
    if (entry.bytes !== undefined && Buffer.compare(bytes, entry.bytes) === 0) return;
    this.#sizeBytes -= sizeOf(entry);
    entry.bytes = bytes;
    this.#sizeBytes += sizeOf(entry);
    for (const subscriber of entry.subscribers) subscriber(entry);
  }

  #encode(entry: Entry): Uint8Array {
    const { type, name, preferences } = entry;
    switch (type) {
      case "listener":
        // Envoy's listeners are in its bootstrap file.
        return name === wildcard ? new Uint8Array() : encodeResource(type, encodeFields(type, grpcListener(name)));
      case "cluster":
        if (name === wildcard) return this.#encodeEnvoyClusters(entry);
        return encodeResource(type, encodeFields(type, cluster(name, preferences.hasOutlierDetection)));
      case "route": {
        const hosts = this.#partsOf(entry, (service, settings, host) =>
          encodeFields(type, { virtual_hosts: [virtualHost(service, host, name.toLowerCase(), settings)] }),
        );
        return encodeResource(type, Buffer.concat([encodeFields(type, { name }), ...hosts]));
      }
      case "endpoints":
        return this.#encodeEndpoints(entry);
    }
  }

  /** Returns a part for each service that Envoy routes to. Only new services and those with new settings are encoded. */
  #partsOf(
    entry: Entry,
    encode: (service: string, settings: EnvoySettings | undefined, host: string) => Uint8Array,
  ): Uint8Array[] {
    const parts = new Map<string, Part>();
    for (const [host, service] of servicesByHost(this.#services)) {
      const settings = this.#settings.get(service);
      const known = entry.parts?.get(service);
      const isCurrent = known !== undefined && known.settings === settings;
      parts.set(service, isCurrent ? known : { bytes: encode(service, settings, host), settings });
    }
    entry.parts = parts;
    return [...parts.values()].map(({ bytes }) => bytes);
  }

  #encodeEnvoyClusters(entry: Entry): Uint8Array {
    const withAffinity = [...this.#settings].filter(([, { affinity }]) => affinity !== undefined);
    entry.affinityClusters = new Set(withAffinity.map(([service]) => clusterNameOf("http", service)));
    const parts = this.#partsOf(entry, (service, settings) => {
      const fields = envoyCluster(service, entry.preferences.hasOutlierDetection, settings?.affinity !== undefined);
      return encodeResource("cluster", encodeFields("cluster", fields));
    });
    return Buffer.concat(parts);
  }

  #encodeEndpoints(entry: Entry): Uint8Array {
    const target = targetOf(entry.name);
    const backends = backendsOf(this.#view.instances(target.service), target);
    entry.hostNames = backends.map(({ host }) => host).filter((host) => isIP(host) === 0);
    const resolved = backends.flatMap((backend) => {
      const host = this.#hosts.addressOf(backend.host);
      return host === undefined ? [] : [{ ...backend, host }];
    });
    if (resolved.length === 0 && entry.preferences.ignoresEmptyList) resolved.push(unreachable);
    const assignment = loadAssignment(entry.name, resolved, entry.preferences.zones);
    return encodeResource("endpoints", encodeFields("endpoints", assignment));
  }
}
