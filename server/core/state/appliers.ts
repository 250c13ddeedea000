// The appliers: one function per command kind, which applies that command to the state.

import { InvariantError } from "../../../lib/assert.ts";
import type { ByteString } from "../../../lib/bytes/byte-string.ts";
import { applyPut, checkPut, deleteVersion } from "./apply-kv.ts";
import { checkTxnPath, chooseTxnPath, runTxnPath, type TxnState, writesOf } from "./apply-txn.ts";
import { applyAuth } from "./auth/apply-auth.ts";
import { type AuthCommand, type Principal, systemUser } from "./auth/auth-command.ts";
import type { AuthStore } from "./auth/auth-store.ts";
import type { AlarmTable } from "./cluster/alarm-table.ts";
import type { MemberTable } from "./cluster/member-table.ts";
import type { SettingsTable } from "./cluster/settings-table.ts";
import type { Command, DeleteRangeOperation, MembershipCommand, TxnOperation } from "./command.ts";
import type { CompactionTracker } from "./compaction-tracker.ts";
import { CorruptRecordError, StateError } from "./errors.ts";
import { leaseOwnerFeatureVersion } from "./feature-version.ts";
import { IncrementalDelete } from "./incremental-delete.ts";
import { checkLeaseLimit, maxLeasesPerDeletion, removeIfAbandoned, removeLeasesOf } from "./lease/lease-owners.ts";
import { maxLeaseTtlSeconds } from "./lease/lease-store.ts";
import type { KeyVersion } from "./mvcc/record.ts";
import type { WriteTxn } from "./mvcc/write-txn.ts";
import type { ApplyOutcome, CommandResult } from "./outcome.ts";
import { checkPutQuotas, checkTxnQuotas } from "./quota/quota-check.ts";
import type { Steps, WorkBudget } from "./work-budget.ts";

/** The part of `StateMachine` that appliers use; its members are documented there. */
interface ApplyState extends TxnState {
  readonly auth: AuthStore;
  readonly alarms: AlarmTable;
  readonly compactions: CompactionTracker;
  readonly members: MemberTable;
  readonly settings: SettingsTable;
  readonly options: { readonly incrementalDeleteThreshold: number };
  readonly budget: WorkBudget;
  readonly featureVersion: number;
  historyId: bigint;
  downgradeTarget: string;
  raiseFeatureVersion(version: number): void;
  write(body: (txn: WriteTxn) => CommandResult): ApplyOutcome;
}

/** A command that has taken effect: its outcome, or the rows that remain to be removed. */
export type Effect = ApplyOutcome | IncrementalDelete;

/** The result of starting a command: its effect, or the steps that lead to it. */
export type BeginResult = Effect | Steps<Effect>;

export type Applier<K extends Command["kind"]> = (
  machine: ApplyState,
  command: Extract<Command, { kind: K }>,
  entryTerm: number,
  entryIndex: number,
  principal: Principal,
) => BeginResult;

/** Maximum size of previous values that a DeleteRange reads synchronously. Above it, the delete runs incrementally. */
const maxPreviousBytes = 1024 * 1024;

