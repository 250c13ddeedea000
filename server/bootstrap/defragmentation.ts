// --bootstrap-defrag-threshold-megabytes: the store's file is made smaller before a member serves, where that is worth it.
import type { Logger } from "../lib/logger.ts";
import { ReplicaError } from "../replica/errors.ts";

const mebibyte = 1024 * 1024;

export interface StartDefragmentationOptions {
  readonly sizeBytes: { readonly total: number; readonly inUse: number };
  /** What must be free in the file to make it worth the time; 0: nobody asked. */
  readonly thresholdMegabytes: number;
  readonly defragment: () => Promise<void>;
  readonly logger: Logger;
}

/** A disk without room for it is no reason not to serve: free pages are used again before the file grows. */
export async function defragmentAtStart(options: StartDefragmentationOptions): Promise<void> {
  const { sizeBytes, thresholdMegabytes, defragment, logger } = options;
  if (thresholdMegabytes <= 0) return;
  const thresholdBytes = thresholdMegabytes * mebibyte;
  if (sizeBytes.total - sizeBytes.inUse < thresholdBytes) {
    logger.log("info", "Skipping defragmentation", {
      "current-db-size-bytes": sizeBytes.total,
      "current-db-size-in-use-bytes": sizeBytes.inUse,
      "bootstrap-defrag-threshold-bytes": thresholdBytes,
    });
    return;
  }
  try {
    await defragment();
  } catch (error) {
    if (!(error instanceof ReplicaError && ["no-room", "defragment-failed"].includes(error.code))) throw error;
    logger.log("warn", "the store was not defragmented", { error: error.message });
  }
}
