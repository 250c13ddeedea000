// Tracks the keys in a watched range and their mod revisions, so that a gap caused by compaction can be reported as a
// diff.
import { type Event, Event_EventType, KeyValue } from "../../proto/gen/mvccpb/kv.ts";
import { keyIdentity } from "../keys/keys.ts";

/** Uses one map entry per key in the range. Values are not stored. */
export class WatchState {
  readonly #keys = new Map<string, bigint>();
  /** Keys changed by events while the initial keys were being listed. The events take precedence. */
  #touched: Set<string> | undefined = new Set();

  /** True once the keys at the start revision are known. Until then a resync reports the full state. */
  get isBaseKnown(): boolean {
    return this.#touched === undefined;
  }

  get size(): number {
    return this.#keys.size;
  }

  /** Discards all state because the store was replaced. */
  forget(): void {
    this.#keys.clear();
    this.#touched = new Set();
  }

  /** Sets the keys at the start revision. They may arrive after the first events. */
  setBase(kvs: Iterable<KeyValue>): void {
    for (const kv of kvs) {
      const id = keyIdentity(kv.key);
      if (!this.#touched?.has(id)) this.#keys.set(id, kv.modRevision);
    }
    this.#touched = undefined;
  }

  apply(event: Event): void {
    const kv = event.kv!;
    const id = keyIdentity(kv.key);
    this.#touched?.add(id);
    if (event.type === Event_EventType.DELETE) this.#keys.delete(id);
    else this.#keys.set(id, kv.modRevision);
  }

  /** Returns whether the key was known. */
  drop(key: Uint8Array): boolean {
    return this.#keys.delete(keyIdentity(key));
  }

  /**
   * Replaces the state with `kvs` at `revision` and returns the diff as events: puts in revision order, then deletes.
   * Deletes carry `revision`, because their real revision is unknown.
   */
  advance(kvs: readonly KeyValue[], revision: bigint): Event[] {
    const puts: KeyValue[] = [];
    const gone = new Map(this.#keys);
    for (const kv of kvs) {
      const id = keyIdentity(kv.key);
      // A snapshot restore can lower the revision of a key.
      if (!this.isBaseKnown || this.#keys.get(id) !== kv.modRevision) puts.push(kv);
      gone.delete(id);
      this.#keys.set(id, kv.modRevision);
    }
    for (const id of gone.keys()) this.#keys.delete(id);
    this.#touched = undefined;
    puts.sort(byModRevision);
    return [...puts.map(putEvent), ...[...gone.keys()].map((id) => deleteEvent(id, revision))];
  }
}

export const byModRevision = (a: KeyValue, b: KeyValue): number =>
  a.modRevision < b.modRevision ? -1 : Number(a.modRevision > b.modRevision);

export const putEvent = (kv: KeyValue): Event => ({ type: Event_EventType.PUT, kv, prevKv: undefined });

function deleteEvent(id: string, revision: bigint): Event {
  const kv = KeyValue.fromPartial({ key: Buffer.from(id, "latin1"), modRevision: revision });
  return { type: Event_EventType.DELETE, kv, prevKv: undefined };
}
