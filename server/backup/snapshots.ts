// Serves point-in-time snapshots in etcd's format. A worker thread exports the store to a spool file, which is then
// streamed to the client. The store's read transaction ends as soon as the file is complete, so a slow client does not
// prevent LMDB from reusing pages. Without disk space for the file, the transaction stays open and a second pass
// streams directly to the client.
import { randomUUID } from "node:crypto";
import { join } from "node:path";
import { AbortError } from "../lib/abort.ts";
import type { Clock, Timer } from "../lib/clock.ts";
import type { Logger } from "../lib/logger.ts";
import { ReplicaError } from "../replica/errors.ts";
import { StateError } from "../state/errors.ts";
import { StorageError, type TableDump } from "../storage/backend.ts";
import type { TableName } from "../storage/tables.ts";
import { ExportError, ExportThread } from "./export-thread.ts";
import { exportedTables } from "./snapshot-export.ts";

export interface SnapshotsOptions {
  /** Opens a view of the given tables at a command boundary. */
  readonly openDump: (tables: readonly TableName[]) => Promise<TableDump>;
  /**
   * The directory for spool files, which get unique names. Any `.snapshot` file left by a crash is removed at the next
   * start.
   */
  readonly dir: string;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Maximum number of concurrent snapshots. Each uses a thread and its own size in disk space. Default: 4. */
  readonly maxConcurrent?: number;
  /** How long a client may go without reading before its snapshot is aborted. Default: 1 minute. */
  readonly sendTimeoutMs?: number;
}

/** A snapshot that is ready to be sent. */
export interface Snapshot {
  /** The file size, excluding the digest. */
  readonly sizeBytes: number;
  /**
   * Yields the file's contents, then its 32-byte SHA-256 as a separate chunk. Each chunk is valid only until the next
   * is requested.
   * @throws ReplicaError, StateError or AbortError
   */
  chunks(): AsyncIterable<Uint8Array>;
  /** Releases the snapshot, whether or not it was sent. Idempotent. */
  close(): Promise<void>;
}

const chunkBytes = 256 * 1024;

export class Snapshots {
  readonly #options: SnapshotsOptions;
  readonly #open = new Set<ExportThread>();
  #isClosed = false;

  constructor(options: SnapshotsOptions) {
    this.#options = options;
  }

  /**
   * Takes a snapshot of this member's current state.
   * @param signal Aborts the snapshot, including while it is being sent.
   * @throws ReplicaError `too-many-requests`, `stopped`
   * @throws StateError `corrupt`
   */
  async take(signal: AbortSignal): Promise<Snapshot> {
    const { dir, clock, logger } = this.#options;
    const { thread, openDump, closeDump, close } = this.#begin(join(dir, `client-${randomUUID()}.snapshot`), signal);
    const startedMs = clock.nowMs();
    try {
      const dump = await openDump();
      await addRows(thread, dump);
      const { sizeBytes, isSpooled } = await thread.finish();
      if (isSpooled) await closeDump();
      logger.log("info", "exported snapshot", {
        sizeBytes,
        isSpooled,
        tookMs: Math.round(clock.nowMs() - startedMs),
      });
      const source = isSpooled ? readAvailable(thread) : exportAgain(thread, dump);
      return { sizeBytes, chunks: () => this.#chunks(source, signal, close), close };
    } catch (error) {
      await close();
      throw this.#failureOf(error, signal);
    }
  }

  /**
   * Computes the hash of the current state for the Hash RPC. It counts toward `maxConcurrent`, but uses no disk space.
   * @throws ReplicaError `too-many-requests`, `stopped`
   * @throws StateError `corrupt`
   */
  async hash(signal: AbortSignal): Promise<number> {
    const { thread, openDump, close } = this.#begin(undefined, signal);
    try {
      await addRows(thread, await openDump());
      return await thread.hash();
    } catch (error) {
      throw this.#failureOf(error, signal);
    } finally {
      await close();
    }
  }

  #begin(path: string | undefined, signal: AbortSignal) {
    if (this.#isClosed) throw new ReplicaError("stopped");
    if (signal.aborted) throw new AbortError();
    if (this.#open.size >= (this.#options.maxConcurrent ?? 4)) throw new ReplicaError("too-many-requests");
    const thread = new ExportThread(path);
    this.#open.add(thread);
    const onAbort = (): void => void thread.close();
    signal.addEventListener("abort", onAbort);
    let dump: TableDump | undefined;
    const openDump = async (): Promise<TableDump> => {
      dump = await this.#options.openDump(exportedTables);
      return dump;
    };
    const closeDump = async (): Promise<void> => {
      const open = dump;
      dump = undefined;
      await open?.close();
    };
    const close = async (): Promise<void> => {
      signal.removeEventListener("abort", onAbort);
      await thread.close();
      this.#open.delete(thread);
      await closeDump().catch((error: unknown) => {
        if (!this.#isClosed)
          this.#options.logger.log("warn", "failed to close the snapshot's read transaction", {
            error: String(error),
          });
      });
    };
    return { thread, openDump, closeDump, close };
  }

  async *#chunks(
    source: AsyncIterable<Uint8Array>,
    signal: AbortSignal,
    close: Snapshot["close"],
  ): AsyncIterable<Uint8Array> {
    const { clock, logger, sendTimeoutMs = 60_000 } = this.#options;
    let timer: Timer | undefined;
    const onTimeout = (): void => {
      logger.log("warn", "failed to send snapshot: the client stopped reading", { sendTimeoutMs });
      void close();
    };
    try {
      for await (const bytes of source) {
        timer = clock.setTimer(sendTimeoutMs, onTimeout);
        yield bytes;
        timer.cancel();
      }
    } catch (error) {
      throw this.#failureOf(error, signal);
    } finally {
      timer?.cancel();
    }
  }

  /** Maps an error to the one that is reported to the client. */
  #failureOf(error: unknown, signal: AbortSignal): unknown {
    if (signal.aborted) return new AbortError("the client cancelled the snapshot", { cause: error });
    if (!(error instanceof ExportError || error instanceof StorageError)) return error;
    if (error.code === "gone") return new ReplicaError(this.#isClosed ? "stopped" : "timed-out", error.message);
    this.#options.logger.log("error", "failed to create snapshot", { error: error.message });
    return error.code === "corrupt" ? new StateError("corrupt", error.message) : error;
  }

  /** Aborts all snapshots in progress. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await Promise.all([...this.#open].map((thread) => thread.close()));
  }
}

async function addRows(thread: ExportThread, dump: TableDump): Promise<void> {
  // Read the next chunk while the worker exports the previous one.
  let inFlight = Promise.resolve();
  for await (const chunk of dump.chunks()) {
    await inFlight;
    inFlight = thread.addRows(chunk);
    // The promise is awaited with the next chunk; a rejection before then must not count as unhandled.
    inFlight.catch(() => undefined);
  }
  await inFlight;
}

/** Yields the output that the worker has ready, followed by the digest if the file is complete. */
async function* readAvailable(thread: ExportThread): AsyncIterable<Uint8Array> {
  for (;;) {
    const { bytes, digest } = await thread.read(chunkBytes);
    if (bytes.length === 0) return;
    yield bytes;
    if (digest === undefined) continue;
    yield digest;
    return;
  }
}

/** Runs the second pass for a snapshot that was not spooled, with backpressure from the client. */
async function* exportAgain(thread: ExportThread, dump: TableDump): AsyncIterable<Uint8Array> {
  for await (const chunk of dump.chunks()) {
    await thread.addRows(chunk);
    yield* readAvailable(thread);
  }
  await thread.finish();
  yield* readAvailable(thread);
}
