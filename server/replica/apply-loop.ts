// Applies committed entries one after the other, tells watchers, then answers whoever waits. What takes longer than a
// turn of the event loop is applied in steps; meanwhile readers see the state before it, and behind a wide deletion
// further entries are applied, too.
import { assert } from "../lib/assert.ts";
import type { Clock } from "../lib/clock.ts";
import { createDeferred, type Deferred } from "../lib/deferred.ts";
import type { Logger } from "../lib/logger.ts";
import type { Counter, Gauge, Metrics } from "../lib/metrics.ts";
import { type Entry, entrySizeBytes } from "../raft/types.ts";
import type { ProposalId } from "../state/command-codec.ts";
import type { AppliedBatch } from "../state/mvcc/events.ts";
import type { ApplyOutcome } from "../state/outcome.ts";
import type { StateMachine } from "../state/state-machine.ts";
import { StepSize } from "../state/work-budget.ts";
import { ReplicaError } from "./errors.ts";
import type { ReplicaMemory } from "./options.ts";
import type { ProposalTable } from "./proposals/table.ts";

export interface ApplyLoopOptions {
  readonly machine: StateMachine;
  readonly proposals: ProposalTable;
  readonly memory?: ReplicaMemory | undefined;
  readonly clock: Clock;
  readonly metrics: Metrics;
  /**
   * Watchers are told before the caller is answered: whoever saw its write acknowledged finds it on its watch. Only what
   * is applied while a wide deletion is carried out is told after it, since revisions are told in their order.
   */
  readonly onEvents: (batch: AppliedBatch) => void;
  /** A command's outcome, for this member's own duties. */
  readonly onOutcome: (outcome: ApplyOutcome, entry: Entry) => void;
  /** Applies a change of membership, state machine included. */
  readonly applyConfChange: (entry: Entry) => { readonly id: ProposalId; readonly outcome: ApplyOutcome } | undefined;
  /** An entry of this place in the log was applied, whoever proposed it. */
  readonly onEntry: (entry: Entry, id: ProposalId | undefined) => void;
  /** Everything up to `index` was applied. */
  readonly onApplied: (index: number) => void;
  /** While it answers true nothing is applied; {@link ApplyLoop.resume} says when to look again. */
  readonly isPaused: () => boolean;
  /** One command that takes this long to apply, or what is applied in one turn, is reported. Default: 100. */
  readonly slowMs: number | undefined;
  readonly logger: Logger;
  /** An entry could not be applied. The state cannot be trusted any more, so the process must stop. */
  readonly onFailed: (error: unknown) => void;
}

/** As etcd has it. */
const slowMsDefault = 100;
/** Work done before the event loop gets its turn: applying what is next, and carrying out a wide deletion. */
const batchMs = 4;
const deletionMs = 2;
/** Rows of a step that begins to find out how many it can do in its time. */
const stepRowsMin = 32;
const stepMs = 1;
/** The clock is looked at once in this many bytes of entries. */
const clockCheckBytes = 32 * 1024;
/** Revisions that watchers may have to wait for. Beyond it nothing is applied until they have been told. */
const untoldMax = 100_000;

/** An entry whose command is not over, and who asked for it. */
interface Unfinished {
  readonly entry: Entry;
  readonly id: ProposalId;
  readonly kind: string;
  readonly beganMs: number;
}

/** What watchers have still to be told of a revision; nothing yet while its deletion is carried out. */
interface Untold {
  batch: AppliedBatch | undefined;
}

/** Revisions that were told before the list of those to be told is made shorter. */
const toldRowsMax = 4096;

export class ApplyLoop {
  readonly #options: ApplyLoopOptions;
  readonly #appliedGauge: Gauge;
  readonly #slowApplies: Counter;
  readonly #stepSize: StepSize;
  readonly #deletionStepSize: StepSize;
  #queue: Entry[] = [];
  #head = 0;
  /** A command that is applied in steps, before anything else. */
  #stepping: Unfinished | undefined;
  /** A deletion that is carried out while others are applied, and its place among what is told. */
  #deleting: (Unfinished & { readonly untold: Untold }) | undefined;
  /** Changes that watchers hear of later, in the order of their revisions: those of a deletion, and what came after it. */
  #untold: Untold[] = [];
  #toldCount = 0;
  /** Whoever waits for a moment between two commands. */
  #quiet: Deferred<void> | undefined;
  #isScheduled = false;
  #isClosed = false;