/** The mapped type makes a command kind without an applier a compile error. */
export const appliers: { readonly [K in Command["kind"]]: Applier<K> } = {
  put(machine, command) {
    checkPut(machine, command);
    if (!machine.quotas.isEmpty) checkPutQuotas(machine, command);
    return machine.write((txn) => applyPut(machine, txn, command));
  },
  "delete-range"(machine, command) {
    const first = machine.mvcc.tryStoredIn(command.range, machine.options.incrementalDeleteThreshold + 1);
    return first === undefined ? findAndDeleteRange(machine, command) : deleteRange(machine, command, first);
  },
  txn(machine, command) {
    return applyTxn(machine, command, machine.budget);
  },
  compact(machine, command) {
    // As in etcd, a client's compaction cancels every watch below its revision, even if a member's has preempted it.
    if (command.reason === undefined && command.revision <= machine.mvcc.currentRevision)
      machine.mvcc.compactedDeletes.raiseFloor(command.revision);
    machine.compactions.track(command, () => machine.mvcc.compact(command.revision));
    return done({ kind: "compact", revision: machine.mvcc.currentRevision });
  },
  "lease-grant"(machine, { id, ttlSeconds, capacity }, _entryTerm, _entryIndex, principal) {
    if (ttlSeconds > maxLeaseTtlSeconds) throw new StateError("lease-ttl-too-large");
    if (machine.leases.has(id)) throw new StateError("lease-exists");
    const hasOwners = machine.auth.isEnabled && machine.featureVersion >= leaseOwnerFeatureVersion;
    const owner = hasOwners && principal !== systemUser ? principal : undefined;
    checkLeaseLimit(machine, owner, capacity);
    machine.leases.grant(id, ttlSeconds, owner);
    return done({ kind: "lease-grant", id, ttlSeconds, revision: machine.mvcc.currentRevision });
  },
  "lease-revoke"(machine, { id, expiry }, entryTerm) {
    // Ignore an expiry from a deposed leader: the lease may have been renewed through the new leader.
    if (expiry !== undefined && expiry.term !== entryTerm) {
      return done({ kind: "ignored", reason: `lease expired in term ${expiry.term}, logged in term ${entryTerm}` });
    }
    if (!machine.leases.has(id)) throw new StateError("lease-not-found");
    const keys = machine.leases.tryKeysOf(id, machine.options.incrementalDeleteThreshold);
    if (keys === undefined) return IncrementalDelete.ofLease(machine, id);
    const outcome = machine.write((txn) => {
      deleteLeaseKeys(machine, txn, id, keys);
      return { kind: "lease-revoke", id, revision: machine.revision };
    });
    machine.leases.remove(id);
    return outcome;
  },
  "lease-checkpoint"(machine, { checkpoints }) {
    const removedLeaseIds: bigint[] = [];
    for (const { id, remainingTtlSeconds } of checkpoints) {
      // The leader checkpoints every lease that is not about to expire, so this finds those that lost their keys after their owner.
      if (removeIfAbandoned(machine, id)) removedLeaseIds.push(id);
      else machine.leases.checkpoint(id, remainingTtlSeconds);
    }
    return done({ kind: "lease-checkpoint", checkpoints, ...(removedLeaseIds.length > 0 && { removedLeaseIds }) });
  },
  "member-publish"(machine, { member }) {
    const known = machine.members.get(member.id);
    if (known === undefined) return done({ kind: "ignored", reason: "the member was removed before it published" });
    // A member's data directory ID never changes, so keep the first one that was published.
    const directoryId = known.directoryId === 0n ? member.directoryId : known.directoryId;
    machine.members.set({ ...known, name: member.name, clientUrls: member.clientUrls, directoryId });
    return done({ kind: "member-publish" });
  },
  "history-begin"(machine, { historyId, isForced }) {
    if (machine.historyId === 0n || isForced) machine.historyId = historyId;
    return done({ kind: "history-begin" });
  },
  // It is applied in one step, because the member has neither clients nor peers yet.
  "revision-bump"(machine, { revision, sessionTtlSeconds, lockLeaseIds }) {
    const { leases, mvcc } = machine;
    const lockLeases = new Set(lockLeaseIds);
    const sessions = [...leases.list()].filter(
      ({ id, ttlSeconds }) => ttlSeconds <= sessionTtlSeconds || lockLeases.has(id),
    );
    const revokedLeaseIds = sessions.map(({ id }) => id).sort((a, b) => (a < b ? -1 : 1));
    const { result } = machine.write((txn) => {
      for (const id of revokedLeaseIds) {
        deleteLeaseKeys(machine, txn, id, leases.tryKeysOf(id, Number.MAX_SAFE_INTEGER)!);
        leases.remove(id);
      }
      return { kind: "revision-bump", revokedLeaseIds };
    });
    mvcc.skipTo(Math.max(revision, mvcc.currentRevision + 1));
    // The events of the deletes are compacted, so no watcher gets them.
    return done(result);
  },
  "member-add": applyMembershipChange,
  "member-remove": applyMembershipChange,
  "member-update": applyMembershipChange,
  "member-promote": applyMembershipChange,
  "auth-enable": applyAuthChange,
  "auth-disable": applyAuthChange,
  *"user-add"(machine, command) {
    // The new user must not start with the leases that the deletion of its predecessor left to the checkpoints.
    const isNew = machine.auth.user(command.name) === undefined;
    const removedLeaseIds = isNew ? yield* removeLeasesOf(machine, command.name, machine.budget) : [];
    applyAuth(machine.auth, command);
    return done({ kind: "auth", revision: machine.mvcc.currentRevision, removedLeaseIds });
  },
  *"user-delete"(machine, command) {
    applyAuth(machine.auth, command);
    const isDeferred = machine.leases.countOf(command.name) > maxLeasesPerDeletion;
    const removedLeaseIds = isDeferred ? [] : yield* removeLeasesOf(machine, command.name, machine.budget);
    return done({ kind: "auth", revision: machine.mvcc.currentRevision, removedLeaseIds });
  },
  "user-change-password": applyAuthChange,
  "user-grant-role": applyAuthChange,
  "user-revoke-role": applyAuthChange,
  "role-add": applyAuthChange,
  "role-delete": applyAuthChange,
  "role-grant-permission": applyAuthChange,
  "role-revoke-permission": applyAuthChange,
  login(machine, login, _entryTerm, index) {
    applyAuth(machine.auth, login);
    return done({ kind: "login", login, index, revision: machine.mvcc.currentRevision });
  },
  alarm(machine, { alarm, isRaised }) {
    if (!isRaised) return done({ kind: "alarm", isKnown: machine.alarms.clear(alarm) });
    machine.alarms.raise(alarm);
    return done({ kind: "alarm", isKnown: true });
  },
  setting(machine, command) {
    return done({ kind: "setting", isApplied: machine.settings.apply(command) });
  },
  "quota-set"(machine, command) {
    return done({ kind: "quota-set", existed: machine.quotas.set(command) });
  },
  *"quota-count"(machine, command) {
    yield* machine.quotas.count(command, machine.budget);
    return done({ kind: "quota-count" });
  },
  downgrade(machine, { target }) {
    machine.downgradeTarget = target;
    return done({ kind: "downgrade" });
  },
  "feature-version"(machine, { version }) {
    machine.raiseFeatureVersion(version);
    return done({ kind: "feature-version" });
  },
};

