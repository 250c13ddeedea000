// Snapshots in etcd's own format for whoever asks for one: the store at one moment, finished into a file by a thread, and sent
// from there. The store's view is given up as soon as the file is there: a slow client holds disk, not pages of the store.
// Without space for the file, the view stays open and is finished a second time, straight to the client.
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
  /** A view of these tables, between two commands. */
  readonly openDump: (tables: readonly TableName[]) => Promise<TableDump>;
  /** Where the files are made, under names that nobody else draws. What a crash leaves there with the ending `.snapshot` goes at the next start. */
  readonly dir: string;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Snapshots that exist at the same time; 4 by default. Each takes a thread, and as much disk as it is large. */
  readonly maxConcurrent?: number;
  /** How long a client may take nothing; a minute by default. */
  readonly sendTimeoutMs?: number;
}

/** One that is ready to be sent. */
export interface Snapshot {
  /** Without the digest that follows. */
  readonly sizeBytes: number;
  /**
   * The file, and then 32 bytes of SHA-256 of it as a chunk of their own. Each is good until the next is asked for.
   * @throws ReplicaError StateError AbortError
   */
  chunks(): AsyncIterable<Uint8Array>;
  /** Gives it up, sent or not. Twice is fine. */
  close(): Promise<void>;
}

/** How much is read at once. */
const chunkBytes = 256 * 1024;

export class Snapshots {
  readonly #options: SnapshotsOptions;
  readonly #open = new Set<ExportThread>();
  #isClosed = false;

  constructor(options: SnapshotsOptions) {
    this.#options = options;
  }

  /**
   * Makes a snapshot of what this member has now.
   * @param signal Gives it up, also while it is sent.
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
      logger.log("info", "made a snapshot for a client", {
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
   * The sum of what a snapshot would hold now, as etcd's RPC Hash has it. Counts as a snapshot while it is made, and takes
   * no disk.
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
          this.#options.logger.log("warn", "failed to close the snapshot's view of the store", {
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
      logger.log("warn", "gave up sending a snapshot: the client takes nothing", { patienceMs: sendTimeoutMs });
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

  /** What the client hears of it. */
  #failureOf(error: unknown, signal: AbortSignal): unknown {
    if (signal.aborted) return new AbortError("the client gave the snapshot up", { cause: error });
    if (!(error instanceof ExportError || error instanceof StorageError)) return error;
    if (error.code === "gone") return new ReplicaError(this.#isClosed ? "stopped" : "timed-out", error.message);
    this.#options.logger.log("error", "making a snapshot failed", { error: error.message });
    return error.code === "corrupt" ? new StateError("corrupt", error.message) : error;
  }

  /** Ends all of them. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await Promise.all([...this.#open].map((thread) => thread.close()));
  }
}

async function addRows(thread: ExportThread, dump: TableDump): Promise<void> {
  // While one chunk is finished the next is read.
  let inFlight = Promise.resolve();
  for await (const chunk of dump.chunks()) {
    await inFlight;
    inFlight = thread.addRows(chunk);
    // The promise is awaited with the next chunk; a rejection before then must not count as unhandled.
    inFlight.catch(() => undefined);
  }
  await inFlight;
}

/** The part of the file that the thread has ready, followed by the digest if that completes the file. */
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

/** The second pass over the rows of a snapshot that was not spooled. It advances as fast as the client reads. */
async function* exportAgain(thread: ExportThread, dump: TableDump): AsyncIterable<Uint8Array> {
  for await (const chunk of dump.chunks()) {
    await thread.addRows(chunk);
    yield* readAvailable(thread);
  }
  await thread.finish();
  yield* readAvailable(thread);
}
