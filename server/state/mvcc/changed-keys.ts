// What has changed lately, for a count that would otherwise have to read what it counts.
import type { ByteString } from "../../lib/byte-string.ts";
import type { EventBatch } from "./events.ts";
import type { KeyVersion } from "./record.ts";

/** How much a count looks at to learn what has changed since it began. */
const changedRevisionsMax = 2_000;
const changedBytesMax = 4 * 1024 * 1024;

interface ChangeSource {
  readonly currentRevision: number;
  readEvents(fromRevision: number, revisionsMax: number, bytesMax: number): readonly EventBatch[];
  versionAt(key: ByteString, revision: number): KeyVersion | undefined;
}

/** Each key that changed after `revision`, and whether it was there at `existedAt`. `undefined`: that is too much to look at. */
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
