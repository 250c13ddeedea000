// After it fails to open an environment, lmdb 2.9.4 uses freed memory. The process may crash at once, so every open is
// logged beforehand. If it survives, it opens nothing else and must exit. This file does not load the library.
import type { StructuredLogger } from "../../../lib/log/logger.ts";
import { StorageError } from "./backend.ts";

/** The fields of the error, which survive its transfer from a worker thread. */
export interface FailedOpen extends Pick<StorageError, "code" | "message" | "cause"> {
  readonly environmentDir: string;
}

const listeners = new Set<(error: StorageError & FailedOpen) => void>();
let failedDir: string | undefined;

export const hasOpenFailed = (): boolean => failedDir !== undefined;

export const isFailedOpen = (error: unknown): error is FailedOpen =>
  typeof error === "object" && error !== null && "environmentDir" in error;

/** Calls `listener` after a failed open below `dir`, whatever its caller does with the error. Returns a function that unsubscribes. */
export function onFailedOpen(dir: string, listener: (error: StorageError) => void): () => void {
  const filtered = (error: StorageError & FailedOpen): void => {
    if (error.environmentDir.startsWith(dir)) listener(error);
  };
  listeners.add(filtered);
  return () => void listeners.delete(filtered);
}

/**
 * Call before each open. For a worker thread, call it before the thread starts, because its output is asynchronous.
 * @throws StorageError if an earlier open has failed.
 */
export function announceOpen(dir: string, logger: StructuredLogger): void {
  if (failedDir !== undefined)
    throw new StorageError("io", `failed to open ${dir}: LMDB has failed to open ${failedDir}; restart the process`);
  // The path is part of the message, so that log sampling does not drop the line.
  logger.log("info", `opening the LMDB environment in ${dir}`);
}

/** Call after a failed open, and for a worker thread again on the main thread. Returns the error to throw. */
export function recordFailedOpen(
  { code, message, cause, environmentDir }: FailedOpen,
  logger: StructuredLogger,
): StorageError {
  failedDir ??= environmentDir;
  logger.log("error", "failed to open an LMDB environment; the process must exit", { error: message });
  const error = Object.assign(new StorageError(code, message, { cause }), { environmentDir });
  for (const listener of listeners) listener(error);
  return error;
}
