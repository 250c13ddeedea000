// A node as clients see it. The order of the fields is etcd's.
import type { KeyValue } from "../../../proto/gen/mvccpb/kv.ts";
import type { Clock } from "../../lib/clock.ts";
import type { LocalCaller } from "../local-calls.ts";
import type { LeaseTime, LocalStore } from "../local-store.ts";
import { type NodePath, pathOfKey } from "./layout.ts";

export interface Node {
  readonly key?: NodePath;
  readonly value?: string;
  readonly dir?: true;
  readonly expiration?: string;
  /** Seconds. */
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

/** @param time Of the node's own lease, if it has one. */
export function fileNode(kv: KeyValue, time: Partial<Node> = {}): Node {
  return { key: pathOfKey(kv.key).path, value: Buffer.from(kv.value).toString(), ...time, ...indicesOf(kv) };
}

/** @param kv The directory's own key; where it has none, the first one in it. */
export function directoryNode(path: NodePath, kv: KeyValue, time: Partial<Node> = {}): Node {
  return { key: path, dir: true, ...time, ...indicesOf(kv) };
}

const indicesOf = (kv: KeyValue): Pick<Node, "modifiedIndex" | "createdIndex"> => ({
  modifiedIndex: Number(kv.modRevision),
  createdIndex: Number(kv.createRevision),
});

/** How long nodes have to live. Each lease is asked for once, since nodes of a directory share one. */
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
    let time = this.#cache.get(lease);
    if (time === undefined) {
      time = this.#store.leaseTime(lease, this.#caller);
      this.#cache.set(lease, time);
    }
    return time;
  }

  /**
   * The fields that tell of a node's end.
   * @param inherited The lease of the directory that it is in: that one's end is the directory's, and shown there.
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
