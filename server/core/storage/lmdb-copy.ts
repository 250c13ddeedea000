// Copies a store row by row on a worker thread, for defragmentation and migration. The library's own compacting
// copy is not usable in this version; see decision 6 of DESIGN.md.
import { once } from "node:events";
import type { StructuredLogger } from "../../../lib/log/logger.ts";
import { startThread } from "../../../lib/process/system-thread.ts";
import { StorageError } from "./backend.ts";
import type { CopyMessage, CopyWorkerData } from "./lmdb-copy-worker.ts";
import { announceOpen, isFailedOpen, recordFailedOpen } from "./open-guard.ts";

export interface CopyOptions extends Omit<CopyWorkerData, "aborted"> {
  /** Receives a progress line every few seconds. */
  readonly logger: StructuredLogger;
  readonly signal?: AbortSignal | undefined;
}

/**
 * Copies every row into a new store and resolves once that is fsynced and closed. The source must not change meanwhile.
 * @throws StorageError `no-space` if the disk cannot hold the copy, which is checked first.
 */
export async function copyStore({ logger, signal, ...options }: CopyOptions): Promise<void> {
  signal?.throwIfAborted();
  // The worker does not yield, and terminating it would leave its write transaction open.
  const aborted = new Int32Array(new SharedArrayBuffer(4));
  const abort = (): number => Atomics.store(aborted, 0, 1);
  for (const dir of [options.sourceDir, options.targetDir]) announceOpen(dir, logger);
  const worker = startThread(import.meta.url, "lmdb-copy-worker", {
    workerData: { ...options, aborted } satisfies CopyWorkerData,
    resourceLimits: { maxYoungGenerationSizeMb: 4 },
  });
  let failure: StorageError | undefined = new StorageError("io", "the copy thread exited early");
  worker.on("message", (message: CopyMessage) => {
    if (message.kind === "progress") {
      logger.log("info", "copying the store", { "copied-rows": message.copiedRows, "total-rows": message.totalRows });
    } else if (isFailedOpen(message)) failure = recordFailedOpen(message, logger);
    else failure = message.kind === "done" ? undefined : new StorageError(message.code, message.message);
  });
  signal?.addEventListener("abort", abort);
  try {
    await once(worker, "exit");
  } finally {
    signal?.removeEventListener("abort", abort);
  }
  if (failure !== undefined) throw failure;
}
