// The keys of one service, and the sorted lists that are derived from them. The keys are divided into groups that do not
// affect each other's items, so after a change only that group is derived again, and all other items keep their identity.

import { instancePrefix, type LocatedScope, placeKeyOf } from "../records/endpoint-record.ts";
import type { PersistentEntry, RegistryEntry } from "../records/registry-entry.ts";
import { type ServiceEndpoint, toEndpoint } from "./endpoint.ts";
import {
  type MergedInstance,
  membersOf,
  type ServiceInstance,
  toMergedInstances,
  toServiceInstance,
} from "./service-instance.ts";
import { type Keyed, SortedList } from "./sorted-list.ts";

interface Lists {
  readonly endpoints: ServiceEndpoint;
  readonly instances: ServiceInstance;
  readonly merged: MergedInstance;
}

type Derive<T> = (scope: LocatedScope, service: string, entries: readonly RegistryEntry[]) => readonly T[];

const derivations: { readonly [Name in keyof Lists]: Derive<Lists[Name]> } = {
  endpoints: (scope, service, entries) => {
    const stored = entries.filter((entry) => entry.type === "endpoint");
    const places = Map.groupBy(stored, ({ key, value }) => placeKeyOf(key, value));
    return [...places].map(([key, members]) => toEndpoint(scope, service, key, members));
  },
  instances: (scope, service, entries) =>
    membersOf(scope, service, entries).map((member) => toServiceInstance(scope, member)),
  merged: (scope, service, entries) => toMergedInstances(scope, service, membersOf(scope, service, entries)),
};

interface DerivedList {
  readonly sorted: SortedList<Keyed>;
  readonly itemsByGroup: Map<string, readonly Keyed[]>;
  readonly outdatedGroups: Set<string>;
}

/** Processes that share an address differ only after a `#`. */
const groupOfId = (id: string): string => id.split("#", 1)[0]!;

export class ServiceEntries {
  readonly #scope: LocatedScope;
  readonly #service: string;
  readonly #prefixLength: number;
  readonly #groups = new Map<string, Map<string, RegistryEntry>>();
  /** These affect only the persistent instances, and only by whether there is one. */
  readonly #checkers = new Map<string, RegistryEntry>();
  readonly #persistent = new Map<string, PersistentEntry>();
  /** Only lists that have been read are maintained. */
  readonly #lists = new Map<keyof Lists, DerivedList>();

  constructor(scope: LocatedScope, service: string) {
    this.#scope = scope;
    this.#service = service;
    this.#prefixLength = instancePrefix(scope, service).length;
  }

  get isEmpty(): boolean {
    return this.#groups.size + this.#checkers.size === 0;
  }

  /** Whether the service has an instance in any state. */
  get hasInstance(): boolean {
    for (const { type } of this.entries()) if (type !== "checkers" && type !== "heartbeats") return true;
    return false;
  }

  /** The records of the persistent instances. Health checkers read them after every change of any instance. */
  get persistent(): readonly PersistentEntry[] {
    return [...this.#persistent.values()];
  }

  *entries(): Generator<RegistryEntry> {
    for (const group of this.#groups.values()) yield* group.values();
    yield* this.#checkers.values();
  }

  /** Whether an endpoint key with this `placeKeyOf` exists. */
  hasEndpoint(place: string): boolean {
    const entries = this.#groups.get(groupOfId(place.slice(this.#prefixLength)))?.values() ?? [];
    return [...entries].some((entry) => entry.type === "endpoint" && placeKeyOf(entry.key, entry.value) === place);
  }

  /** Adds or removes an entry. One that it replaces must be removed first. */
  set(entry: RegistryEntry, isPresent: boolean): void {
    const name = this.#groupOf(entry);
    const group = name === undefined ? this.#checkers : (this.#groups.get(name) ?? new Map<string, RegistryEntry>());
    const wasEmpty = group.size === 0;
    if (isPresent) group.set(entry.key, entry);
    else group.delete(entry.key);
    if (isPresent && entry.type === "instances") this.#persistent.set(entry.key, entry);
    else this.#persistent.delete(entry.key);
    if (name === undefined) {
      if (wasEmpty || group.size === 0) for (const { id } of this.#persistent.values()) this.#outdate(groupOfId(id));
      return;
    }
    if (group.size === 0) this.#groups.delete(name);
    else this.#groups.set(name, group);
    this.#outdate(name);
  }

  #outdate(group: string): void {
    for (const [listName, { outdatedGroups }] of this.#lists) {
      // A list that nobody reads any more must not collect the names of all groups that ever existed.
      if (outdatedGroups.add(group).size > 2 * this.#groups.size + 64) this.#lists.delete(listName);
    }
  }

  /** Returns a list, sorted by key. The array is the same until the service changes. */
  list<Name extends keyof Lists>(name: Name): readonly Lists[Name][] {
    const list = this.#lists.get(name) ?? {
      sorted: new SortedList(),
      itemsByGroup: new Map<string, readonly Keyed[]>(),
      outdatedGroups: new Set(this.#groups.keys()),
    };
    this.#lists.set(name, list);
    for (const group of list.outdatedGroups) {
      const entries = [...(this.#groups.get(group)?.values() ?? []), ...this.#checkers.values()];
      const items = derivations[name](this.#scope, this.#service, entries);
      for (const { key } of list.itemsByGroup.get(group) ?? []) list.sorted.set(key, undefined);
      for (const item of items) list.sorted.set(item.key, item);
      if (items.length === 0) list.itemsByGroup.delete(group);
      else list.itemsByGroup.set(group, items);
      list.outdatedGroups.delete(group);
    }
    return list.sorted.items as readonly Lists[Name][];
  }

  #groupOf(entry: RegistryEntry): string | undefined {
    if (entry.type === "checkers") return undefined;
    if (entry.type === "endpoint") return groupOfId(entry.key.slice(this.#prefixLength));
    return groupOfId(entry.type === "status" ? entry.value.name : entry.id);
  }
}
