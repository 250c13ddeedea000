// Serves point-in-time snapshots in etcd's format. A worker thread converts a view of the store as the client reads. For
// a slow client the rest is spooled to a file (lib/spool.ts), because the view prevents LMDB from reusing pages.
import { randomUUID } from "node:crypto";
import { join } from "node:path";
import { systemDisk } from "../../lib/files/system-disk.ts";
import type { StructuredLogger } from "../../lib/log/logger.ts";
import type { Clock, Timer } from "../../lib/time/clock.ts";
import { ReplicaError } from "../core/replica/errors.ts";
import { StateError } from "../core/state/errors.ts";
import { StorageError, type TableDump } from "../core/storage/backend.ts";
import type { TableName } from "../core/storage/tables.ts";
import { CancelledError } from "../lib/abort.ts";
import { Spool } from "../lib/spool.ts";
import { ExportError, ExportThread } from "./export-thread.ts";
import type { ExportWorkerData } from "./export-worker.ts";
import { exportedTables } from "./snapshot-export.ts";

/** A transfer fails if the client reads nothing for this long. */
const sendTimeoutMs = 60_000;

export interface SnapshotsOptions {
  /** Opens a view of the given tables at a command boundary. */
  readonly openDump: (tables: readonly TableName[]) => Promise<TableDump>;
  /**
   * The directory for spool files, which get unique names. Any `.snapshot` file left by a crash is removed at the next
   * start.
   */
  readonly dir: string;
  readonly clock: Clock;
  readonly logger: StructuredLogger;
  /** Called if a snapshot fails because the store is corrupt. */
  readonly onCorruption?: (error: Error) => void;
  /** Maximum number of concurrent snapshots. Each uses a thread and up to its own size in disk space. Default: 4. */
  readonly maxConcurrent?: number;
}

/** A snapshot that is ready to be sent. */
export interface Snapshot {
  /** The file size, excluding the digest. */
  readonly sizeBytes: number;
  /**
   * Yields the file's contents, then its 32-byte SHA-256 as a separate chunk. Each chunk is valid only until the next
   * is requested.
   * @throws ReplicaError, StateError or CancelledError
   */
  chunks(): AsyncIterable<Uint8Array>;
  /** Releases the snapshot, whether or not it was sent. Idempotent. */
  close(): Promise<void>;
}

export class Snapshots {
  readonly #options: SnapshotsOptions;
  /** For each export in progress, the function that ends it. */
  readonly #open = new Set<() => Promise<void>>();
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
    const { clock, logger } = this.#options;
    const { thread, openDump, spool, close } = this.#begin("file", signal);
    const startedMs = clock.nowMs();
    try {
      const dump = await openDump();
      const sizeBytes = await thread.measure(dump);
      logger.log("info", "exporting snapshot", { sizeBytes, tookMs: Math.round(clock.nowMs() - startedMs) });
      const source = spool(thread.export(dump));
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
    const { thread, openDump, close } = this.#begin("hash", signal);
    try {
      return await thread.hash(await openDump());
    } catch (error) {
      throw this.#failureOf(error, signal);
    } finally {
      await close();
    }
  }

  #begin(product: ExportWorkerData["product"], signal: AbortSignal) {
    if (this.#isClosed) throw new ReplicaError("stopped");
    if (signal.aborted) throw new CancelledError();
    if (this.#open.size >= (this.#options.maxConcurrent ?? 4)) throw new ReplicaError("too-many-requests");
    const { dir, clock, logger } = this.#options;
    const thread = new ExportThread(product);
    let dump: TableDump | undefined;
    let output: Spool | undefined;
    const openDump = async (): Promise<TableDump> => {
      dump = await this.#options.openDump(exportedTables);
      return dump;
    };
    const release = async (): Promise<void> => {
      const open = dump;
      dump = undefined;
      await open?.close().catch((error: unknown) => {
        if (!this.#isClosed)
          logger.log("warn", "failed to close the snapshot's read transaction", { error: String(error) });
      });
    };
    const spool = (chunks: AsyncIterable<Uint8Array>): AsyncIterable<Uint8Array> => {
      const path = join(dir, `client-${randomUUID()}.snapshot`);
      output = new Spool({ chunks, release }, { disk: systemDisk, dir, path, clock });
      return output.chunks();
    };
    /** Makes the work in progress fail. Its caller then calls `close`. */
    const abort = async (): Promise<void> => {
      await Promise.all([output?.close(new ExportError("gone", "the snapshot was aborted")), thread.close()]);
    };
    const onAbort = (): void => void abort().catch(() => undefined);
    const close = async (): Promise<void> => {
      signal.removeEventListener("abort", onAbort);
      try {
        await abort();
      } finally {
        this.#open.delete(abort);
        await release();
      }
    };
    this.#open.add(abort);
    signal.addEventListener("abort", onAbort);
    return { thread, openDump, spool, close };
  }

  async *#chunks(
    source: AsyncIterable<Uint8Array>,
    signal: AbortSignal,
    close: Snapshot["close"],
  ): AsyncIterable<Uint8Array> {
    const { clock, logger } = this.#options;
    let timer: Timer | undefined;
    const onTimeout = (): void => {
      logger.log("warn", "failed to send snapshot: the client stopped reading", { sendTimeoutMs });
      close().catch((error: unknown) => logger.log("warn", "failed to close snapshot", { error: String(error) }));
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
    if (signal.aborted) return new CancelledError("the client cancelled the snapshot", { cause: error });
    if (!(error instanceof ExportError || error instanceof StorageError)) return error;
    if (error.code === "gone") return new ReplicaError(this.#isClosed ? "stopped" : "timed-out", error.message);
    this.#options.logger.log("error", "failed to create snapshot", { error: error.message });
    if (error.code !== "corrupt") return error;
    this.#options.onCorruption?.(error);
    return new StateError("corrupt", error.message);
  }

  /** Aborts all snapshots in progress. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await Promise.all([...this.#open].map((abort) => abort()));
  }
}
