// Creates and sends a snapshot of the current state when a follower needs one, and installs received snapshots. At most
// one is sent and one received at a time.
//
// A snapshot is loaded while it arrives, but the load is committed only by `install`. Until then it has no effect, and
// after a crash or a failure the snapshot is loaded again from its file.

import type { StructuredLogger } from "../../../../lib/log/logger.ts";
import type { Counter, Histogram, Metrics } from "../../../../lib/metrics.ts";
import type { Clock } from "../../../../lib/time/clock.ts";
import { sleepUnref } from "../../../../lib/time/sleep.ts";
import type { SnapshotMessage } from "../../raft/message.ts";
import type { MemberId, SnapshotMeta } from "../../raft/types.ts";
import { DumpCheck, verifiableTables } from "../../state/row-checks.ts";
import { type Backend, StorageError, type TableDump, type WaitForCommandBoundary } from "../../storage/backend.ts";
import type { TableName } from "../../storage/tables.ts";
import type { IncomingSnapshot, SnapshotFile, SnapshotStore, SnapshotWriter } from "../../wal/snapshot-store.ts";
import { isCorruption } from "../maintenance/corruption-handler.ts";
import type { PeerResponse, Transport } from "../transport.ts";

export interface SnapshotterOptions {
  readonly backend: Backend;
  readonly snapshots: SnapshotStore;
  readonly transport: Transport;
  readonly clock: Clock;
  readonly logger: StructuredLogger;
  readonly metrics: Metrics;
  /** Called when a flush seals the buffer. Records the applied position and returns it. */
  readonly onSeal: () => SnapshotMeta;
  readonly waitForCommandBoundary: WaitForCommandBoundary;
  /** A snapshot that was received but not installed before the restart. */
  readonly unfinished: ReceivedSnapshot | undefined;
  /** Called on a storage failure. The process must exit. */
  readonly onFailed: (error: unknown) => void;
  /** Called if a snapshot would have contained a corrupt row. It is not completed. */
  readonly onCorruption: (error: Error) => void;
  /** Reports the result of a transfer to Raft. */
  readonly report: (id: MemberId, status: "finished" | "failed") => void;
}

/** A snapshot that was received completely and is durable. */
export interface ReceivedSnapshot {
  readonly meta: SnapshotMeta;
  readonly file: SnapshotFile;
}

/** A load that has started before its snapshot was verified and accepted. */
interface EarlyLoad {
  /** Resolved with `onLoaded` to commit the load, or rejected to cancel it. */
  readonly decision: PromiseWithResolvers<() => void>;
  readonly result: Promise<void>;
}

/** Delay between attempts to install a snapshot on a full disk. */
const diskFullRetryMs = 1000;
/** Delay before a failed transfer is retried. */
const retryMs = 500;

export class Snapshotter {
  readonly #options: SnapshotterOptions;
  readonly #makeSeconds: Histogram;
  readonly #sendSeconds: Histogram;
  readonly #sendFailures: Counter;
  /** The latest transfer to each follower, until it ends. They run in parallel, so that a slow one delays no other. */
  readonly #sending = new Map<MemberId, Promise<void>>();
  readonly #lastFailures = new Map<MemberId, string>();
  #isReceiving = false;
  /** The received snapshot that is awaiting Raft's decision or being installed. */
  #received: ReceivedSnapshot | undefined;
  /**
   * Whether Raft accepted it. The WAL then depends on the file, which is kept, even across restarts, until it is
   * installed.
   */
  #isAccepted: boolean;
  #earlyLoad: EarlyLoad | undefined;
  /** Loads that have not ended yet, including cancelled ones. */
  readonly #loads = new Set<Promise<unknown>>();
  readonly #closed = new AbortController();

  constructor(options: SnapshotterOptions) {
    this.#options = options;
    this.#received = options.unfinished;
    this.#isAccepted = options.unfinished !== undefined;
    this.#makeSeconds = options.metrics.histogram("etcd_debugging_snap_save_total_duration_seconds");
    this.#sendSeconds = options.metrics.histogram("etcd_snap_db_save_total_duration_seconds");
    this.#sendFailures = options.metrics.counter("quorate_snapshot_send_failures_total");
  }

