// Drives Raft: takes each `Ready` and processes it in the order that the contract requires. Messages that depend on a
// save are sent once it is durable, all others immediately, and committed entries go to the apply loop. The proposals
// of one event loop turn are batched into one save.
import type { Clock, Timer } from "../../../lib/time/clock.ts";
import type { Message, ProposeMessage, SnapshotMessage } from "../raft/message.ts";
import { queueAfterAppend } from "../raft/messages-after-append.ts";
import type { RawNode } from "../raft/raw-node.ts";
import type { ForwardRejection, ReadState, Save } from "../raft/ready.ts";
import type { Entry, RoleState, SnapshotMeta } from "../raft/types.ts";
import type { Wal } from "../wal/wal.ts";
import type { HeartbeatMonitor } from "./heartbeat-monitor.ts";
import type { Transport } from "./transport.ts";

export interface ReadyLoopOptions {
  readonly node: RawNode;
  readonly wal: Pick<Wal, "save">;
  readonly transport: Transport;
  readonly clock: Clock;
  /** Duration of a Raft tick, in milliseconds. */
  readonly tickMs: number;
  readonly heartbeats: HeartbeatMonitor;
  /** Called just before `Ready` is taken, so that pending input can be included in it. */
  readonly beforeReady: () => void;
  /** Called when a follower needs a snapshot instead of entries. */
  readonly onSnapshotMessage: (message: SnapshotMessage) => void;
  /** Called once the WAL durably starts from this snapshot, which must now replace the state. */
  readonly installSnapshot: (snapshot: SnapshotMeta) => void;
  readonly onRoleState: (state: RoleState) => void;
  /** Called when entries are appended to the log. They are not yet durable or committed. */
  readonly onAppended: (entries: readonly Entry[]) => void;
  readonly onCommitted: (entries: readonly Entry[]) => void;
  readonly onReadStates: (states: readonly ReadState[]) => void;
  /** Called when proposals are sent to the leader. */
  readonly onForwarded: (message: ProposeMessage) => void;
  readonly onRejections: (rejections: readonly ForwardRejection[]) => void;
}

/**
 * How long a commit index may wait to be piggybacked on an append, for followers that are not waiting for it. Under
 * load, the next append comes sooner. Timers count whole milliseconds and may be almost one early, so a delay of 1 would
 * usually end before even a client that writes in a loop has sent its next request.
 */
const commitDelayMs = 2;

export class ReadyLoop {
  readonly #options: ReadyLoopOptions;
  /** Messages that wait for their save to be durable, oldest first. */
  readonly #messagesAfterAppend: { readonly saveId: number; readonly messages: readonly Message[] }[] = [];
  /** A snapshot that waits for its save to be durable. */
  #beginning: { readonly saveId: number; readonly snapshot: SnapshotMeta } | undefined;
  #isScheduled = false;
  #timer: Timer | undefined;
  /** The ticks up to and including the one at `#dueMs`, when the timer fires. */
  #pendingTicks = 0;
  #dueMs = 0;
  #commitTimer: Timer | undefined;
  #isClosed = false;

  constructor(options: ReadyLoopOptions) {
    this.#options = options;
  }

  start(): void {
    this.#scheduleTick(this.#options.clock.nowMs());
    this.run();
  }

  /**
   * Sleeps until the next tick that has work to do, because waking up for each one is most of an idle member's CPU time.
   *
   * Timers fire late, which would add up over the 100 or more ticks of an election timeout. Each tick is therefore timed
   * from when the previous one was due. Ticks that a stall has missed are dropped: the leader's messages may be unread.
   */
  #scheduleTick(previousDueMs: number): void {
    const { clock, node, tickMs } = this.#options;
    const nowMs = clock.nowMs();
    this.#pendingTicks = node.ticksUntilDue;
    const delayMs = Math.max(previousDueMs + this.#pendingTicks * tickMs - nowMs, tickMs / 2);
    this.#dueMs = nowMs + delayMs;
    this.#timer = clock.setTimer(delayMs, () => {
      if (this.#isClosed) return;
      for (; this.#pendingTicks > 0; this.#pendingTicks--) node.tick();
      this.#scheduleTick(this.#dueMs);
      this.run();
    });
  }

