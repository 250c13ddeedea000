// The replicated state machine. It applies log entries in order and is deterministic: the same entries produce the same
// state and outcomes on every member. It does not depend on leadership, member configuration or time.

import { assert } from "../../../lib/assert.ts";
import type { Backend } from "../storage/backend.ts";
import { type Applier, appliers, type BeginResult, done, type Effect, failureOf } from "./appliers.ts";
import { checkTxnPath, chooseTxnPath, runTxnPath } from "./apply-txn.ts";
import type { Principal } from "./auth/auth-command.ts";
import { AuthStore } from "./auth/auth-store.ts";
import { authorizeCommand, dependsOnLeaseKeys } from "./auth/authorize.ts";
import { AlarmTable } from "./cluster/alarm-table.ts";
import type { Member } from "./cluster/member-codec.ts";
import { MemberTable } from "./cluster/member-table.ts";
import { SettingsTable } from "./cluster/settings-table.ts";
import type { Command, RangeOperation, TxnOperation } from "./command.ts";
import { CompactionTracker } from "./compaction-tracker.ts";
import { StateError } from "./errors.ts";
import { checkApplicable } from "./feature-version.ts";
import { checkAlarms } from "./guards.ts";
import { IncrementalDelete } from "./incremental-delete.ts";
import { IncrementalRead } from "./incremental-read.ts";
import { readLeaseKeys } from "./lease/lease-keys-read.ts";
import { mayRemoveAbandoned } from "./lease/lease-owners.ts";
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
import type { RevisionCause } from "./mvcc/revision-block.ts";
import type { ProposalStamp, RevisionLog } from "./mvcc/revision-log.ts";
import type { WriteTxn } from "./mvcc/write-txn.ts";
import type { ApplyOutcome, CommandResult, TxnResult } from "./outcome.ts";
import { OutcomeHashes } from "./outcome-hashes.ts";
import { dependsOnUsage } from "./quota/quota-check.ts";
import { QuotaTable } from "./quota/quota-table.ts";
import { RangeRead, type RangeReadOptions } from "./range-read.ts";
import { type Steps, WorkBudget } from "./work-budget.ts";

/**
 * The status of a command that has not finished:
 * - `stepping`: call {@link StateMachine.step} until it returns the outcome or `deleting`. No other command may be
 *   applied meanwhile, and readers see the previous state.
 * - `deleting`: the command has taken effect for readers and the applied index. {@link StateMachine.stepDeletion}
 *   removes the rows, and other commands may be applied in between.
 * - `blocked`: the command was not started and must wait for the incremental delete. Retry it after each step.
 */
export type ApplyProgress = "stepping" | "deleting" | "blocked";

export interface StateMachineOptions {
  /** A delete of more keys than this runs incrementally. */
  readonly incrementalDeleteThreshold: number;
  /** Maximum work per step, in row reads. 100 rows take about 0.1 ms. */
  readonly stepRows: number;
  /** Maximum steps per event loop iteration, regardless of elapsed time. */
  readonly turnSteps: number;
  /** Maximum number of events of one revision that are kept in memory or returned at once. */
  readonly maxEventsKept: number;
}

const defaults: StateMachineOptions = {
  incrementalDeleteThreshold: 256,
  stepRows: 500,
  turnSteps: 16,
  maxEventsKept: 1000,
};

/**
 * Converts a StateError, which is always thrown before the first write, into an outcome.
 * @throws Any other error, after which the state cannot be trusted.
 */
function rejectionOf(error: unknown): ApplyOutcome {
  if (error instanceof StateError) return done({ kind: "rejected", error });
  throw error;
}

/** The log entry that is being applied. */
interface CurrentEntry {
  readonly index: number;
  readonly term: number;
  readonly cause: RevisionCause;
  readonly principal: Principal;
  readonly maxResponseBytes: number;
  readonly stamp: ProposalStamp | undefined;
}

function causeOf(command: Command | undefined): RevisionCause {
  if (command?.kind !== "lease-revoke") return "request";
  return command.expiry === undefined ? "lease-revoked" : "lease-expired";
}

interface UnfinishedDeletion {
  readonly deletion: IncrementalDelete;
  readonly steps: Steps<ApplyOutcome>;
  /**
   * Whether the next command is blocked. Cached because the apply loop retries it every iteration and the check reads
   * rows.
   */
  isAwaited: boolean;
}

