// Finds recently changed keys, so that a count at an older revision can be corrected without reading every row.
import type { ByteString } from "../../lib/byte-string.ts";
import type { EventBatch } from "./events.ts";
import type { KeyVersion } from "./record.ts";

/** Limits on the history that is read to find changed keys. */
const changedRevisionsMax = 2_000;
const changedBytesMax = 4 * 1024 * 1024;

interface ChangeSource {
  readonly currentRevision: number;
  readEvents(fromRevision: number, revisionsMax: number, bytesMax: number): readonly EventBatch[];
  versionAt(key: ByteString, revision: number): KeyVersion | undefined;
}

/**
 * Maps each key that changed after `revision` to whether it existed at revision `existedAt`. Returns undefined if there
 * are too many changes.
 */
export function changedKeys(
  store: ChangeSource,
  revision: number,
  existedAt: number,
): ReadonlyMap<ByteString, boolean> | undefined {
  const batches = store.readEvents(revision + 1, changedRevisionsMax, changedBytesMax);
  if (batches.at(-1)?.revision !== store.currentRevision) return undefined;
  const changed = new Map<ByteString, boolean>();
  for (const { events } of batches) {
    if (events === undefined) return undefined;
    for (const { key } of events) {
      if (!changed.has(key)) changed.set(key, store.versionAt(key, existedAt) !== undefined);
    }
  }
  return changed;
}
