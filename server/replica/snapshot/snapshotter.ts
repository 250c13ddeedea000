// Snapshots between members: makes one of the newest state when raft wants a follower to have it, and installs one
// that arrived. One is made and sent at a time, one is received at a time.
import type { Clock } from "../../lib/clock.ts";
import { createDeferred } from "../../lib/deferred.ts";
import type { Logger } from "../../lib/logger.ts";
import type { Counter, Histogram, Metrics } from "../../lib/metrics.ts";
import type { SnapshotMessage } from "../../raft/message.ts";
import type { MemberId, SnapshotMeta } from "../../raft/types.ts";
import { type Backend, StorageError, type TableDump, type WaitForCommandBoundary } from "../../storage/backend.ts";
import type { TableName } from "../../storage/tables.ts";
import type { SnapshotFile, SnapshotStore, SnapshotWriter } from "../../wal/snapshot-store.ts";
import type { PeerResponse, Transport } from "../transport.ts";

export interface SnapshotterOptions {
  readonly backend: Backend;
  readonly snapshots: SnapshotStore;
  readonly transport: Transport;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly metrics: Metrics;
  /** Called when a flush seals its rows; writes the position and says what state the rows are. */
  readonly onSeal: () => SnapshotMeta;
  readonly untilWhole: WaitForCommandBoundary;
  /** One that an earlier life received and did not install. */
  readonly unfinished: ReceivedSnapshot | undefined;
  /** The store failed; the process must stop. */
  readonly onFailed: (error: unknown) => void;
  /** How the transfer to a member ended. */
  readonly report: (id: MemberId, status: "finished" | "failed") => void;
}

/** A snapshot that arrived, whole and durable. */
export interface ReceivedSnapshot {
  readonly meta: SnapshotMeta;
  readonly file: SnapshotFile;
}

/** How long a full disk is left alone before a snapshot is tried on it again. */
const roomRetryMs = 1000;
/** After a transfer that failed, how long that member waits for the next. */
const retryMs = 500;

export class Snapshotter {
  readonly #options: SnapshotterOptions;
  readonly #makeSeconds: Histogram;
  readonly #sendSeconds: Histogram;
  readonly #sendFailures: Counter;
  #sending: Promise<void> = Promise.resolve();
  #lastFailure = "";
  #isReceiving = false;
  /** The one that waits for raft to want it, or is being installed. */
  #received: ReceivedSnapshot | undefined;
  /** The log begins with it, or is about to: the file stays until its state is installed, for a next life if need be. */
  #isAccepted: boolean;
  /** Ends the wait for room, where there is one. */
  #endPause: (() => void) | undefined;
  #isClosed = false;

  constructor(options: SnapshotterOptions) {
    this.#options = options;
    this.#received = options.unfinished;
    this.#isAccepted = options.unfinished !== undefined;
    this.#makeSeconds = options.metrics.histogram("etcd_debugging_snap_save_total_duration_seconds");
    this.#sendSeconds = options.metrics.histogram("etcd_snap_db_save_total_duration_seconds");
    this.#sendFailures = options.metrics.counter("quorate_snapshot_send_failures_total");
  }

  /**
   * A view of the newest state's rows in these tables, for whoever makes something else of them.
   * @throws StorageError ReplicaError `stopped`
   */
  openDump(tables: readonly TableName[]): Promise<TableDump> {
    return this.#dump(this.#options.onSeal, tables);
  }

