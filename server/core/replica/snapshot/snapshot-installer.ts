// Replaces the state with a snapshot from the leader. Raft decides whether a snapshot is installed; applying pauses meanwhile.
import { assert } from "../../../../lib/assert.ts";
import type { StructuredLogger } from "../../../../lib/log/logger.ts";
import type { SnapshotMessage } from "../../raft/message.ts";
import type { RawNode } from "../../raft/raw-node.ts";
import type { SnapshotMeta } from "../../raft/types.ts";
import type { StateMachine } from "../../state/state-machine.ts";
import type { SnapshotFile } from "../../wal/snapshot-store.ts";
import type { ApplyLoop } from "../apply-loop.ts";
import type { Snapshotter } from "./snapshotter.ts";

export interface SnapshotInstallerOptions {
  readonly node: RawNode;
  readonly machine: StateMachine;
  readonly snapshotter: Snapshotter;
  readonly applyLoop: ApplyLoop;
  readonly logger: StructuredLogger;
  /** Steps Raft with the message and handles the resulting Ready synchronously. */
  readonly step: (message: SnapshotMessage) => void;
  /** Called in the same event loop turn in which reads switch to the new state. */
  readonly onInstalled: (snapshot: SnapshotMeta) => void;
  readonly onFailed: (error: unknown) => void;
}

export class SnapshotInstaller {
  readonly #options: SnapshotInstallerOptions;
  #isInstalling = false;

  constructor(options: SnapshotInstallerOptions) {
    this.#options = options;
  }

  /** While true, the old state can still be read but must not be written. */
  get isInstalling(): boolean {
    return this.#isInstalling;
  }

  /** Offers Raft a snapshot that was received completely. */
  onReceived(message: SnapshotMessage, file: SnapshotFile): void {
    const { node, snapshotter, step } = this.#options;
    snapshotter.offer(message.snapshot, file);
    step(message);
    if (node.installing === message.snapshot.index) snapshotter.accept();
    else snapshotter.dismiss();
  }

  /** Starts installing the accepted snapshot. A failure is fatal. */
  begin(snapshot: SnapshotMeta): void {
    this.#install(snapshot).catch(this.#options.onFailed);
  }

  async #install(snapshot: SnapshotMeta): Promise<void> {
    const { applyLoop, snapshotter } = this.#options;
    this.#isInstalling = true;
    applyLoop.drop();
    // Let the current command finish first: watchers expect its events, and it must not overwrite the new rows.
    await applyLoop.settle();
    await snapshotter.install(snapshot, () => this.#onLoaded(snapshot));
  }

  /** Drops all in-memory state in one turn, so that no request sees a mixture of old and new. */
  #onLoaded(snapshot: SnapshotMeta): void {
    const { machine, logger, onInstalled } = this.#options;
    machine.reload();
    const { appliedIndex, appliedTerm } = machine;
    assert(
      appliedIndex === snapshot.index && appliedTerm === snapshot.term,
      () =>
        `snapshot at index ${snapshot.index}, term ${snapshot.term} contains the state at index ${appliedIndex}, term ${appliedTerm}`,
    );
    this.#isInstalling = false;
    onInstalled(snapshot);
    logger.log("info", "installed snapshot", { index: snapshot.index, term: snapshot.term });
  }
}