  /**
   * Opens a consistent view of the given tables at the current state, for exporting or sending.
   *
   * @param onSeal Called while the state machine is at the state of the view.
   * @throws StorageError, or ReplicaError `stopped`
   */
  async openDump(tables: readonly TableName[], onSeal?: (meta: SnapshotMeta) => void): Promise<TableDump> {
    const { backend, waitForCommandBoundary, onFailed } = this.#options;
    const seal = (): void => {
      const meta = this.#options.onSeal();
      onSeal?.(meta);
    };
    try {
      return await backend.dump(seal, waitForCommandBoundary, tables);
    } catch (error) {
      // A dump starts with a flush, whose failure is as fatal as that of any other flush.
      if (!(error instanceof StorageError && error.code === "no-space")) onFailed(error);
      throw error;
    }
  }

  /** Sends a snapshot of the current state, which may be newer than the one in `message`. */
  send(message: SnapshotMessage): void {
    const sending = (this.#sending.get(message.to) ?? Promise.resolve()).then(async () => {
      if (this.#closed.signal.aborted) return;
      try {
        await this.#makeAndSend(message);
        this.#lastFailures.delete(message.to);
        this.#options.report(message.to, "finished");
      } catch (error) {
        if (this.#closed.signal.aborted) return;
        this.#sendFailures.add(1);
        this.#logFailure(message.to, String(error));
        // Delay the retry: creating a snapshot scans the whole store, and the follower is often still busy.
        this.#options.clock.setTimer(retryMs, () => {
          if (!this.#closed.signal.aborted) this.#options.report(message.to, "failed");
        });
      } finally {
        if (this.#sending.get(message.to) === sending) this.#sending.delete(message.to);
      }
    });
    this.#sending.set(message.to, sending);
  }

  /** Logs a failure only when it changes, because Raft retries twice per second. */
  #logFailure(id: MemberId, error: string): void {
    const to = id.toString(16);
    if (this.#lastFailures.get(id) === error) return;
    this.#lastFailures.set(id, error);
    this.#options.logger.log("warn", "failed to send snapshot; retrying", { to, error });
  }

  async #makeAndSend(message: SnapshotMessage): Promise<void> {
    const { backend, clock, logger, snapshots, transport } = this.#options;
    // Check that the follower is ready before scanning the store, which can take as long as the transfer.
    const answer = await transport.call(message.to, { kind: "snapshot-offer", id: message.from });
    if (answer.kind === "failed") throw new Error(`the follower cannot accept a snapshot now: ${answer.code}`);
    const startedMs = clock.nowMs();
    let meta = message.snapshot;
    const dump = await this.openDump(verifiableTables, (sealed) => {
      meta = sealed;
    });
    const release = async (): Promise<void> => {
      await dump.close();
      this.#makeSeconds.observe((clock.nowMs() - startedMs) / 1000);
    };
    const snapshot = snapshots.send({ chunks: this.#verified(dump), release }, backend.sizeBytes().inUse);
    try {
      const fields = { to: message.to.toString(16), index: meta.index };
      logger.log("info", "sending snapshot", { ...fields, estimatedBytes: snapshot.estimatedBytes });
      await transport.sendSnapshot({ ...message, snapshot: meta }, snapshot);
      const tookMs = clock.nowMs() - startedMs;
      logger.log("info", "sent snapshot", { ...fields, sizeBytes: snapshot.sentBytes, tookMs: Math.round(tookMs) });
      this.#sendSeconds.observe(tookMs / 1000);
    } finally {
      await snapshot.close();
    }
  }

  async *#verified(dump: TableDump): AsyncIterable<Uint8Array> {
    const check = new DumpCheck();
    try {
      for await (const chunk of dump.chunks()) {
        check.add(chunk);
        yield chunk;
      }
    } catch (error) {
      if (isCorruption(error)) this.#options.onCorruption(error);
      throw error;
    }
  }

  /** Responds to a snapshot offer: `busy` while another snapshot is being received or installed. */
  handleOffer(): PeerResponse {
    return this.#isBusy ? { kind: "failed", code: "busy" } : { kind: "done" };
  }

  get #isBusy(): boolean {
    return this.#closed.signal.aborted || this.#isReceiving || this.#received !== undefined;
  }

