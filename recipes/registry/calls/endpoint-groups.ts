// A resolver's endpoints, grouped by what a connection depends on, such as an address. A change costs only as much as the
// endpoints that it touches, however many instances and connections there are.
import { runDetached } from "../../../sdk/internal/async-context.ts";
import type { ServiceEndpoint } from "../catalog/endpoint.ts";
import type { Resolver, ResolverChange } from "../resolver/resolver.ts";
import { listen } from "./deferred-socket.ts";

/** `hasExpired`: whether the change has removed an endpoint of the group that was not seen to deregister. */
type GroupListener = (hasExpired: boolean) => void;

/** Counts the listed endpoints of each group. */
class GroupSizes {
  /** By the endpoint's key. */
  readonly #groups = new Map<string, string>();
  readonly #sizes = new Map<string, number>();

  has(group: string): boolean {
    return this.#sizes.has(group);
  }

  /** Moves an endpoint to `group`, or removes it. Returns the group that it was in. */
  set(key: string, group: string | undefined): string | undefined {
    const previous = this.#groups.get(key);
    if (previous !== undefined) this.#count(previous, -1);
    if (group === undefined) this.#groups.delete(key);
    else {
      this.#groups.set(key, group);
      this.#count(group, 1);
    }
    return previous;
  }

  #count(group: string, change: 1 | -1): void {
    const size = (this.#sizes.get(group) ?? 0) + change;
    if (size === 0) this.#sizes.delete(group);
    else this.#sizes.set(group, size);
  }
}

/** Listens to its resolver only while it is in use. */
export class EndpointGroups {
  readonly #resolver: Resolver;
  readonly #groupOf: (endpoint: ServiceEndpoint) => string;
  readonly #listeners = new Map<string, Set<GroupListener>>();
  /** Created by {@link has}, because that reads the whole list. */
  #sizes: GroupSizes | undefined;
  #stopFollowing: (() => void) | undefined;

  constructor(resolver: Resolver, groupOf: (endpoint: ServiceEndpoint) => string) {
    this.#resolver = resolver;
    this.#groupOf = groupOf;
  }

  /** Whether an endpoint of `group` is listed. */
  has(group: string): boolean {
    if (this.#sizes === undefined) {
      this.#follow();
      this.#sizes = new GroupSizes();
      for (const endpoint of this.#resolver.endpoints) this.#sizes.set(endpoint.key, this.#groupOf(endpoint));
    }
    return this.#sizes.has(group);
  }

  /**
   * Calls `listener` after each change of an endpoint of `group`, and when the resolver closes. An update that moves an
   * endpoint out of the group is noticed once {@link has} has been called. Returns a function that removes the listener.
   */
  watch(group: string, listener: GroupListener): () => void {
    this.#follow();
    const listeners = this.#listeners.getOrInsert(group, new Set()).add(listener);
    return () => {
      if (listeners.delete(listener) && listeners.size === 0) this.#listeners.delete(group);
      // The sizes are kept until the next change, because the next connection would have to count them again.
      if (this.#sizes === undefined) this.#stopIfUnused();
    };
  }

  #follow(): void {
    if (this.#stopFollowing !== undefined || this.#resolver.isClosed) return;
    const change = (event: ResolverChange): void => this.#apply(event);
    const close = (): void => {
      this.#notify([...this.#listeners.keys()], new Set());
      this.#stopFollowing?.();
    };
    this.#stopFollowing = runDetached(() => listen(this.#resolver, { change, close }));
  }

  #apply({ added, updated, removed, expired }: ResolverChange): void {
    const changed = new Set(removed.map(this.#groupOf));
    for (const { key } of removed) this.#sizes?.set(key, undefined);
    for (const endpoint of [...added, ...updated]) {
      const group = this.#groupOf(endpoint);
      changed.add(group).add(this.#sizes?.set(endpoint.key, group) ?? group);
    }
    this.#notify(changed, new Set(expired.map(this.#groupOf)));
    this.#stopIfUnused();
  }

  #stopIfUnused(): void {
    if (this.#listeners.size > 0) return;
    this.#stopFollowing?.();
    this.#stopFollowing = this.#sizes = undefined;
  }

  #notify(groups: Iterable<string>, expired: ReadonlySet<string>): void {
    for (const group of groups) {
      for (const listener of this.#listeners.get(group) ?? []) listener(expired.has(group));
    }
  }
}

/** Returns a function that gives the groups of a resolver, which are created on first use. */
export function groupsBy(groupOf: (endpoint: ServiceEndpoint) => string): (resolver: Resolver) => EndpointGroups {
  const known = new WeakMap<Resolver, EndpointGroups>();
  return (resolver) => known.getOrInsertComputed(resolver, () => new EndpointGroups(resolver, groupOf));
}

const byKey = groupsBy(({ key }) => key);

/**
 * Calls `listener` when `endpoint` has changed, has been removed or is no longer watched, unless that was so beforehand.
 * Returns a function that removes it.
 */
export function onOutdated(resolver: Resolver, endpoint: ServiceEndpoint, listener: () => void): () => void {
  return byKey(resolver).watch(endpoint.key, () => resolver.isCurrent(endpoint) || listener());
}
