// Snapshots in etcd's own format for whoever asks for one: the store at one moment, packed into a file by a thread, and sent
// from there. The store's view is given up as soon as the file is there: a slow client holds disk, not pages of the store.
// Without space for the file, the view stays open and is packed a second time, straight to the client.
import { randomUUID } from "node:crypto";
import { join } from "node:path";
import { AbortError } from "../lib/abort.ts";
import type { Clock, Timer } from "../lib/clock.ts";
import type { Logger } from "../lib/logger.ts";
import { ReplicaError } from "../replica/errors.ts";
import { StateError } from "../state/errors.ts";
import { StorageError, type TableDump } from "../storage/backend.ts";
import type { TableName } from "../storage/tables.ts";
import { PackerError, PackerThread } from "./export-thread.ts";
import { packedTables } from "./snapshot-export.ts";

export interface SnapshotsOptions {
  /** A view of these tables, between two commands. */
  readonly openDump: (tables: readonly TableName[]) => Promise<TableDump>;
  /** Where the files are made, under names that nobody else draws. What a crash leaves there with the ending `.snapshot` goes at the next start. */
  readonly folder: string;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Snapshots that exist at the same time; 4 by default. Each takes a thread, and as much disk as it is large. */
  readonly atOnceMax?: number;
  /** How long a client may take nothing; a minute by default. */
  readonly patienceMs?: number;
}

/** One that is ready to be sent. */
export interface Snapshot {
  /** Without the digest that follows. */
  readonly sizeBytes: number;
  /**
   * The file, and then 32 bytes of SHA-256 of it as a piece of their own. Each is good until the next is asked for.
   * @throws ReplicaError StateError AbortError
   */
  pieces(): AsyncIterable<Uint8Array>;
  /** Gives it up, sent or not. Twice is fine. */
  close(): Promise<void>;
}

/** How much is read at once. */
const pieceBytes = 256 * 1024;

export class Snapshots {
  readonly #options: SnapshotsOptions;
  readonly #open = new Set<PackerThread>();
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
    const { folder, clock, logger } = this.#options;
    const { thread, openDump, closeDump, close } = this.#begin(join(folder, `client-${randomUUID()}.snapshot`), signal);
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
      const source = isSpooled ? readAvailable(thread) : packAgain(thread, dump);
      return { sizeBytes, pieces: () => this.#pieces(source, signal, close), close };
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
      return await thread.sum();
    } catch (error) {
      throw this.#failureOf(error, signal);
    } finally {
      await close();
    }
  }

  #begin(path: string | undefined, signal: AbortSignal) {
    if (this.#isClosed) throw new ReplicaError("stopped");
    if (signal.aborted) throw new AbortError();
    if (this.#open.size >= (this.#options.atOnceMax ?? 4)) throw new ReplicaError("too-many-requests");
    const thread = new PackerThread(path);
    this.#open.add(thread);
    const onAbort = (): void => void thread.close();
    signal.addEventListener("abort", onAbort);
    let dump: TableDump | undefined;
    const openDump = async (): Promise<TableDump> => {
      dump = await this.#options.openDump(packedTables);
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

  async *#pieces(
    source: AsyncIterable<Uint8Array>,
    signal: AbortSignal,
    close: Snapshot["close"],
  ): AsyncIterable<Uint8Array> {
    const { clock, logger, patienceMs = 60_000 } = this.#options;
    let timer: Timer | undefined;
    const giveUp = (): void => {
      logger.log("warn", "gave up sending a snapshot: the client takes nothing", { patienceMs });
      void close();
    };
    try {
      for await (const bytes of source) {
        timer = clock.setTimer(patienceMs, giveUp);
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
    if (!(error instanceof PackerError || error instanceof StorageError)) return error;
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

async function addRows(thread: PackerThread, dump: TableDump): Promise<void> {
  // While one piece is packed the next is read.
  let underWay = Promise.resolve();
  for await (const piece of dump.chunks()) {
    await underWay;
    underWay = thread.addRows(piece);
    // The promise is awaited with the next chunk; a rejection before then must not count as unhandled.
    underWay.catch(() => undefined);
  }
  await underWay;
}

/** The part of the file that the thread has ready, followed by the digest if that completes the file. */
async function* readAvailable(thread: PackerThread): AsyncIterable<Uint8Array> {
  for (;;) {
    const { bytes, digest } = await thread.read(pieceBytes);
    if (bytes.length === 0) return;
    yield bytes;
    if (digest === undefined) continue;
    yield digest;
    return;
  }
}

/** The second pass over the rows of a snapshot that was not spooled. It advances as fast as the client reads. */
async function* packAgain(thread: PackerThread, dump: TableDump): AsyncIterable<Uint8Array> {
  for await (const piece of dump.chunks()) {
    await thread.addRows(piece);
    yield* readAvailable(thread);
  }
  await thread.finish();
  yield* readAvailable(thread);
}