  /** Performs the ticks that have passed during the sleep. Call it before input, whose effects are timed in ticks. */
  catchUp(): void {
    if (this.#pendingTicks <= 1) return;
    const { clock, node, tickMs } = this.#options;
    const futureTicks = Math.max(1, Math.ceil((this.#dueMs - clock.nowMs()) / tickMs));
    for (; this.#pendingTicks > futureTicks; this.#pendingTicks--) node.tick();
  }

  /**
   * Schedules a run after this event loop turn's input, which batches proposals into one save and reads into one round
   * trip.
   */
  schedule(): void {
    if (this.#isScheduled || this.#isClosed) return;
    this.#isScheduled = true;
    this.#options.clock.nextTurn(() => {
      this.#isScheduled = false;
      this.run();
    });
  }

  /** Call when save `saveId` is durable. */
  onSaved(saveId: number): void {
    if (this.#isClosed) return;
    const due: Message[] = [];
    while ((this.#messagesAfterAppend[0]?.saveId ?? Number.POSITIVE_INFINITY) <= saveId) {
      for (const message of this.#messagesAfterAppend.shift()?.messages ?? []) queueAfterAppend(due, message);
    }
    if (due.length > 0) this.#send(due);
    const beginning = this.#beginning;
    if (beginning !== undefined && beginning.saveId <= saveId) {
      this.#beginning = undefined;
      this.#options.installSnapshot(beginning.snapshot);
    }
    this.catchUp();
    this.#options.node.onSaved(saveId);
    this.run();
  }

  run(): void {
    const { node } = this.#options;
    if (this.#isClosed) return;
    this.#options.beforeReady();
    while (node.hasReady()) {
      const { roleState, messages, save, committed, readStates, rejections } = node.ready();
      if (roleState !== undefined) this.#options.onRoleState(roleState);
      if (messages.length > 0) this.#send(messages);
      if (save !== undefined) this.#save(save);
      if (committed.length > 0) this.#options.onCommitted(committed);
      if (readStates.length > 0) this.#options.onReadStates(readStates);
      if (rejections.length > 0) this.#options.onRejections(rejections);
    }
    if (this.#commitTimer === undefined) this.#watchHeldCommit();
    if (this.#pendingTicks <= node.ticksUntilDue || this.#isClosed) return;
    this.#timer?.cancel();
    this.#scheduleTick(this.#dueMs - this.#pendingTicks * this.#options.tickMs);
  }

  /** Ensures that followers receive a held commit index even if no append follows. */
  #watchHeldCommit(): void {
    const { node, clock } = this.#options;
    const held = node.heldCommit;
    if (held === undefined) return;
    this.#commitTimer = clock.setTimer(commitDelayMs, () => {
      this.#commitTimer = undefined;
      if (this.#isClosed) return;
      node.announceCommit(held);
      this.run();
    });
  }

  #send(messages: readonly Message[]): void {
    const { transport, onSnapshotMessage, onForwarded, heartbeats } = this.#options;
    for (const message of messages) {
      if (message.type === "propose") onForwarded(message);
      else if (message.type === "heartbeat") heartbeats.onSent(message);
    }
    if (!messages.some(({ type }) => type === "snapshot")) {
      transport.send(messages);
      return;
    }
    transport.send(messages.filter(({ type }) => type !== "snapshot"));
    for (const message of messages) if (message.type === "snapshot") onSnapshotMessage(message);
  }

  #save(save: Save): void {
    const { id: saveId, messagesAfter, snapshot } = save;
    if (messagesAfter.length > 0) this.#messagesAfterAppend.push({ saveId, messages: messagesAfter });
    if (snapshot !== undefined) this.#beginning = { saveId, snapshot };
    this.#options.onAppended(save.entries);
    this.#options.wal.save(save);
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
    this.#commitTimer?.cancel();
  }
}