function deleteLeaseKeys(machine: ApplyState, txn: WriteTxn, id: bigint, keys: readonly ByteString[]): void {
  for (const key of keys) {
    const version = machine.mvcc.current(key);
    // Without this check, a corrupt index row would delete a key that is not attached to the lease.
    if (version?.lease !== id) throw new CorruptRecordError("leaseKeys", key);
    deleteVersion(machine, txn, version);
  }
}

function applyMembershipChange(machine: ApplyState, command: MembershipCommand): ApplyOutcome {
  applyMembership(machine.members, command);
  return done({ kind: "membership" });
}

function applyAuthChange(machine: ApplyState, command: AuthCommand): ApplyOutcome {
  applyAuth(machine.auth, command);
  return done({ kind: "auth", revision: machine.mvcc.currentRevision });
}

/** Returns the encoded KeyValues of `versions`, or undefined if they exceed `maxPreviousBytes`. */
function previousOf(machine: ApplyState, versions: readonly KeyVersion[]): readonly Uint8Array[] | undefined {
  const previous: Uint8Array[] = [];
  let bytes = 0;
  for (const version of versions) {
    const keyValue = machine.mvcc.keyValueOf(version);
    previous.push(keyValue);
    bytes += keyValue.length;
    if (bytes > maxPreviousBytes && previous.length < versions.length) return undefined;
  }
  return previous;
}