  /** Returns the writer for an incoming snapshot, or undefined if none can be accepted now. */
  openIncoming({ snapshot }: SnapshotMessage): SnapshotWriter | undefined {
    if (this.#isBusy) return undefined;
    const writer = this.#options.snapshots.receive(snapshot);
    this.#isReceiving = true;
    this.#earlyLoad = this.#startEarlyLoad(writer);
    const done = (): void => {
      this.#isReceiving = false;
      this.#cancelEarlyLoad();
    };
    const failed = (error: unknown): never => {
      done();
      throw error;
    };
    return {
      addRaw: (bytes) => writer.addRaw(bytes),
      // On success, stay busy until `offer` is called, so that no other snapshot can start in between.
      finishRaw: () => writer.finishRaw().catch(failed),
      abort: () => writer.abort().finally(done),
    };
  }

  #startEarlyLoad(incoming: IncomingSnapshot): EarlyLoad {
    const decision = Promise.withResolvers<() => void>();
    const cancelled = new AbortController();
    decision.promise.catch((reason: unknown) => cancelled.abort(reason));
    let onLoaded: () => void;
    async function* untilDecided(): AsyncIterable<Uint8Array> {
      yield* incoming.unverifiedChunks(cancelled.signal);
      onLoaded = await decision.promise;
    }
    return { decision, result: this.#startLoad(untilDecided(), () => onLoaded()) };
  }

  #cancelEarlyLoad(): void {
    this.#earlyLoad?.decision.reject(new Error("the snapshot is not installed"));
    this.#earlyLoad = undefined;
  }

  #startLoad(chunks: AsyncIterable<Uint8Array>, onLoaded: () => void): Promise<void> {
    const result = this.#options.backend.load(chunks, onLoaded);
    const ended = result.catch(() => undefined).finally(() => this.#loads.delete(ended));
    this.#loads.add(ended);
    return result;
  }

  /** Keeps a received snapshot until Raft accepts or ignores it. */
  offer(meta: SnapshotMeta, file: SnapshotFile): void {
    this.#isReceiving = false;
    this.#received = { meta, file };
  }

  /** Call when Raft has accepted the offered snapshot. */
  accept(): void {
    this.#isAccepted = true;
  }

  /** Deletes the offered snapshot, after Raft has ignored it or it has been installed. */
  dismiss(): void {
    this.#cancelEarlyLoad();
    this.#isAccepted = false;
    const received = this.#received;
    this.#received = undefined;
    received?.file.dispose().catch((error: unknown) => {
      this.#options.logger.log("warn", "failed to remove snapshot file", { error: String(error) });
    });
  }

  /**
   * Atomically replaces the state with the offered snapshot. Retries while the disk is full.
   *
   * @param onLoaded Called as soon as the new rows are visible, to reload the in-memory state.
   * @throws StorageError, WalError
   */
  async install(meta: SnapshotMeta, onLoaded: () => void): Promise<void> {
    const received = this.#received;
    if (received?.meta.index !== meta.index || received.meta.term !== meta.term) {
      throw new Error(
        `cannot install snapshot ${meta.index}: the received snapshot is ${received?.meta.index ?? "none"}`,
      );
    }
    // The load ends only when the previous store has been deleted, but the new one is durable from here on.
    const onDurable = (): void => {
      onLoaded();
      this.dismiss();
    };
    if (!(await this.#commitEarlyLoad(onDurable))) await this.#load(received, onDurable);
  }

  /** Returns false if there was no early load, or if it failed without changing the store. */
  async #commitEarlyLoad(onLoaded: () => void): Promise<boolean> {
    const load = this.#earlyLoad;
    if (load === undefined) return false;
    load.decision.resolve(onLoaded);
    try {
      await load.result;
      return true;
    } catch (error) {
      if (error instanceof StorageError && error.code !== "io" && !this.#closed.signal.aborted) return false;
      throw error;
    }
  }

  async #load({ file, meta }: ReceivedSnapshot, onLoaded: () => void): Promise<void> {
    for (let isWarned = false; ; isWarned = true) {
      try {
        await this.#startLoad(file.chunks(), onLoaded);
        return;
      } catch (error) {
        // A failed load leaves both the old state and the snapshot file intact.
        if (!(error instanceof StorageError) || error.code !== "no-space" || this.#closed.signal.aborted) throw error;
        if (!isWarned) {
          const fields = { index: meta.index, sizeBytes: file.sizeBytes, error: error.message };
          this.#options.logger.log(
            "error",
            "failed to install snapshot: the disk is full; waiting for free space",
            fields,
          );
        }
        await sleepUnref(this.#options.clock, diskFullRetryMs, this.#closed.signal);
      }
    }
  }

  async close(): Promise<void> {
    this.#closed.abort();
    this.#cancelEarlyLoad();
    if (this.#isAccepted) await this.#received?.file.close();
    else this.dismiss();
    await Promise.all([...this.#sending.values(), ...this.#loads]);
  }
}