export class StateMachine {
  readonly mvcc: MvccStore;
  readonly revisionLog: RevisionLog;
  readonly leases: LeaseStore;
  readonly members: MemberTable;
  readonly alarms: AlarmTable;
  readonly compactions: CompactionTracker;
  readonly settings: SettingsTable;
  readonly quotas: QuotaTable;
  readonly auth: AuthStore;
  readonly outcomes = new OutcomeHashes();
  readonly options: StateMachineOptions;
  /** The work budget of the command that is being applied. */
  readonly budget = new WorkBudget();
  readonly #backend: Backend;
  readonly deletionBudget = new WorkBudget();
  /** The number of Range reads started, for metrics. */
  rangesRead = 0;
  #appliedIndex: number;
  #appliedTerm: number;
  #featureVersion: number;
  #running: { readonly entry: CurrentEntry; readonly steps: Steps<Effect> } | undefined;
  #deletion: UnfinishedDeletion | undefined;

  /**
   * Loads the state of the last flush.
   * @param maxSummaryBytes The size limit of the summary of compacted deletes. It does not affect any outcome.
   * @throws CorruptRecordError
   * @throws FeatureVersionError
   */
  constructor(backend: Backend, options: StateMachineOptions = defaults, maxSummaryBytes?: number) {
    this.#featureVersion = checkApplicable(readFeatureVersion(backend));
    const position = readPosition(backend);
    this.#backend = backend;
    this.options = options;
    this.#appliedIndex = position.appliedIndex;
    this.#appliedTerm = position.appliedTerm;
    this.mvcc = new MvccStore(backend, position.mvcc, options.maxEventsKept, maxSummaryBytes);
    this.revisionLog = this.mvcc.revisionLog;
    this.leases = new LeaseStore(backend, this.mvcc.keySpace);
    this.members = new MemberTable(backend);
    this.alarms = new AlarmTable(backend);
    this.compactions = new CompactionTracker(this.mvcc.compactRevision);
    this.settings = new SettingsTable(backend);
    this.quotas = new QuotaTable(backend, this.mvcc);
    this.auth = new AuthStore(backend);
  }

