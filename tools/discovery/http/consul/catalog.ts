// Maps the registry view to Consul's catalog model: services with tags, nodes, and an index for each subject of a
// blocking query.

import type { Instance } from "../../instance.ts";
import { differenceOf, type InstanceDifference } from "../../instance-difference.ts";
import type { RegistryView } from "../../registry-view.ts";

/**
 * What a blocking query waits for. Service and node names are lowercase, because Consul matches them
 * case-insensitively.
 */
export type Subject = "services" | "nodes" | "health" | `service ${string}` | `node ${string}`;

export const serviceSubject = (name: string): Subject => `service ${name.toLowerCase()}`;
export const nodeSubject = (name: string): Subject => `node ${name.toLowerCase()}`;

type InstancesByName = ReadonlyMap<string, readonly Instance[]>;

/** A Consul node, which corresponds to the host of one or more instances. */
export interface Node {
  readonly name: string;
  /** The zone of the most recently updated instance that has one. */
  readonly zone: string | undefined;
  /** Instances by service name. No list is empty. */
  readonly services: InstancesByName;
}

interface OpenNode extends Node {
  zone: string | undefined;
  readonly services: Map<string, readonly Instance[]>;
}

export class ConsulCatalog {
  readonly #view: RegistryView;
  readonly #unsubscribe: () => void;
  /** The instances as of the last processed change, used to compute differences. */
  readonly #instances = new Map<string, readonly Instance[]>();
  /** The tags of each service, sorted. */
  readonly #tags = new Map<string, readonly string[]>();
  /** For each service, the number of instances that have each tag. */
  readonly #tagCounts = new Map<string, Map<string, number>>();
  readonly #namesByLowerCase = new Map<string, Set<string>>();
  readonly #nodes = new Map<Subject, OpenNode>();
  /** Contains existing nodes only. */
  readonly #nodeIndexes = new Map<Subject, number>();
  #servicesIndex = 0;
  #nodesIndex = 0;

  constructor(view: RegistryView, onChange: (subjects: ReadonlySet<Subject>) => void) {
    this.#view = view;
    this.#unsubscribe = view.onChange((changed) => onChange(this.#take(changed)));
    if (view.isReady) this.#take(view.allNames);
  }

  /** Returns an index that changes whenever the subject does, and rarely otherwise. */
  indexOf(subject: Subject): number {
    if (subject === "health") return this.#view.index;
    if (subject === "services") return this.#servicesIndex;
    if (subject.startsWith("service ")) return this.#view.indexOf(subject.slice("service ".length));
    // A removed node has the index of the node list, which changed with its removal.
    return this.#nodeIndexes.get(subject) ?? this.#nodesIndex;
  }

  /** The tags of all instances of each service. */
  get services(): ReadonlyMap<string, readonly string[]> {
    return this.#tags;
  }

  /** Returns the exact match for a service name, or else all case-insensitive matches. */
  namesLike(name: string): readonly string[] {
    return this.#instances.has(name) ? [name] : [...(this.#namesByLowerCase.get(name.toLowerCase()) ?? [])];
  }

  get nodes(): readonly Node[] {
    return [...this.#nodes.values()].sort((a, b) => (a.name < b.name ? -1 : 1));
  }

  node(name: string): Node | undefined {
    return this.#nodes.get(nodeSubject(name));
  }

  close(): void {
    this.#unsubscribe();
  }

  #take(changed: Iterable<string>): ReadonlySet<Subject> {
    const { index } = this.#view;
    const subjects = new Set<Subject>(["health"]);
    const isFirst = this.#servicesIndex === 0;
    for (const name of changed) {
      subjects.add(serviceSubject(name));
      const now = this.#view.allInstances(name);
      const difference = differenceOf(this.#instances.get(name) ?? [], now);
      if (this.#takeTags(name, now, difference)) subjects.add("services");
      const hosts = changedHosts(difference);
      const hostsNow = byHost(now.filter(({ host }) => hosts.has(host)));
      for (const host of hosts) {
        const subject = nodeSubject(host);
        const here = hostsNow.get(host) ?? [];
        subjects.add(subject);
        if (this.#takeNode(subject, host, name, here)) subjects.add("nodes");
        if (this.#nodes.has(subject)) this.#nodeIndexes.set(subject, index);
        else this.#nodeIndexes.delete(subject);
      }
      if (now.length === 0) this.#instances.delete(name);
      else this.#instances.set(name, now);
    }
    if (isFirst || subjects.has("services")) this.#servicesIndex = index;
    if (isFirst || subjects.has("nodes")) this.#nodesIndex = index;
    return subjects;
  }

  /** Updates a service's tags. Returns whether the service list or the tags changed. */
  #takeTags(name: string, instances: readonly Instance[], { removed, added }: InstanceDifference): boolean {
    const before = this.#tags.get(name);
    const lowerCase = name.toLowerCase();
    const names = this.#namesByLowerCase.get(lowerCase) ?? new Set();
    if (instances.length === 0) {
      this.#tags.delete(name);
      this.#tagCounts.delete(name);
      names.delete(name);
      if (names.size === 0) this.#namesByLowerCase.delete(lowerCase);
      return before !== undefined;
    }
    const counts = this.#tagCounts.getOrInsertComputed(name, () => new Map<string, number>());
    let isChanged = before === undefined;
    // Additions come first, so that the count of a tag that an updated instance keeps does not reach 0.
    for (const tag of added.flatMap(({ tags }) => tags)) {
      isChanged ||= !counts.has(tag);
      counts.set(tag, (counts.get(tag) ?? 0) + 1);
    }
    for (const tag of removed.flatMap(({ tags }) => tags)) {
      const count = counts.get(tag)! - 1;
      isChanged ||= count === 0;
      if (count === 0) counts.delete(tag);
      else counts.set(tag, count);
    }
    if (isChanged) this.#tags.set(name, [...counts.keys()].sort());
    this.#namesByLowerCase.set(lowerCase, names.add(name));
    return isChanged;
  }

  /** Updates a node. Returns whether the node list changed. */
  #takeNode(subject: Subject, host: string, service: string, instances: readonly Instance[]): boolean {
    const before = this.#nodes.get(subject);
    const node: OpenNode = before ?? { name: host, zone: undefined, services: new Map() };
    if (instances.length === 0) node.services.delete(service);
    else node.services.set(service, instances);
    if (node.services.size === 0) return this.#nodes.delete(subject);
    const zoneBefore = node.zone;
    node.zone = instances.find(({ zone }) => zone !== undefined)?.zone ?? zoneBefore;
    this.#nodes.set(subject, node);
    return before === undefined || node.zone !== zoneBefore;
  }
}

const byHost = (instances: readonly Instance[]): InstancesByName => Map.groupBy(instances, ({ host }) => host);

/** Returns the hosts on which an instance was added, removed or given a new version. */
function changedHosts({ removed, added }: InstanceDifference): ReadonlySet<string> {
  const [before, after] = [byHost(removed), byHost(added)];
  const isChanged = (host: string): boolean => versionsOf(before.get(host) ?? []) !== versionsOf(after.get(host) ?? []);
  return new Set([...new Set([...before.keys(), ...after.keys()])].filter(isChanged));
}

const versionsOf = (instances: readonly Instance[]): string =>
  instances.map(({ id, revision, weight }) => `${revision} ${weight} ${id}`).join("\n");
