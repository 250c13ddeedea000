// The replicated state machine: applies one log entry after the other. The same entries in the same order give the
// same state and the same outcomes on every member; nothing here asks who leads, who waits, how the member is
// configured or what time it is.
import { assert } from "../lib/assert.ts";
import type { Backend } from "../storage/backend.ts";
import { type Applier, appliers, type BeginResult, done, failureOf } from "./appliers.ts";
import { checkTxnPath, chooseTxnPath, runTxnPath } from "./apply-txn.ts";
import type { Principal } from "./auth/auth-command.ts";
import { AuthStore } from "./auth/auth-store.ts";
import { authorizeCommand, dependsOnLeaseKeys } from "./auth/authorize.ts";
import { AlarmTable } from "./cluster/alarm-table.ts";
import type { Member } from "./cluster/member-codec.ts";
import { MemberTable } from "./cluster/member-table.ts";
import type { Command, RangeOperation, TxnOperation } from "./command.ts";
import { StateError } from "./errors.ts";
import { checkApplicable } from "./feature-version.ts";
import { checkAlarms } from "./guards.ts";
import { IncrementalDelete } from "./incremental-delete.ts";
import { IncrementalRead } from "./incremental-read.ts";
import { readLeaseKeys } from "./lease/lease-keys-read.ts";
import { LeaseStore } from "./lease/lease-store.ts";
import {
  readConfiguration,
  readDowngradeTarget,
  readFeatureVersion,
  readHistoryId,
  readPosition,
  writeConfiguration,
  writeDowngradeTarget,
  writeFeatureVersion,
  writeHistoryId,
  writePosition,
} from "./meta.ts";
import type { AppliedBatch } from "./mvcc/events.ts";
import type { KeyValueBlocks } from "./mvcc/key-value-blocks.ts";
import { MvccStore } from "./mvcc/mvcc-store.ts";
import type { WriteTxn } from "./mvcc/write-txn.ts";
import type { ApplyOutcome, CommandResult, TxnResult } from "./outcome.ts";
import { RangeRead, type RangeReadOptions } from "./range-read.ts";
import { type Steps, WorkBudget } from "./work-budget.ts";

/**
 * How a command stands that is not over:
 * - `stepping`: {@link StateMachine.step} goes on with it until it gives the outcome. Nothing else is applied meanwhile;
 *   reads see the state before it.
 * - `deleting`: it counts already, for readers and for the position; {@link StateMachine.stepDeletion} does the rest, and
 *   other commands may come in between.
 * - `blocked`: it has to wait until such a deletion is over. Nothing was done.
 */
export type ApplyProgress = "stepping" | "deleting" | "blocked";

export interface StateMachineOptions {
  /** A deletion of more keys than this is carried out in steps. */
  readonly incrementalDeleteThreshold: number;
  /** What one step does at most, in rows read; a tenth of a millisecond for every hundred or so. */
  readonly stepRows: number;
  /** Steps in one turn of the event loop, however little time they seem to take. */
  readonly turnSteps: number;
  /** Events of one revision that are handed out, or read, in one go. */
  readonly eventsKeptMax: number;
}

const defaults: StateMachineOptions = {
  incrementalDeleteThreshold: 256,
  stepRows: 500,
  turnSteps: 16,
  eventsKeptMax: 1000,
};

/**
 * A refusal comes before the first write. Anything else means that the state cannot be trusted any more.
 * @throws Whatever was no refusal.
 */
function rejectionOf(error: unknown): ApplyOutcome {
  if (error instanceof StateError) return done({ kind: "rejected", error });
  throw error;
}

interface UnfinishedDeletion {
  readonly deletion: IncrementalDelete;
  readonly steps: Steps<ApplyOutcome>;
  /** Whether the next command was found to wait for it. It is asked for again every turn, and finding out takes time. */
  isAwaited: boolean;
}

export class StateMachine {
  readonly mvcc: MvccStore;
  readonly leases: LeaseStore;
  readonly members: MemberTable;
  readonly alarms: AlarmTable;
  readonly auth: AuthStore;
  readonly options: StateMachineOptions;
  /** Cuts the command that is being applied into steps. */
  readonly budget = new WorkBudget();
  readonly #backend: Backend;
  readonly deletionBudget = new WorkBudget();
  /** Ranges that clients have asked for, for those who count. */
  rangesRead = 0;
  #appliedIndex: number;
  #appliedTerm: number;
  #featureVersion: number;
  #running: { readonly index: number; readonly term: number; readonly steps: Steps<ApplyOutcome> } | undefined;
  #deletion: UnfinishedDeletion | undefined;