  /** Reloads the state after a snapshot has replaced the tables. */
  reload(): void {
    assert(this.isAtCommandBoundary, "snapshot installed while a command is partially applied");
    this.#featureVersion = checkApplicable(readFeatureVersion(this.#backend));
    const position = readPosition(this.#backend);
    this.#appliedIndex = position.appliedIndex;
    this.#appliedTerm = position.appliedTerm;
    this.mvcc.reload(position.mvcc);
    this.leases.reload();
    this.members.reload();
    this.alarms.reload();
    this.settings.reload();
    this.quotas.reload();
    this.auth.reload();
  }

  /** Identifies the cluster's lineage: members with different history IDs have diverged. 0n until it is set. */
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

  /** The downgrade target version, or an empty string if no downgrade is in progress. */
  get downgradeTarget(): string {
    return readDowngradeTarget(this.#backend);
  }

  set downgradeTarget(target: string) {
    writeDowngradeTarget(this.#backend, target);
  }

  /** The encoded Raft configuration at the applied index; undefined before bootstrap. */
  get configuration(): Uint8Array | undefined {
    return readConfiguration(this.#backend);
  }

  /** Stores the Raft configuration. Call this immediately after applying each configuration change. */
  setConfiguration(configuration: Uint8Array): void {
    writeConfiguration(this.#backend, configuration);
  }

  get appliedIndex(): number {
    return this.#appliedIndex;
  }

  get appliedTerm(): number {
    return this.#appliedTerm;
  }

  /** The revision that the command being applied reads at, including its own writes. */
  get revision(): number {
    return this.mvcc.tableRevision;
  }

  /** Whether no command is partially applied. The tables may be flushed, swept or replaced only then. */
  get isAtCommandBoundary(): boolean {
    return this.#running === undefined && this.#deletion === undefined;
  }

  /** Whether the tables contain writes of a partially applied command, which readers must not see. */
  get isStepping(): boolean {
    return this.#running !== undefined;
  }

  /** The memory that the incremental delete in progress holds outside the backend, excluding its response. */
  get deletionBytes(): number {
    return this.#deletion?.deletion.earlyBytes ?? 0;
  }

  /** Applies the next entry synchronously, however long that takes. See {@link StateMachine.begin}. */
  apply(
    index: number,
    term: number,
    command: Command | undefined,
    principal?: Principal,
    stamp?: ProposalStamp,
  ): ApplyOutcome {
    let outcome = this.begin(index, term, command, principal, undefined, undefined, stamp);
    if (outcome === "blocked") {
      while (this.stepDeletion() === undefined);
      outcome = this.begin(index, term, command, principal, undefined, undefined, stamp);
    }
    while (typeof outcome === "string") {
      outcome = (outcome === "deleting" ? this.stepDeletion() : this.step()) ?? outcome;
    }
    return outcome;
  }

  /**
   * Starts applying the next entry. Almost all entries finish within this call. A rejected command only advances the
   * applied index and term.
   * @param command Undefined for an entry without a command, such as a new leader's empty entry.
   * @param principal The identity to authorize the command as.
   * @param stepRows See {@link StateMachine.step}.
   * @param maxResponseBytes Key-values beyond this are omitted from the outcome; 0 if no client waits for it. The state
   *   and the events do not depend on it.
   * @param stamp Recorded in the revision log if the command creates a revision.
   */
  begin(
    index: number,
    term: number,
    command: Command | undefined,
    principal?: Principal,
    stepRows = this.options.stepRows,
    maxResponseBytes = Number.POSITIVE_INFINITY,
    stamp?: ProposalStamp,
  ): ApplyOutcome | ApplyProgress {
    assert(this.#running === undefined, () => `cannot apply entry ${index}: the previous entry is partially applied`);
    assert(
      index === this.#appliedIndex + 1,
      () => `cannot apply entry ${index}: the applied index is ${this.#appliedIndex}`,
    );
    assert(
      term >= this.#appliedTerm,
      () => `cannot apply entry ${index} of term ${term}: the applied term is ${this.#appliedTerm}`,
    );
    if (command !== undefined && this.#deletion !== undefined) {
      this.#deletion.isAwaited ||=
        this.#readsLeaseRows(command) ||
        !this.#deletion.deletion.prepareFor(command, this.options.incrementalDeleteThreshold);
      if (this.#deletion.isAwaited) return "blocked";
      // Checked on every retry, so that the command proceeds as soon as the delete has freed enough of the quota.
      if (dependsOnUsage(this.quotas, command, this.#deletion.deletion.hasKeysUnder)) return "blocked";
    }
    const begun =
      command === undefined
        ? done({ kind: "ignored", reason: "no command" })
        : this.#run(command, principal, term, index);
    const entry = { index, term, cause: causeOf(command), principal, maxResponseBytes, stamp };
    if (begun instanceof IncrementalDelete || "result" in begun) return this.#markApplied(entry, begun);
    this.budget.beginResponse(maxResponseBytes);
    this.#running = { entry, steps: begun };
    return this.step(stepRows) ?? "stepping";
  }

  /** Whether `command` has to wait for the end of the incremental delete in progress, however far that has come. */
  isBlocked(command: Command): boolean {
    if (this.#deletion === undefined) return false;
    const { deletion } = this.#deletion;
    return this.#readsLeaseRows(command) || !deletion.admits(command, this.options.incrementalDeleteThreshold);
  }

  #readsLeaseRows(command: Command): boolean {
    return (this.auth.isEnabled && dependsOnLeaseKeys(command)) || mayRemoveAbandoned(this, command);
  }

  /** Advances the applied index. An incremental delete continues in {@link StateMachine.stepDeletion}. */
  #markApplied(entry: CurrentEntry, effect: Effect): ApplyOutcome | "deleting" {
    const isDeleting = effect instanceof IncrementalDelete;
    if (isDeleting) {
      this.deletionBudget.beginResponse(entry.maxResponseBytes);
      this.#deletion = { deletion: effect, steps: effect.steps(this.deletionBudget), isAwaited: false };
    }
    if (isDeleting || effect.events !== undefined)
      this.revisionLog.append(this.mvcc.currentRevision, entry.cause, entry.principal ?? "", entry.stamp);
    this.outcomes.add(entry.index, isDeleting ? undefined : effect);
    this.#running = undefined;
    this.#appliedIndex = entry.index;
    this.#appliedTerm = entry.term;
    return isDeleting ? "deleting" : effect;
  }

  #run(command: Command, principal: Principal, term: number, index: number): BeginResult {
    try {
      checkAlarms(this.alarms, command);
      if (this.auth.isEnabled) authorizeCommand(this, command, principal);
      const applier = appliers[command.kind] as Applier<Command["kind"]>;
      return applier(this, command as never, term, index, principal);
    } catch (error) {
      return rejectionOf(error);
    }
  }

  /**
   * Continues the partially applied command, and returns its outcome once it has finished, or `deleting` if it goes on
   * as an incremental delete.
   * @param stepRows The work budget, in row reads. It does not affect the outcome.
   */
  step(stepRows = this.options.stepRows): ApplyOutcome | "deleting" | undefined {
    assert(this.#running !== undefined, "step called without a partially applied command");
    const { entry, steps } = this.#running;
    const effect = this.#stepOf(steps, this.budget, stepRows);
    return effect === undefined ? undefined : this.#markApplied(entry, effect);
  }

  /** Like {@link StateMachine.step}, for the incremental delete in progress. */
  stepDeletion(stepRows = this.options.stepRows): ApplyOutcome | undefined {
    assert(this.#deletion !== undefined, "stepDeletion called without an incremental delete in progress");
    const outcome = this.#stepOf(this.#deletion.steps, this.deletionBudget, stepRows);
    if (outcome === undefined) return undefined;
    this.#deletion = undefined;
    this.outcomes.endDeletion(outcome);
    return outcome;
  }

  #stepOf<T extends Effect>(steps: Steps<T>, budget: WorkBudget, stepRows: number): T | ApplyOutcome | undefined {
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
   * Stores the initial members of a new cluster, as if installing a snapshot at `index` and `term`. All members get the
   * same state, because they start with the same list. Does nothing if the state already has members.
   */
  bootstrap(members: readonly Member[], index: number, term: number): void {
    if (this.members.list().length > 0) return;
    assert(this.#appliedIndex === 0, "cannot bootstrap: entries were applied, but the state has no members");
    for (const member of members) this.members.set(member);
    this.#appliedIndex = index;
    this.#appliedTerm = term;
  }

  /**
   * Runs the writes of one command in a transaction. The command must have been validated, since there is no rollback.
   */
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

  /** Starts an incremental read of a read-only txn, which needs no log entry. */
  readTxn(txn: TxnOperation): IncrementalRead<TxnResult> {
    const { mvcc, leases, quotas } = this;
    const state = { mvcc, leases, quotas, revision: mvcc.currentRevision };
    // The txn's ranges may read any uncompacted revision, so the compact revision is the one to pin.
    const work = function* (budget: WorkBudget): Steps<TxnResult> {
      const path = yield* chooseTxnPath(state, txn, budget);
      checkTxnPath(state, path);
      return yield* runTxnPath(state, undefined, path, budget);
    };
    return new IncrementalRead(mvcc, mvcc.compactRevision, work, () => this.readTxn(txn));
  }

  /**
   * Starts an incremental read of the keys attached to a lease. They are returned in byte order as fields of a
   * LeaseTimeToLiveResponse, and reflect a single revision.
   */
  readLeaseKeys(id: bigint): IncrementalRead<KeyValueBlocks> {
    const work = (budget: WorkBudget): Steps<KeyValueBlocks> => readLeaseKeys(this, id, budget);
    return new IncrementalRead(this.mvcc, this.mvcc.currentRevision, work, () => this.readLeaseKeys(id));
  }

  /**
   * Starts an incremental read of a range.
   * @throws StateError `future-revision`, `compacted`
   */
  readRange(operation: RangeOperation, options?: RangeReadOptions): RangeRead {
    this.rangesRead++;
    return new RangeRead(this.mvcc, operation, options);
  }

  /** Writes the applied position and the usage of quotas to the backend. Call this when a flush seals the write buffer. */
  recordPosition(): void {
    this.quotas.record();
    this.revisionLog.persist();
    this.mvcc.compactedDeletes.persist(this.mvcc.position);
    writePosition(this.#backend, {
      appliedIndex: this.#appliedIndex,
      appliedTerm: this.#appliedTerm,
      mvcc: this.mvcc.position,
    });
  }
}
