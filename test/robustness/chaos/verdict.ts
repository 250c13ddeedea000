// Runs all checks on a recorded run.
import { checkHistory } from "../linearizability/check-history.ts";
import { formatOperation } from "../linearizability/format.ts";
import { checkLease } from "../linearizability/lease-check.ts";
import type { Operation, RevisionChanges } from "../linearizability/operation.ts";
import { checkSerializableReads, replay } from "../linearizability/serializable-check.ts";
import { checkWatchAcross } from "../linearizability/watch-check.ts";
import type { LeaseHolders } from "./workload/lease-holders.ts";
import type { Oracle } from "./workload/oracle.ts";
import type { Recorder } from "./workload/recorder.ts";
import type { Follower } from "./workload/watcher.ts";

export interface Evidence {
  readonly recorder: Recorder;
  readonly truth: Oracle;
  readonly followers: readonly Follower[];
  readonly holders: LeaseHolders;
  /** When the last fault ended. */
  readonly healedAt: number;
  readonly endedAt: number;
}

export interface Verdict {
  readonly operations: number;
  readonly acknowledgedWrites: number;
  /** The number of writes with unknown outcome. */
  readonly unknownWrites: number;
  readonly lostWrites: number;
  readonly history: "legal" | "illegal" | "undecided";
  readonly watchedRevisions: number;
  readonly serializableReads: number;
  readonly leases: number;
  /** Descriptions of all violations. */
  readonly problems: readonly string[];
}

/** Generous: a busy machine may cause an election after the last fault, and a new leader resets all lease TTLs. */
const electionTimeoutMs = 15_000;
const triesMax = 5_000_000;

export function judge({ recorder, truth, followers, holders, healedAt, endedAt }: Evidence): Verdict {
  const history = recorder.finish();
  const problems: string[] = [];
  const lost = history.filter((operation) => isLost(operation, truth.changes));
  for (const operation of lost) problems.push(`lost an acknowledged write: ${formatOperation(operation)}`);

  const verdict = checkHistory(history, { changes: truth.changes, triesMax });
  if (verdict.kind === "illegal") {
    const { operations, deadEnd } = verdict.counterexample;
    problems.push(`the history is not linearizable; no operation fits at revision ${deadEnd.revision}:`);
    for (const operation of operations.slice(-20)) problems.push(`  ${formatOperation(operation)}`);
  } else if (verdict.kind === "undecided") problems.push("the history could not be decided");
  else problems.push(...checkSerializableReads(recorder.serializableReads, replay(verdict.order)));

  const watchTruth = truth.forChecker();
  for (const { watches } of followers) {
    for (const [at, records] of watches.entries()) {
      problems.push(...checkWatchAcross(records, watchTruth, at === watches.length - 1));
    }
  }
  const leases = holders.records();
  const bounds = { now: endedAt, stableSince: healedAt, electionTimeoutMs };
  for (const lease of leases) problems.push(...checkLease(lease, bounds));
  return {
    operations: history.length,
    acknowledgedWrites: history.filter(isAcknowledgedWrite).length,
    unknownWrites: history.filter(({ request, outcome }) => outcome.kind === "unknown" && request.kind !== "range")
      .length,
    lostWrites: lost.length,
    history: verdict.kind,
    watchedRevisions: truth.changes.size,
    serializableReads: recorder.serializableReads.length,
    leases: leases.length,
    problems,
  };
}

/** Whether the response reports a new revision. */
function isAcknowledgedWrite({ outcome }: Operation): boolean {
  if (outcome.kind !== "returned") return false;
  const { result } = outcome;
  if (result.kind === "put") return true;
  if (result.kind === "delete") return result.deleted > 0;
  return result.kind === "txn" && result.results.some((inner) => inner.kind === "put");
}

/** Whether an acknowledged put is missing from the watch history at its revision. */
function isLost(operation: Operation, changes: ReadonlyMap<number, RevisionChanges>): boolean {
  const { request, outcome } = operation;
  if (!isAcknowledgedWrite(operation) || outcome.kind !== "returned" || outcome.result.kind === "refused") return false;
  const made = outcome.result.revision === undefined ? undefined : changes.get(outcome.result.revision);
  if (made === undefined) return true;
  const wanted = request.kind === "put" ? [request] : [];
  return !wanted.every(({ key, value }) =>
    made.changes.some(({ kind, keyValue }) => kind === "put" && keyValue.key === key && keyValue.value === value),
  );
}