/** @param first The range's first versions, up to one more than the threshold of an incremental delete. */
function deleteRange(machine: ApplyState, command: DeleteRangeOperation, first: readonly KeyVersion[]): Effect {
  const previous = command.wantsPrevious ? previousOf(machine, first) : [];
  if (first.length > machine.options.incrementalDeleteThreshold || previous === undefined)
    return IncrementalDelete.ofRange(machine, command, first);
  return machine.write((txn) => {
    for (const version of first) deleteVersion(machine, txn, version);
    return { kind: "delete-range", revision: machine.revision, deleted: first.length, previous };
  });
}

/** Skips the range's tombstones in steps first, because only a delete that finds a key may create a revision. */
function* findAndDeleteRange(machine: ApplyState, command: DeleteRangeOperation): Steps<Effect> {
  const { mvcc, options, budget } = machine;
  const first = yield* mvcc.walkStoredIn(command.range, options.incrementalDeleteThreshold + 1, budget);
  return deleteRange(machine, command, first);
}

function* applyTxn(machine: ApplyState, command: TxnOperation, budget: WorkBudget): Steps<ApplyOutcome> {
  const path = yield* chooseTxnPath(machine, command, budget);
  checkTxnPath(machine, path);
  if (!machine.quotas.isEmpty) yield* checkTxnQuotas(machine, writesOf(path), budget);
  const txn = machine.mvcc.beginWrite();
  let result: CommandResult;
  try {
    result = yield* runTxnPath(machine, txn, path, budget);
  } catch (error) {
    throw failureOf(error);
  }
  return { result, events: txn.end() };
}

/**
 * Maps an error thrown after validation. A StateError at that point would leave the command partially applied, so it
 * becomes an InvariantError.
 */
export function failureOf(error: unknown): unknown {
  return error instanceof StateError ? new InvariantError(`command failed after passing validation: ${error}`) : error;
}

export function done(result: CommandResult): ApplyOutcome {
  return { result, events: undefined };
}

// Applies membership changes. Raft validates a change when it is proposed. Here it is validated against the member
// table, so an invalid change is rejected identically on every member.

/** @throws StateError if the change is invalid. The table is then unchanged. */
function applyMembership(members: MemberTable, command: MembershipCommand): void {
  switch (command.kind) {
    case "member-add": {
      const { id, peerUrls, isLearner } = command.member;
      // Never reuse the ID of a removed member: a process with its old WAL may still exist.
      if (members.get(id) !== undefined || members.wasRemoved(id)) throw new StateError("member-exists");
      checkPeerUrlsUnused(members, peerUrls, undefined);
      const learners = members.list().filter((member) => member.isLearner).length;
      if (isLearner && learners >= command.learnersMax) throw new StateError("too-many-learners");
      members.set({ id, name: "", peerUrls, clientUrls: [], isLearner, directoryId: 0n });
      return;
    }
    case "member-remove":
      if (members.get(command.id) === undefined) throw new StateError("member-not-found");
      members.remove(command.id);
      return;
    case "member-update": {
      const member = members.get(command.id);
      if (member === undefined) throw new StateError("member-not-found");
      checkPeerUrlsUnused(members, command.peerUrls, command.id);
      members.set({ ...member, peerUrls: command.peerUrls });
      return;
    }
    case "member-promote": {
      const member = members.get(command.id);
      if (member === undefined) throw new StateError("member-not-found");
      if (!member.isLearner) throw new StateError("member-not-learner");
      members.set({ ...member, isLearner: false });
      return;
    }
  }
}

function checkPeerUrlsUnused(members: MemberTable, peerUrls: readonly string[], exceptId: bigint | undefined): void {
  for (const member of members.list()) {
    if (member.id !== exceptId && member.peerUrls.some((url) => peerUrls.includes(url))) {
      throw new StateError("peer-url-exists");
    }
  }
}