  /**
   * Takes up the state where the last flush left it.
   * @throws CorruptRecordError FeatureVersionError
   */
  constructor(backend: Backend, options: StateMachineOptions = defaults, rangeCacheBytes?: number) {
    this.#featureVersion = checkApplicable(readFeatureVersion(backend));
    const position = readPosition(backend);
    this.#backend = backend;
    this.options = options;
    this.#appliedIndex = position.appliedIndex;
    this.#appliedTerm = position.appliedTerm;
    this.mvcc = new MvccStore(backend, position.mvcc, options.eventsKeptMax, rangeCacheBytes);
    this.leases = new LeaseStore(backend, this.mvcc.keySpace);
    this.members = new MemberTable(backend);
    this.alarms = new AlarmTable(backend);
    this.auth = new AuthStore(backend);
  }

  /** Takes up a state that a snapshot has put in the place of this one. */
  reload(): void {
    assert(this.isAtCommandBoundary, "a snapshot came in the middle of a command");
    this.#featureVersion = checkApplicable(readFeatureVersion(this.#backend));
    const position = readPosition(this.#backend);
    this.#appliedIndex = position.appliedIndex;
    this.#appliedTerm = position.appliedTerm;
    this.mvcc.reload(position.mvcc);
    this.leases.reload();
    this.members.reload();
    this.alarms.reload();
    this.auth.reload();
  }

  /** Two states of one cluster that have different ones have gone different ways; 0n when it has no name yet. */
  get historyId(): bigint {
    return readHistoryId(this.#backend);
  }

  set historyId(historyId: bigint) {
    writeHistoryId(this.#backend, historyId);
  }

  /** The cluster feature version as of the applied index. */
  get featureVersion(): number {
    return this.#featureVersion;
  }

  /** @throws FeatureVersionError if this build cannot apply the entries that may follow. The member must stop. */
  raiseFeatureVersion(version: number): void {
    if (version <= this.#featureVersion) return;
    this.#featureVersion = checkApplicable(version);
    writeFeatureVersion(this.#backend, version);
  }

  /** See the command `downgrade`. */
  get downgradeTarget(): string {
    return readDowngradeTarget(this.#backend);
  }

  set downgradeTarget(target: string) {
    writeDowngradeTarget(this.#backend, target);
  }

  /** Raft's membership as of the applied index, in its own form; undefined until the first change or bootstrap. */
  get configuration(): Uint8Array | undefined {
    return readConfiguration(this.#backend);
  }

  /** To be called with every entry that changes the membership, right after it was applied. */
  setConfiguration(configuration: Uint8Array): void {
    writeConfiguration(this.#backend, configuration);
  }

  get appliedIndex(): number {
    return this.#appliedIndex;
  }

  get appliedTerm(): number {
    return this.#appliedTerm;
  }

  /** The revision that the command sees which is being applied, its own changes included. */
  get revision(): number {
    return this.mvcc.tableRevision;
  }

  /** Whether no command is half done. Only then may the rows be flushed, swept or replaced. */
  get isAtCommandBoundary(): boolean {
    return this.#running === undefined && this.#deletion === undefined;
  }

  /** Whether the tables show what a command has done so far that is applied in steps, which nobody may read yet. */
  get isStepping(): boolean {
    return this.#running !== undefined;
  }

  /** Applies the entry after the last one, whatever it takes. See {@link StateMachine.begin}. */
  apply(index: number, term: number, command: Command | undefined, principal?: Principal): ApplyOutcome {
    let outcome = this.begin(index, term, command, principal);
    if (outcome === "blocked") {
      while (this.stepDeletion() === undefined);
      outcome = this.begin(index, term, command, principal);
    }
    while (typeof outcome === "string") {
      outcome = (outcome === "deleting" ? this.stepDeletion() : this.step()) ?? outcome;
    }
    return outcome;
  }

  /**
   * Begins to apply the entry after the last one, which nearly always ends it, too. A command that is refused changes
   * nothing but the position.
   * @param command Undefined for an entry that carries none: a leader's first, or a change of membership.
   * @param principal Who asked for it.
   * @param stepRows As for {@link StateMachine.step}.
   * @param maxResponseBytes Key-values beyond this are omitted from the outcome; 0 if no client waits for it. The state
   *   and the events do not depend on it.
   */
  begin(
    index: number,
    term: number,
    command: Command | undefined,
    principal?: Principal,
    stepRows = this.options.stepRows,
    maxResponseBytes = Number.POSITIVE_INFINITY,
  ): ApplyOutcome | ApplyProgress {
    assert(this.#running === undefined, () => `entry ${index} while another one is half applied`);
    assert(index === this.#appliedIndex + 1, () => `entry ${index} after ${this.#appliedIndex}`);
    assert(term >= this.#appliedTerm, () => `entry ${index} of term ${term} after term ${this.#appliedTerm}`);
    if (command !== undefined && this.#deletion !== undefined) {
      this.#deletion.isAwaited ||=
        (this.auth.isEnabled && dependsOnLeaseKeys(command)) ||
        this.#deletion.deletion.blocks(command, this.options.incrementalDeleteThreshold);
      if (this.#deletion.isAwaited) return "blocked";
    }
    const begun =
      command === undefined
        ? done({ kind: "ignored", reason: "no command" })
        : this.#run(command, principal, term, index);
    if (begun instanceof IncrementalDelete) {
      this.deletionBudget.beginResponse(maxResponseBytes);
      this.#deletion = { deletion: begun, steps: begun.steps(this.deletionBudget), isAwaited: false };
    } else if (!("result" in begun)) {
      this.budget.beginResponse(maxResponseBytes);
      this.#running = { index, term, steps: begun };
      return this.step(stepRows) ?? "stepping";
    }
    this.#appliedIndex = index;
    this.#appliedTerm = term;
    return begun instanceof IncrementalDelete ? "deleting" : begun;
  }

  #run(command: Command, principal: Principal, term: number, index: number): BeginResult {
    try {
      checkAlarms(this.alarms, command);
      if (this.auth.isEnabled) authorizeCommand(this, command, principal);
      const applier = appliers[command.kind] as Applier<Command["kind"]>;
      return applier(this, command as never, term, index);
    } catch (error) {
      return rejectionOf(error);
    }
  }

  /**
   * Goes on with the command that is half applied; its outcome once it is over.
   * @param stepRows Work to be done, in rows read. What comes out does not depend on it.
   */
  step(stepRows = this.options.stepRows): ApplyOutcome | undefined {
    assert(this.#running !== undefined, "no command is half applied");
    const { index, term, steps } = this.#running;
    const outcome = this.#stepOf(steps, this.budget, stepRows);
    if (outcome === undefined) return undefined;
    this.#running = undefined;
    this.#appliedIndex = index;
    this.#appliedTerm = term;
    return outcome;
  }

  /** {@link StateMachine.step} for the deletion under way. */
  stepDeletion(stepRows = this.options.stepRows): ApplyOutcome | undefined {
    assert(this.#deletion !== undefined, "no deletion is under way");
    const outcome = this.#stepOf(this.#deletion.steps, this.deletionBudget, stepRows);
    if (outcome !== undefined) this.#deletion = undefined;
    return outcome;
  }

  #stepOf(steps: Steps<ApplyOutcome>, budget: WorkBudget, stepRows: number): ApplyOutcome | undefined {
    budget.begin(stepRows);
    try {
      const { done: isOver, value } = steps.next();
      if (isOver !== true) return undefined;
      return budget.endResponse() ? value : { ...value, isResponseDropped: true };
    } catch (error) {
      return rejectionOf(error);
    }
  }

  /**
   * Puts a new cluster's first members in, as if a snapshot of `index` and `term` had been installed that holds them.
   * The same on all of them, since they are started with the same list. Does nothing on a state that has members.
   */
  bootstrap(members: readonly Member[], index: number, term: number): void {
    if (this.members.list().length > 0) return;
    assert(this.#appliedIndex === 0, "a log without members was applied");
    for (const member of members) this.members.set(member);
    this.#appliedIndex = index;
    this.#appliedTerm = term;
  }

  /** Runs the writes of one command in one transaction. Writes cannot fail; what can was checked before. */
  write(body: (txn: WriteTxn) => CommandResult): ApplyOutcome {
    const txn = this.mvcc.beginWrite();
    let result: CommandResult;
    try {
      result = body(txn);
    } catch (error) {
      throw failureOf(error);
    }
    const events: AppliedBatch | undefined = txn.end();
    return { result, events };
  }

  /** A txn that writes nothing, which needs no log entry, to be read in steps. */
  readTxn(txn: TxnOperation): IncrementalRead<TxnResult> {
    const { mvcc, leases } = this;
    const state = { mvcc, leases, revision: mvcc.currentRevision };
    // Its ranges may ask for any revision that is not compacted now.
    const work = function* (budget: WorkBudget): Steps<TxnResult> {
      const path = yield* chooseTxnPath(state, txn, budget);
      checkTxnPath(state, path);
      return yield* runTxnPath(state, undefined, path, budget);
    };
    return new IncrementalRead(mvcc, mvcc.compactRevision, work, () => this.readTxn(txn));
  }

  /**
   * The keys that hang on a lease, in byte order, as fields of a LeaseTimeToLiveResponse: all as of one revision, whatever
   * is applied while a long list is read.
   */
  readLeaseKeys(id: bigint): IncrementalRead<KeyValueBlocks> {
    const work = (budget: WorkBudget): Steps<KeyValueBlocks> => readLeaseKeys(this, id, budget);
    return new IncrementalRead(this.mvcc, this.mvcc.currentRevision, work, () => this.readLeaseKeys(id));
  }

  /**
   * A range, to be read in steps.
   * @throws StateError
   */
  readRange(operation: RangeOperation, options?: RangeReadOptions): RangeRead {
    this.rangesRead++;
    return new RangeRead(this.mvcc, operation, options);
  }

  /** Puts the position among the rows to be flushed. To be called at the moment that a flush seals its rows. */
  recordPosition(): void {
    writePosition(this.#backend, {
      appliedIndex: this.#appliedIndex,
      appliedTerm: this.#appliedTerm,
      mvcc: this.mvcc.position,
    });
  }
}
