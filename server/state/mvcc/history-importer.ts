// Writes changes that another store made, in their order and with the revisions that they had there. What comes out is what
// this store would have if it had made them and had compacted as the other one did: of a key whose beginning is gone, the
// first change that is left says how old it is.
import type { LeaseStore } from "../lease/lease-store.ts";
import { historyKeyOf, type KeyLocation } from "./key-space.ts";
import { deletedKeyValue, type KeyValue } from "./key-value.ts";
import type { MvccStore } from "./mvcc-store.ts";
import {
  type EventKind,
  eventRowLength,
  type KeyVersion,
  putEventRow,
  putVersionRow,
  versionRowBytes,
} from "./record.ts";
import { eventKeyOf, type Revision } from "./revision.ts";

export class HistoryImporter {
  readonly #mvcc: MvccStore;
  readonly #leases: LeaseStore;

  /** @param mvcc A store without keys, whose position is to be set when all changes are in. */
  constructor(mvcc: MvccStore, leases: LeaseStore) {
    this.#mvcc = mvcc;
    this.#leases = leases;
  }

  /** @param keyValue The version as it was then. Its revision is `revision.main`. */
  put(revision: Revision, keyValue: KeyValue): void {
    const { backend, keySpace } = this.#mvcc;
    const previous = this.#mvcc.stored(keyValue.key);
    const location = keySpace.findOrCreate(keyValue.key);
    const version = { ...keyValue, sub: revision.sub };
    const { currentTable, currentKey } = location;
    if (previous === undefined) putVersionRow(backend.insertSpace(currentTable, currentKey, versionRowBytes), version);
    else {
      this.#supersede(location, previous, revision.main);
      putVersionRow(backend.replaceSpace(currentTable, currentKey, versionRowBytes), version);
    }
    this.#addEvent("put", revision, keyValue, previous);
    if (previous?.lease === keyValue.lease) return;
    this.#detach(previous);
    // Also where there is no such lease: a key says for good which one it had.
    if (keyValue.lease !== 0n) this.#leases.attach(keyValue.lease, keyValue.key);
  }

  delete(revision: Revision, key: string): void {
    const { backend, keySpace } = this.#mvcc;
    const previous = this.#mvcc.stored(key);
    if (previous !== undefined) {
      const location = keySpace.findOrCreate(key);
      this.#supersede(location, previous, revision.main);
      backend.remove(location.currentTable, location.currentKey);
    }
    this.#addEvent("delete", revision, deletedKeyValue(key, revision.main), previous);
    this.#detach(previous);
  }

  #detach(previous: KeyVersion | undefined): void {
    if (previous !== undefined && previous.lease !== 0n) this.#leases.detach(previous.lease, previous.key);
  }

  /** What a transaction itself wrote and overwrote was current at no revision. */
  #supersede(location: KeyLocation, version: KeyVersion, main: number): void {
    if (version.modRevision === main) return;
    const space = this.#mvcc.backend.insertSpace(location.historyTable, historyKeyOf(location, main), versionRowBytes);
    putVersionRow(space, version, main);
  }

  #addEvent(kind: EventKind, revision: Revision, keyValue: KeyValue, previous: KeyVersion | undefined): void {
    const eventKey = eventKeyOf(revision.main, revision.sub);
    const space = this.#mvcc.backend.insertSpace("events", eventKey, eventRowLength(keyValue));
    const before = previous && { main: previous.modRevision, sub: previous.sub };
    putEventRow(space, eventKey, kind, before, keyValue);
  }
}