  constructor(options: ApplyLoopOptions) {
    this.#options = options;
    const { stepRows } = options.machine.options;
    this.#stepSize = new StepSize(stepRowsMin, stepRows, stepMs);
    this.#deletionStepSize = new StepSize(stepRowsMin, stepRows, stepMs);
    this.#appliedGauge = options.metrics.gauge("etcd_server_proposals_applied_total");
    this.#slowApplies = options.metrics.counter("etcd_server_slow_apply_total");
  }

  /** Entries that were handed in and not applied. */
  get backlog(): number {
    return this.#queue.length - this.#head;
  }

  /** Takes committed entries, in order, and applies what it may at once. */
  add(entries: readonly Entry[]): void {
    // What was applied goes, also from a queue that never runs empty.
    if (this.#head === this.#queue.length || this.#head > 4096) {
      this.#queue = this.#queue.slice(this.#head);
      this.#head = 0;
    }
    for (const entry of entries) this.#queue.push(entry);
    if (!this.#isScheduled) this.#run();
  }

  /** Goes on after a pause. */
  resume(): void {
    if (this.backlog > 0 && !this.#isScheduled) this.#schedule();
  }

  /**
   * Undefined when no command is half done and watchers know all that was applied; else resolves when that comes about, and
   * is to be asked again.
   * @throws ReplicaError `stopped` when it will not come about.
   */
  betweenCommands(): Promise<void> | undefined {
    if (this.#isQuiet || (this.#isClosed && this.#options.machine.isAtCommandBoundary)) return undefined;
    if (this.#isClosed) throw new ReplicaError("stopped");
    this.#quiet ??= createDeferred<void>();
    return this.#quiet.promise;
  }

  /** Resolves when {@link ApplyLoop.betweenCommands} has nothing to wait for. */
  async settle(): Promise<void> {
    for (let wait = this.betweenCommands(); wait !== undefined; wait = this.betweenCommands()) await wait;
  }

  get #isQuiet(): boolean {
    return this.#stepping === undefined && this.#isTold;
  }

  #schedule(): void {
    this.#isScheduled = true;
    this.#options.clock.nextTurn(() => {
      this.#isScheduled = false;
      this.#run();
    });
  }

