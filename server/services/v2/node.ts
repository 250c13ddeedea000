// The JSON representation of v2 nodes.

import type { Clock } from "../../../lib/time/clock.ts";
import type { KeyValue } from "../../../proto/gen/mvccpb/kv.ts";
import type { LocalCaller } from "../local-calls.ts";
import type { LeaseTime, LocalStore } from "../local-store.ts";
import { type NodePath, pathOfKey } from "./layout.ts";

export interface Node {
  readonly key?: NodePath;
  readonly value?: string;
  readonly dir?: true;
  readonly expiration?: string;
  /** Remaining TTL in seconds. */
  readonly ttl?: number;
  nodes?: Node[];
  readonly modifiedIndex?: number;
  readonly createdIndex?: number;
}

export interface NodeEvent {
  readonly action: string;
  readonly node: Node;
  readonly prevNode?: Node;
}

/** @param time The `ttl` and `expiration` fields, if the node has its own lease. */
export function fileNode(kv: KeyValue, time: Partial<Node> = {}): Node {
  return { key: pathOfKey(kv.key).path, value: Buffer.from(kv.value).toString(), ...time, ...indicesOf(kv) };
}

/** @param kv The directory's key or, for an implicit directory, the first key in it. */
export function directoryNode(path: NodePath, kv: KeyValue, time: Partial<Node> = {}): Node {
  return { key: path, dir: true, ...time, ...indicesOf(kv) };
}

const indicesOf = (kv: KeyValue): Pick<Node, "modifiedIndex" | "createdIndex"> => ({
  modifiedIndex: Number(kv.modRevision),
  createdIndex: Number(kv.createRevision),
});

/** Looks up node TTLs. Results are cached by lease, because the nodes of a directory share one. */
export class NodeTimes {
  readonly #store: LocalStore;
  readonly #caller: LocalCaller;
  readonly #clock: Clock;
  readonly #cache = new Map<bigint, Promise<LeaseTime | undefined>>();

  constructor(store: LocalStore, caller: LocalCaller, clock: Clock) {
    this.#store = store;
    this.#caller = caller;
    this.#clock = clock;
  }

  leaseTime(lease: bigint): Promise<LeaseTime | undefined> {
    return this.#cache.getOrInsertComputed(lease, () => this.#store.leaseTime(lease, this.#caller));
  }

  /**
   * Returns a node's `ttl` and `expiration` fields.
   *
   * @param inherited The parent directory's lease. If the node uses it, the TTL is shown only on the directory.
   */
  async fieldsOf(lease: bigint, inherited: bigint): Promise<Partial<Node>> {
    if (lease === 0n || lease === inherited) return {};
    const time = await this.leaseTime(lease);
    return time === undefined ? {} : this.fields(time.leftSeconds);
  }

  fields(ttl: number): Partial<Node> {
    return { expiration: new Date(this.#clock.wallMs() + ttl * 1000).toISOString(), ttl };
  }
}
