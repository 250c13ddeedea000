// Implements `--bootstrap-defrag-threshold-megabytes`: defragments the store before the member starts serving.

import type { StructuredLogger } from "../../../lib/log/logger.ts";
import { ReplicaError } from "../../core/replica/errors.ts";

const mebibyte = 1024 * 1024;

export interface StartDefragmentationOptions {
  readonly sizeBytes: { readonly total: number; readonly inUse: number };
  /** Minimum free space in the store file that triggers defragmentation. 0 disables it. */
  readonly thresholdMegabytes: number;
  readonly defragment: () => Promise<void>;
  readonly logger: StructuredLogger;
}

/** Defragments if the threshold is met. A lack of disk space does not fail the start: the store reuses free pages. */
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
    logger.log("warn", "failed to defragment the store at startup", { error: error.message });
  }
}
