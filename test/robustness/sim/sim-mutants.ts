// The mutants that the simulator must kill, each with its failure mode. Raft mutants that need rarer interleavings are
// killed in test/server/core/raft. The few other unlisted mutants need too many seeds.
import { allMutants } from "../mutation/all.ts";
import { recipeMutants } from "../mutation/recipes.ts";
import type { Favourite } from "./fault-profile.ts";
import type { RunOptions } from "./simulation.ts";

/** `favourite` is for a mutant that needs a rare interleaving. */
export interface SimMutant extends Pick<RunOptions, "favourite" | "scenario"> {
  readonly name: string;
  /**
   * The failure mode ID. C: consensus; D: disk; P: snapshots; M: membership; A: auth; K, W, L and X: data and clients.
   */
  readonly row: string;
}

/** Failure modes by mutant name. Unlisted mutants are not run. */
const rows: { readonly [name: string]: string | readonly [row: string, favourite: Favourite] } = {
  "join/founder-bootstraps-again": ["M", "join"],
  "join/silence-taken-for-new-cluster": ["M", "join"],
  "join/founder-unprotected": ["M", "join"],
  "join/promoted-before-catch-up": ["M", "join"],
  "join/manual-learner-promoted": ["M", "join"],
  "join/removed-below-size": ["M", "join"],
  "join/running-member-replaced": ["M", "join"],
  "join/credential-not-inherited": ["M", "join"],
  "join/no-credential-required": ["M", "join"],
  "join/credential-unbound": ["M", "join"],
  "repair/granted-without-healthy-quorum": ["M", "repair"],
  "repair/last-good-copy-discarded": ["M", "repair"],
  "repair/lost-entries-not-recorded": ["M", "repair"],
  "repair/granted-without-space": ["M", "repair"],
  "repair/deleted-before-promotion": ["M", "repair"],
  "log/acknowledged-before-sync": "D2",
  "log/failed-sync-forgotten": ["D1", "disk-error"],
  "log/vote-not-saved": ["C1", "vote-storm"],
  "log/damage-taken-for-torn": "D4",
  "log/torn-tail-refused": "D3",
  "log/snapshot-digest-ignored": "P4",
  "peers/forgetful-voter-counted": ["D5", "empty-disk"],
  "raft/accept-before-save": "C2",
  "raft/leader-counts-itself-early": "C2",
  "raft/apply-before-save": "C2",
  "raft/vote-before-save": ["C1", "vote-storm"],
  "raft/votes-twice-in-term": "C1",
  "raft/vote-ignores-log": "C3",
  "raft/votes-under-live-leader": "C6",
  "raft/pre-vote-raises-term": "C6",
  "raft/hint-ignored": "C6",
  "raft/hint-skips-pre-vote": "C6",
  "raft/suspicion-outlives-heartbeat": "C6",
  "raft/read-by-lease": ["C8", "reject-connections"],
  "raft/late-append-truncates": "C14",
  "raft/heartbeat-commit-unbounded": "C14",
  "raft/leader-without-quorum-stays": "C7",
  "raft/read-without-quorum": ["C8", "wake-apart"],
  "raft/read-before-term-commit": "C9",
  "raft/read-id-reused": "C10",
  "raft/read-joins-running-round": "C10",
  "raft/own-read-ignores-offers": "C8",
  "raft/forwarded-twice": "C16",
  "raft/transfer-never-aborted": "C11",
  "replica/log-released-ahead": "D17",
  "replica/read-before-applied": "C8",
  "replica/reads-share-a-request": "C10",
  "replica/slow-read-discarded": "C8",
  "replica/heartbeats-behind-entries": "L1",
  "replica/forwarded-again-early": "X1",
  "replica/deletion-made-again": ["X1", "churn-leaders"],
  "replica/revoke-reports-old-revision": "X1",
  "replica/forwarded-outlive-snapshot": "X1",
  "replica/snapshot-keeps-queue": ["P1", "stall-in-flush"],
  "replica/snapshot-loaded-early": "P4",
  "replica/lease-without-slack": "L1",
  "replica/lease-not-restarted": "L1",
  "replica/renewed-without-quorum": ["L3", "wake-apart"],
  "replica/renewed-while-revoked": "L3",
  "replica/expiry-forgotten": "L4",
  "state/applied-index-ahead": "D8",
  "state/txn-read-by-sweep": "K1",
  "state/leases-not-reloaded": "P2",
  "state/members-not-reloaded": "P2",
  "state/sweep-takes-last-delete": "P6",
  "state/revision-not-recorded": "P5",
  "state/lease-leaves-a-key": "L7",
  "storage/layer-dropped-early": "K7",
  "storage/failed-flush-forgotten": "D10",
  "storage/load-keeps-buffer": "P2",
  "replica/half-command-flushed": ["D8", "crash-in-flush"],
  "state/auth-apply-unchecked": "A5",
  "state/auth-rights-kept": "A5",
  "state/auth-not-reloaded": "P2",
  "state/half-command-shown": "K1",
  "state/deletion-counts-late": "K1",
  "state/deletion-misses-overwritten": "K7",
  "watch/full-queue-drops": "W1",
  "watch/compaction-skips": "W1",
  "watch/compacted-put-unseen": "W1",
  "watch/snapshot-skips": "W2",
  "watch/snapshot-repeats": "W2",
  "watch/future-ignored": "W2",
  "watch/progress-ahead": "W3",
  "watch/progress-late": "W3",
  "watch/revision-split": "W4",
};

export const serverSimMutants: readonly SimMutant[] = allMutants.flatMap(({ name }) => {
  const entry = rows[name];
  if (entry === undefined) return [];
  const [row, favourite] = typeof entry === "string" ? [entry, undefined] : entry;
  return [{ name, row, favourite }];
});

export const recipeSimMutants: readonly SimMutant[] = recipeMutants.flatMap(({ name, killedBy }) =>
  typeof killedBy === "string" ? [{ name, row: killedBy, scenario: killedBy }] : [],
);
