// Mutants of snapshot restore. test/robustness/disaster/drill.nightly-test.ts kills them.
import type { Mutant } from "./mutant.ts";

export const restoreMutants: readonly Mutant[] = [
  {
    name: "restore/fixed-bump",
    description: "Every restore adds the same amount, so a second restore of a snapshot reuses fencing tokens.",
    file: "server/backup/restore-revision.ts",
    line: "return revision - snapshotRevision;",
    broken: "return 1_000_000_000;",
  },
  {
    name: "restore/serves-at-once",
    description: "A restored cluster grants locks before the sessions of the old cluster have expired.",
    file: "server/lifecycle/bootstrap/restore-fence.ts",
    line: "for (let leftMs = waitMs;",
    broken: "for (let leftMs = 0;",
  },
];

/** Mutants of `--force-new-cluster`. test/server/backup/force-fence.nightly-test.ts kills them. */
export const forceMutants: readonly Mutant[] = [
  {
    name: "restore/forced-serves-at-once",
    description: "A forced cluster grants locks before the sessions of the old cluster have expired.",
    file: "server/lifecycle/bootstrap/force-fence.ts",
    line: "waitMsFor(ttlMs)",
    broken: "0",
  },
  {
    name: "restore/forced-reuses-revisions",
    description: "A forced cluster continues from its own revision, so it reuses the fencing tokens of lost writes.",
    file: "server/lifecycle/bootstrap/force-fence.ts",
    line: "previous + chooseBump(previous, options)",
    broken: "previous",
  },
  {
    name: "restore/forced-unverified",
    description: "A member with a bad row supersedes its cluster, although no member can then join it.",
    file: "server/lifecycle/bootstrap/force-new-cluster.ts",
    line: "!steps.next().done",
    broken: "false",
  },
  {
    name: "restore/forced-without-data",
    description: "A learner that has not received its own addition is forced.",
    file: "server/lifecycle/bootstrap/force-new-cluster.ts",
    line: "!isAdded && machine.members.get(id) === undefined",
    broken: "false",
  },
  {
    name: "restore/forced-changes-lineage",
    description: "A member that is forced before its first flush begins a lineage that its clients reject.",
    file: "server/lifecycle/bootstrap/force-new-cluster.ts",
    line: "lineageOf(historyIdOf(options))",
    broken: "lineageOf(options.machine.historyId)",
  },
];

/** Mutants of the guards for members that have lost all their volumes. test/server/pki/shared-cas.nightly-test.ts kills them. */
export const bootstrapMutants: readonly Mutant[] = [
  {
    name: "restore/backups-ignored",
    description: "Members without data create an empty cluster, although an earlier one has saved backups.",
    file: "server/lifecycle/bootstrap/initial-snapshot.ts",
    line: "if (latest === undefined) return undefined;",
    broken: "if (true) return undefined;",
  },
];
