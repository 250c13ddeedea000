// The storage engines, for tests that run against each of them.

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { noMetrics } from "../../../../lib/metrics.ts";
import { systemClock } from "../../../../lib/time/system-clock.ts";
import type { StorageErrorCode, TableChange, TableStore } from "../../../../server/core/storage/backend.ts";
import { BatchEncoder, changeHeadBytes } from "../../../../server/core/storage/batch-codec.ts";
import { LmdbStore } from "../../../../server/core/storage/lmdb-store.ts";
import { createMemoryImage, MemoryStore } from "../../../../server/core/storage/memory-store.ts";

/** The location of a store that can be reopened. */
export interface StoreLocation {
  /** Opens the store with its existing data. The previous instance must be closed. */
  open(): TableStore;
  /** The error code to inject into writes, or undefined. Requires `hasFaults`. */
  fault: StorageErrorCode | undefined;
  /** Closes the store if it is open, and deletes its data. */
  dispose(): Promise<void>;
}

export interface StoreKind {
  readonly name: "memory" | "lmdb";
  /** Whether the engine supports fault injection. */
  readonly hasFaults: boolean;
  create(): StoreLocation;
}

function createMemoryPlace(): StoreLocation {
  const image = createMemoryImage();
  const place: StoreLocation = {
    fault: undefined,
    // Commit in a later event loop iteration, like a real engine, so that other work interleaves.
    open: () => new MemoryStore({ image, schedule: (commit) => setImmediate(commit), faults: () => place.fault }),
    dispose: async () => undefined,
  };
  return place;
}

function createLmdbPlace(): StoreLocation {
  const dir = mkdtempSync(join(tmpdir(), "quorate-store-"));
  let opened: LmdbStore | undefined;
  return {
    fault: undefined,
    open: () => {
      opened = new LmdbStore({ dir, clock: systemClock, metrics: noMetrics });
      return opened;
    },
    dispose: async () => {
      await opened?.close();
      rmSync(dir, { recursive: true, force: true });
    },
  };
}

export const storeKinds: readonly StoreKind[] = [
  { name: "memory", hasFaults: true, create: createMemoryPlace },
  { name: "lmdb", hasFaults: false, create: createLmdbPlace },
];

/** Encodes each change as a separate chunk. */
export function* encodeChanges(changes: Iterable<TableChange>): Iterable<Uint8Array> {
  for (const change of changes) {
    const encoder = new BatchEncoder(
      new ArrayBuffer(changeHeadBytes + change.key.length + (change.value?.length ?? 0)),
    );
    encoder.add(change);
    const { buffer, length } = encoder.finish();
    yield new Uint8Array(buffer, 0, length);
  }
}
