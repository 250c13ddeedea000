// Mutants of verified reads and of automatic repair.
import type { Mutant } from "./mutant.ts";

const cursor = "server/core/storage/lmdb-page-cursor.ts";
const handler = "server/core/replica/membership/repair-handler.ts";

export const repairMutants: readonly Mutant[] = [
  {
    name: "repair/neighbors-unverified",
    description: "A range trusts the keys of the rows that it borders on.",
    file: cursor,
    line: "this.#view.checkRow?.(this.#table, this.key, this);",
    broken: "",
  },
  {
    name: "repair/node-count-unverified",
    description: "A page may lose its last rows.",
    file: "server/core/storage/lmdb-page.ts",
    line: "return squares === length * length - nodesAt * nodesAt;",
    broken: "return true;",
  },
  {
    name: "repair/snapshot-unverified",
    description: "A snapshot spreads a corrupt row.",
    file: "server/core/replica/snapshot/snapshotter.ts",
    line: "check.add(chunk);",
    broken: "",
  },
  {
    name: "repair/outvoted-by-another-build",
    description: "A member discards its data because another build behaves differently.",
    file: "server/core/replica/maintenance/corruption-checks.ts",
    line: "if (differing.includes(0n) || !isOneBuild) return differing;",
    broken: "if (differing.includes(0n)) return differing;",
  },
  {
    name: "repair/outcome-ignores-events",
    description: "Members compare the results of entries, but not what they wrote.",
    file: "server/core/state/outcome-hashes.ts",
    line: "return (hash + (events?.checksum ?? 0)) | 0;",
    broken: "return hash | 0;",
  },
  {
    name: "repair/disarmed-by-scrub-alone",
    description: "The CORRUPT alarm is disarmed although members differ.",
    file: "server/core/replica/maintenance/corruption-checks.ts",
    line: "const { hashes, unchecked } = await this.compare();",
    broken: "const unchecked = [], hashes = [...problems.keys()].map((id) => ({ id, hash: 0 }));",
  },
  {
    name: "repair/disarmed-by-old-hashes",
    description: "An examination compares hashes that were computed before the members came to differ.",
    file: "server/core/replica/maintenance/corruption-checks.ts",
    line: "if (isIntact) keyHashes.forgetPrepared();",
    broken: "",
  },
  {
    name: "repair/move-not-resumed",
    description: "A start after a power loss leaves part of the data set aside, and part in place.",
    file: "server/lifecycle/datadir/set-aside.ts",
    line: "if (marker === undefined) return;",
    broken: "if (marker === undefined || disk.list(dir).includes(setAsideName)) return;",
  },
  {
    name: "repair/learner-replaces-voter-data",
    description: "A learner that moves deletes the data of the voter that it has not replaced yet.",
    file: "server/lifecycle/datadir/set-aside.ts",
    line: "const isDiscarded = isLearner && disk.list(dir).includes(setAsideName);",
    broken: "const isDiscarded = false;",
  },
  {
    name: "repair/granted-without-healthy-quorum",
    description: "A member sets aside what may be the last good copy of some rows.",
    file: handler,
    line: 'if (healthy.length <= voters.length / 2 || problems.get(replica.memberId) !== "") {',
    broken: "if (false) {",
  },
  {
    name: "repair/last-good-copy-discarded",
    description: "A member that has lost its WAL takes its data for worthless, and sets it aside without a grant.",
    file: "server/lifecycle/bootstrap/repair.ts",
    line: "const rejection = await Promise.race([",
    broken: 'const rejection = damage.cause.includes("is missing") ? undefined : await Promise.race([',
  },
  {
    name: "repair/lost-entries-not-recorded",
    description: "A member that the leader has shown to be an older copy may start again under its ID.",
    file: "server/lifecycle/bootstrap/repair.ts",
    line: "error instanceof LostEntriesError || isCorruption(error);",
    broken: "isCorruption(error);",
  },
  {
    name: "repair/unmounted-wal-repaired",
    description: "A member whose WAL volume is not mounted takes its WAL for lost, and rejoins on another disk.",
    file: "server/lifecycle/datadir/wal-dir.ts",
    line: "if (isOwn || isInDataDir) throw new MissingDataError(reason);",
    broken: "throw new MissingDataError(reason);",
  },
  {
    name: "repair/granted-without-space",
    description: "A member sets its data aside, but has no space for a new store.",
    file: handler,
    line: "if (freeBytes < requiredBytes) {",
    broken: "if (false) {",
  },
  {
    name: "repair/two-at-once",
    description: "Two members set their data aside at the same time.",
    file: handler,
    line: "if (isGranted || joiners.some((joiner) => unreachableMs(joiner) < abandonedMs))",
    broken: "if (false)",
  },
  {
    name: "repair/deleted-before-promotion",
    description: "The old data is deleted while its replacement is still a learner.",
    file: "server/lifecycle/membership.ts",
    line: "if (this.#isPromoted || machine.members.get(memberId)?.isLearner !== false) return;",
    broken: "if (this.#isPromoted) return;",
  },
];