  #run(): void {
    const { clock, machine } = this.#options;
    if (this.#isClosed || (this.#isQuiet && (this.backlog === 0 || this.#options.isPaused()))) return;
    const startedMs = clock.nowMs();
    let canGoOn: boolean;
    try {
      canGoOn = this.#applyNext(startedMs + batchMs);
      if (this.#deleting !== undefined) this.#deleteNext(this.#deleting, clock.nowMs() + deletionMs);
      this.#tellNext(startedMs + batchMs + deletionMs);
    } catch (error) {
      this.close();
      this.#options.onFailed(error);
      return;
    }
    this.#noteTime(clock.nowMs() - startedMs, "what was due in one turn");
    this.#appliedGauge.set(machine.appliedIndex);
    if (!this.#isQuiet || (this.backlog > 0 && canGoOn)) this.#schedule();
    if (this.#isQuiet && this.#quiet !== undefined) {
      this.#quiet.resolve();
      this.#quiet = undefined;
    }
    this.#options.onApplied(machine.appliedIndex);
  }

  /** Applies until the time is over. Returns whether more could be applied in the next turn. */
  #applyNext(endMs: number): boolean {
    const { clock, machine } = this.#options;
    let unchecked = 0;
    let steps = 0;
    while (!this.#isClosed) {
      if (this.#stepping !== undefined) {
        if (steps++ === machine.options.turnSteps) return true;
        const { entry, id, kind, beganMs } = this.#stepping;
        const fromMs = clock.nowMs();
        const outcome = machine.step(this.#stepSize.rows);
        if (outcome === undefined) this.#stepSize.note(clock.nowMs() - fromMs);
        else {
          this.#noteTime(clock.nowMs() - beganMs, kind);
          this.#stepping = undefined;
          this.#finish(entry, id, outcome);
        }
        unchecked = clockCheckBytes;
      } else {
        // Whoever waits for a quiet moment would wait for ever if one large command followed another.
        if (this.#quiet !== undefined && this.#isQuiet) return true;
        if (this.#head >= this.#queue.length || this.#options.isPaused()) return false;
        if (this.#untold.length - this.#toldCount >= untoldMax) return true;
        const entry = this.#queue[this.#head] as Entry;
        if (!this.#begin(entry)) return true;
        this.#head++;
        unchecked += entrySizeBytes(entry);
      }
      if (unchecked < clockCheckBytes) continue;
      unchecked = 0;
      if (clock.nowMs() >= endMs) return true;
    }
    return false;
  }

  /** Returns whether the entry was taken; one that must wait for a deletion was not. */
  #begin(entry: Entry): boolean {
    const { machine, proposals } = this.#options;
    if (entry.kind === "no-op") {
      machine.apply(entry.index, entry.term, undefined);
      this.#options.onEntry(entry, undefined);
      return true;
    }
    if (entry.kind === "conf-change") {
      const applied = this.#options.applyConfChange(entry);
      this.#options.onEntry(entry, applied?.id);
      if (applied !== undefined) proposals.resolve(applied.id, applied.outcome);
      return true;
    }
    const { id, principal: author, command } = proposals.envelopeOf(entry.data);
    // Who has not been told yet may need what would be compacted.
    if (command.kind === "compact" && !this.#isTold) return false;
    // Followers and WAL replay have no client to respond to.
    const maxResponseBytes = proposals.isWaiting(id) ? this.#options.memory?.responseBytesMax() : 0;
    const begun = machine.begin(entry.index, entry.term, command, author, this.#stepSize.rows, maxResponseBytes);
    if (begun === "blocked") return false;
    const isUnderWay = begun === "stepping" || begun === "deleting";
    if (isUnderWay) proposals.begin(id);
    if (begun === "stepping") this.#stepping = { entry, id, ...this.#beginning(command.kind) };
    else if (begun === "deleting") {
      const untold = { batch: undefined };
      this.#untold.push(untold);
      this.#deleting = { entry, id, untold, ...this.#beginning(command.kind) };
      this.#options.onEntry(entry, id);
    } else this.#finish(entry, id, begun);
    return true;
  }

  /** Of a command that takes more than a turn. */
  #beginning(kind: string): Pick<Unfinished, "kind" | "beganMs"> {
    return { kind, beganMs: this.#options.clock.nowMs() };
  }

  #noteTime(tookMs: number, what: string): void {
    const { slowMs = slowMsDefault, logger } = this.#options;
    if (tookMs < slowMs) return;
    this.#slowApplies.add(1);
    logger.log("warn", "apply request took too long", {
      took: `${Math.round(tookMs)}ms`,
      "expected-duration": `${slowMs}ms`,
      request: what,
    });
  }

  #finish(entry: Entry, id: ProposalId, outcome: ApplyOutcome): void {
    if (outcome.events !== undefined) {
      if (this.#isTold) this.#options.onEvents(outcome.events);
      else this.#untold.push({ batch: outcome.events });
    }
    this.#options.onOutcome(outcome, entry);
    this.#options.onEntry(entry, id);
    this.#options.proposals.resolve(id, outcome);
  }

  /** Whether watchers know of everything that was applied before. */
  get #isTold(): boolean {
    return this.#untold.length === 0;
  }

  #deleteNext({ entry, id, untold, kind, beganMs }: Unfinished & { readonly untold: Untold }, endMs: number): void {
    const { clock, machine, proposals } = this.#options;
    let nowMs = clock.nowMs();
    for (let steps = 0; steps < machine.options.turnSteps && nowMs < endMs; steps++) {
      const fromMs = nowMs;
      const outcome = machine.stepDeletion(this.#deletionStepSize.rows);
      if (outcome === undefined) {
        nowMs = clock.nowMs();
        this.#deletionStepSize.note(nowMs - fromMs);
        continue;
      }
      assert(outcome.events !== undefined, "a wide deletion that deleted nothing");
      this.#noteTime(clock.nowMs() - beganMs, kind);
      untold.batch = outcome.events;
      this.#deleting = undefined;
      this.#tellNext(endMs);
      this.#options.onOutcome(outcome, entry);
      proposals.resolve(id, outcome);
      return;
    }
  }

  /** Tells watchers what they had to wait for, up to a deletion that is not over. */
  #tellNext(endMs: number): void {
    for (let next = this.#untold[this.#toldCount]; next?.batch !== undefined; next = this.#untold[this.#toldCount]) {
      this.#toldCount++;
      this.#options.onEvents(next.batch);
      if (this.#options.clock.nowMs() >= endMs) break;
    }
    if (this.#toldCount === 0 || (this.#toldCount < this.#untold.length && this.#toldCount < toldRowsMax)) return;
    this.#untold = this.#untold.slice(this.#toldCount);
    this.#toldCount = 0;
  }

  /** Forgets what was handed in and not begun: a snapshot is about to take its place. */
  drop(): void {
    this.#queue = [];
    this.#head = 0;
  }

  close(): void {
    this.#isClosed = true;
    this.#quiet?.reject(new ReplicaError("stopped"));
    this.#quiet = undefined;
  }
}