  /** A dump starts with a flush, whose failure is as fatal as that of any other flush. */
  async #dump(onSeal: () => void, tables?: readonly TableName[]): Promise<TableDump> {
    const { backend, untilWhole, onFailed } = this.#options;
    try {
      return await backend.dump(onSeal, untilWhole, tables);
    } catch (error) {
      if (!(error instanceof StorageError && error.code === "no-space")) onFailed(error);
      throw error;
    }
  }

  /** Sends a member a snapshot of the newest state, in place of the older one that the message names. */
  send(message: SnapshotMessage): void {
    this.#sending = this.#sending.then(async () => {
      if (this.#isClosed) return;
      try {
        await this.#makeAndSend(message);
        this.#lastFailure = "";
        this.#options.report(message.to, "finished");
      } catch (error) {
        if (this.#isClosed) return;
        this.#sendFailures.add(1);
        this.#logFailure(message.to, String(error));
        // Not at once: making a snapshot is a walk over the whole store, and what refused it is often still busy.
        this.#options.clock.setTimer(retryMs, () => {
          if (!this.#isClosed) this.#options.report(message.to, "failed");
        });
      }
    });
  }

  /** Says it once, though raft asks twice a second until it works. */
  #logFailure(id: MemberId, error: string): void {
    const to = id.toString(16);
    if (this.#lastFailure === `${to} ${error}`) return;
    this.#lastFailure = `${to} ${error}`;
    this.#options.logger.log("warn", "sending a snapshot failed; it is tried again", { to, error });
  }

  async #makeAndSend(message: SnapshotMessage): Promise<void> {
    const { clock, logger, transport } = this.#options;
    // Asked before the walk over the whole store, which may take as long as the way.
    const answer = await transport.call(message.to, { kind: "snapshot-offer", id: message.from });
    if (answer.kind === "failed") throw new Error(`the member takes none now: ${answer.code}`);
    const startedMs = clock.nowMs();
    let meta = message.snapshot;
    const dump = await this.#dump(() => {
      meta = this.#options.onSeal();
    });
    let writer: SnapshotWriter | undefined;
    let file: SnapshotFile;
    try {
      writer = this.#options.snapshots.create();
      for await (const piece of dump.chunks()) await writer.addPiece(piece);
      file = await writer.finish();
    } catch (error) {
      await writer?.abort();
      throw error;
    } finally {
      await dump.close();
    }
    this.#makeSeconds.observe((clock.nowMs() - startedMs) / 1000);
    try {
      const fields = { to: message.to.toString(16), index: meta.index, sizeBytes: file.sizeBytes };
      logger.log("info", "sending a snapshot", fields);
      await transport.sendSnapshot({ ...message, snapshot: meta }, file);
      logger.log("info", "sent a snapshot", { ...fields, tookMs: Math.round(clock.nowMs() - startedMs) });
      this.#sendSeconds.observe((clock.nowMs() - startedMs) / 1000);
    } finally {
      await file.dispose();
    }
  }

  /** Whether a snapshot could be taken now: not while another one is on its way or being installed. */
  answerOffer(): PeerResponse {
    return this.#isBusy ? { kind: "failed", code: "busy" } : { kind: "done" };
  }

  get #isBusy(): boolean {
    return this.#isClosed || this.#isReceiving || this.#received !== undefined;
  }

  /** Where a snapshot that is about to arrive goes; undefined when none is taken now. */
  openIncoming({ snapshot }: SnapshotMessage): SnapshotWriter | undefined {
    if (this.#isBusy) return undefined;
    const writer = this.#options.snapshots.receive(snapshot);
    this.#isReceiving = true;
    const done = (): void => {
      this.#isReceiving = false;
    };
    const failed = (error: unknown): never => {
      done();
      throw error;
    };
    return {
      addPiece: (piece) => writer.addPiece(piece),
      addRaw: (bytes) => writer.addRaw(bytes),
      // One that is whole is offered next. No other may come in between.
      finish: () => writer.finish().catch(failed),
      finishRaw: () => writer.finishRaw().catch(failed),
      abort: () => writer.abort().finally(done),
    };
  }

  /** Keeps a snapshot that arrived until raft has decided about it. */
  offer(meta: SnapshotMeta, file: SnapshotFile): void {
    this.#isReceiving = false;
    this.#received = { meta, file };
  }

  /** Raft wants what was offered. */
  accept(): void {
    this.#isAccepted = true;
  }

  /** Raft does not want what was offered, or is done with it. */
  dismiss(): void {
    this.#isAccepted = false;
    const received = this.#received;
    this.#received = undefined;
    received?.file.dispose().catch((error: unknown) => {
      this.#options.logger.log("warn", "a snapshot file was not removed", { error: String(error) });
    });
  }

  /**
   * Replaces the state by the snapshot that was offered, atomically. Waits for room while the disk is full.
   * @param onLoaded Called when the new rows are there; reads them in.
   * @throws StorageError LogError
   */
  async install(meta: SnapshotMeta, onLoaded: () => void): Promise<void> {
    const received = this.#received;
    if (received?.meta.index !== meta.index || received.meta.term !== meta.term) {
      throw new Error(`raft installs snapshot ${meta.index}, but ${received?.meta.index ?? "none"} arrived`);
    }
    await this.#load(received, onLoaded);
    this.dismiss();
  }

  async #load({ file, meta }: ReceivedSnapshot, onLoaded: () => void): Promise<void> {
    for (let isWarned = false; ; isWarned = true) {
      try {
        await this.#options.backend.load(file.pieces(), onLoaded);
        return;
      } catch (error) {
        // Everything is as it was: the state from before the snapshot, and the snapshot.
        if (!(error instanceof StorageError) || error.code !== "no-space" || this.#isClosed) throw error;
        if (!isWarned) {
          const fields = { index: meta.index, sizeBytes: file.sizeBytes, error: error.message };
          this.#options.logger.log("error", "the disk is full; a snapshot is installed once there is room", fields);
        }
        await this.#pause();
      }
    }
  }

  async #pause(): Promise<void> {
    const pause = createDeferred<void>();
    const timer = this.#options.clock.setTimer(roomRetryMs, () => pause.resolve());
    this.#endPause = () => {
      timer.cancel();
      pause.resolve();
    };
    await pause.promise;
    this.#endPause = undefined;
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#endPause?.();
    if (this.#isAccepted) await this.#received?.file.close();
    else this.dismiss();
    await this.#sending;
  }
}
