// Versions whose KeyValues are about to be read. The store may look them up on another thread in the meantime.
import { crc32Residue } from "../../lib/crc32.ts";
import type { RowSpan, RowsAhead } from "../../storage/backend.ts";
import { hasKey } from "./key-value.ts";
import type { MvccStore } from "./mvcc-store.ts";
import { type KeyVersion, keyValueSpanOf } from "./record.ts";
import { eventKeyOf } from "./revision.ts";

/** Fewer versions are read before another thread has woken up. */
const minVersionsAhead = 64;

export class VersionBatch {
  readonly versions: readonly KeyVersion[];
  readonly #store: MvccStore;
  readonly #ahead: RowsAhead | undefined;

  constructor(store: MvccStore, versions: readonly KeyVersion[], needsValues: boolean) {
    this.#store = store;
    this.versions = versions;
    if (!needsValues || versions.length < minVersionsAhead) return;
    const eventKeys = versions.map(({ modRevision, sub }) => eventKeyOf(modRevision, sub));
    this.#ahead = store.backend.readAhead("events", eventKeys);
  }

  /** Like {@link MvccStore.locateKeyValue}, which also reports a row that fails the checks here. */
  locateKeyValue(index: number): RowSpan {
    const version = this.versions[index] as KeyVersion;
    const row = this.#ahead?.take(index);
    const keyValue = row?.checksum === crc32Residue ? keyValueSpanOf(row) : undefined;
    return keyValue !== undefined && hasKey(keyValue, version.key) ? keyValue : this.#store.locateKeyValue(version);
  }
}
