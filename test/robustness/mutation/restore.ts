// Mutants of snapshot restore. test/robustness/disaster/drill.test.ts kills them.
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
    file: "server/bootstrap/restore-fence.ts",
    line: "for (let leftMs = waitMs;",
    broken: "for (let leftMs = 0;",
  },
];
