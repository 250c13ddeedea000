// Imports events from a snapshot, in order and with their original revisions. The result is the same as if this store
// had applied and compacted them itself. If a key's earlier events were compacted, its create revision and version come
// from the first remaining one.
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

  /** @param mvcc An empty store. The caller sets its position after the import. */
  constructor(mvcc: MvccStore, leases: LeaseStore) {
    this.#mvcc = mvcc;
    this.#leases = leases;
  }

  /** @param keyValue The version that was written. Its mod revision must equal `revision.main`. */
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
    // Attach the key even if the lease does not exist: the version keeps its lease ID, and the index must agree with
    // it.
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

  /** Moves a version to history, unless the same transaction wrote it: then it was never visible at any revision. */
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
