// Checks `planStart` on every combination of files and flags that can occur.
import assert from "node:assert/strict";
import { test } from "node:test";
import { planStart, type StartFiles, type StartFlags, type StartPlan } from "../../../server/lifecycle/start-plan.ts";
import { corrected, type Decision, type Row, recorded } from "./recorded-starts.ts";

function product<T extends object>(domains: { readonly [Key in keyof T]: readonly T[Key][] }): T[] {
  let all: object[] = [{}];
  for (const [key, values] of Object.entries<readonly unknown[]>(domains))
    all = all.flatMap((partial) => values.map((value) => ({ ...partial, [key]: value })));
  return all as T[];
}

const both = [false, true];

const allFiles = product<StartFiles>({
  hasIdentity: both,
  hasStore: both,
  hasDirectoryId: both,
  wal: ["usable", "lost", "suspect", "unreadable"],
  quarantine: ["none", "damage", "other"],
  isSettingAside: both,
  hasSetAside: both,
  hasLocalRejoinFile: both,
  hasRejoinFile: both,
  hasFormerCluster: both,
  hasForceFile: both,
  requiresTls: both,
  hasUsedPki: both,
  // Without a directory ID, neither of the two files that can be unreadable is read.
}).filter(({ wal, hasDirectoryId }) => wal !== "unreadable" || hasDirectoryId);

const allFlags = product<StartFlags>({
  hasJoin: both,
  position: ["alone", "first", "later", "unlisted"],
  clusterState: ["new", "existing"],
  hasSnapshot: both,
  isForced: both,
  mayHaveFormerPeers: both,
  tls: ["plaintext", "unmanaged", "managed", "init"],
}).filter(({ hasJoin, position, clusterState, hasSnapshot, mayHaveFormerPeers }) => {
  // The command line rejects the other uses of --initial-snapshot.
  if (hasSnapshot && (clusterState === "new" || hasJoin === (position === "alone"))) return false;
  return !mayHaveFormerPeers || (!hasJoin && position === "alone" && clusterState === "new");
});

function decisionOf(plan: StartPlan): Decision {
  if (plan.kind === "join") return `join ${plan.route}`;
  if (plan.kind === "repair" && plan.cause === "interrupted") return "repair interrupted";
  return "unless" in plan ? `${plan.kind} ${plan.unless}` : plan.kind;
}

const describeStart = (files: StartFiles, flags: StartFlags): string =>
  `${JSON.stringify(planStart(files, flags))} for ${JSON.stringify({ ...files, ...flags })}`;

test("every start has its recorded decision", () => {
  const rows = [...corrected, ...recorded];
  const matches = (input: object, [when]: Row): boolean =>
    Object.entries(when).every(([key, value]) => !(key in input) || Reflect.get(input, key) === value);
  const rowsByFlags = allFlags.map((flags) => [flags, new Set(rows.filter((row) => matches(flags, row)))] as const);
  for (const files of allFiles) {
    const candidates = rows.filter((row) => matches(files, row));
    for (const [flags, matching] of rowsByFlags) {
      const expected = candidates.find((row) => matching.has(row))?.[1];
      if (decisionOf(planStart(files, flags)) !== expected)
        assert.fail(`expected ${expected}, but got ${describeStart(files, flags)}`);
    }
  }
});

type Condition = (plan: StartPlan, files: StartFiles, flags: StartFlags) => boolean;

/** The premise must hold for some start, so that the invariant is not vacuous. */
function invariant(title: string, premise: Condition, conclusion: Condition): void {
  test(title, () => {
    let count = 0;
    for (const files of allFiles) {
      for (const flags of allFlags) {
        const plan = planStart(files, flags);
        if (!premise(plan, files, flags)) continue;
        count++;
        if (!conclusion(plan, files, flags)) assert.fail(describeStart(files, flags));
      }
    }
    assert(count > 0);
  });
}

const createsCluster = ({ kind }: StartPlan): boolean => kind === "found" || kind === "restore";
const isEmpty = (files: StartFiles): boolean =>
  !(files.hasIdentity || files.hasStore || files.hasDirectoryId || files.isSettingAside) &&
  files.wal === "usable" &&
  files.quarantine === "none";
const isComplete = (files: StartFiles): boolean =>
  files.hasIdentity &&
  (files.hasStore || !files.hasDirectoryId) &&
  !files.isSettingAside &&
  files.wal !== "lost" &&
  files.wal !== "suspect";

invariant(
  "a member that has had data or a rejoin file never founds a cluster",
  createsCluster,
  (_, files) =>
    isEmpty(files) && !(files.hasSetAside || files.hasLocalRejoinFile || files.hasRejoinFile || files.hasFormerCluster),
);

invariant(
  "a single member whose PKI directory has served founds a cluster only with init",
  (plan, { hasUsedPki }, { position }) => createsCluster(plan) && hasUsedPki && position === "alone",
  (_, __, { tls }) => tls !== "managed",
);

invariant(
  "a founder that other machines can dial listens for them first",
  (plan, _, { mayHaveFormerPeers }) => createsCluster(plan) && mayHaveFormerPeers,
  (plan) => decisionOf(plan) === "found dialed",
);

invariant(
  "a member with --join founds a cluster only with confirmations",
  (plan, _, { hasJoin }) => createsCluster(plan) && hasJoin,
  (plan) => "unless" in plan && plan.unless === "unconfirmed",
);

invariant(
  "only the first initial member restores, and none founds an empty cluster instead",
  (plan, _, { hasSnapshot }) => createsCluster(plan) && hasSnapshot,
  ({ kind }, _, { position }) => kind === "restore" && (position === "alone" || position === "first"),
);

invariant(
  "a member resumes only with all its files, and outside a quarantine",
  ({ kind }) => kind === "resume",
  (_, files) => isComplete(files) && files.quarantine === "none",
);

invariant(
  "a member joins only from an empty directory",
  ({ kind }) => kind === "join",
  (_, files) => isEmpty(files),
);

invariant(
  "a repair needs the rejoin file, and moves neither a suspect WAL nor superseded data",
  (plan) => decisionOf(plan) === "repair",
  (_, files) => files.hasLocalRejoinFile && files.wal !== "suspect" && files.quarantine !== "other",
);

invariant(
  "a member is forced only on request, and with all its files",
  ({ kind }) => kind === "force",
  (_, files, flags) => (flags.isForced || files.hasForceFile) && isComplete(files) && files.hasDirectoryId,
);

invariant(
  "a forced start does nothing else",
  (_, files, flags) => flags.isForced || files.hasForceFile,
  ({ kind }) => kind === "force" || kind === "refuse",
);

invariant(
  "data that was used with managed certificates is never served in plaintext",
  (_, files, flags) => files.requiresTls && flags.tls === "plaintext",
  (plan) => plan.kind === "refuse" || decisionOf(plan) === "repair interrupted",
);

// Doctor sees neither the files nor the flags of a member that is down, so its advice must hold for all of them.
invariant(
  "empty directories and --join, as doctor advises, always lead to the running cluster",
  (_, files, flags) => isEmpty(files) && !files.hasForceFile && !files.requiresTls && flags.hasJoin && !flags.isForced,
  (plan) => plan.kind === "join" || ("unless" in plan && plan.unless === "unconfirmed"),
);
