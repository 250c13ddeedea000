// A simulated storage engine. A batch takes time and commits atomically. After a crash, a batch that was in flight may
// be durable although it was never acknowledged.

import type { StorageErrorCode } from "../../../server/core/storage/backend.ts";
import { decodeChanges } from "../../../server/core/storage/batch-codec.ts";
import type { MemoryImage } from "../../../server/core/storage/memory-store.ts";
import { MemoryStore } from "../../../server/core/storage/memory-store.ts";

export interface SimStoreOptions {
  readonly image: MemoryImage;
  /** Calls `commit` when the disk write completes, unless the process has exited. */
  readonly schedule: (commit: () => void) => void;
  readonly faults: () => StorageErrorCode | undefined;
}

export class SimStore extends MemoryStore {
  isLoading = false;
  #underWay: readonly Uint8Array[] | undefined;

  protected override async replaceRows(loaded: MemoryImage, onVisible: () => void): Promise<void> {
    this.isLoading = true;
    try {
      await super.replaceRows(loaded, onVisible);
    } finally {
      this.isLoading = false;
    }
  }

  override async write(batch: Iterable<Uint8Array>, onVisible: () => void): Promise<void> {
    this.#underWay = [...batch];
    try {
      await super.write(this.#underWay, onVisible);
    } finally {
      this.#underWay = undefined;
    }
  }

  /**
   * Simulates a power loss. With `reachedDisk`, the batch in flight is committed. Returns whether a batch was
   * committed.
   */
  crash(reachedDisk: boolean): boolean {
    const batch = this.#underWay;
    if (batch === undefined || !reachedDisk) return false;
    for (const { table, key, value } of batch.flatMap(decodeChanges)) {
      if (value === undefined) this.image[table].delete(key);
      else this.image[table].set(key, value);
    }
    return true;
  }
}
