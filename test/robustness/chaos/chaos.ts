// `npm run chaos -- --minutes 10 [--seed S] [--members 3] [--json] [--only WORDS] [--mutants NAMES]` runs a cluster of
// real processes under faults. It exits with 0 only if no acknowledged write was lost, all histories are legal, and the
// members converge. `--only kill,partition` selects faults by name. `--mutants raft/read-without-quorum` runs mutated
// members, to verify that the checks detect the bug. `npm run chaos -- matrix` runs the topology matrix instead,
// and `npm run chaos -- endurance` the endurance run.
import { parseOptionsOrExit } from "../../support/parse-options.ts";
import { mutate } from "../mutation/mutate.ts";
import type { Progress, Report } from "./run.ts";

// Exit handlers kill the members and unmount their disks; the default signal action would skip them.
for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const) process.once(signal, () => process.exit(1));

if (process.argv[2] === "matrix") {
  const { runMatrixCommand } = await import("./topology/command.ts");
  process.exit(await runMatrixCommand(process.argv.slice(3)));
}
if (process.argv[2] === "endurance") {
  const { runEnduranceCommand } = await import("./endurance/command.ts");
  process.exit(await runEnduranceCommand(process.argv.slice(3)));
}

const usage = `usage: chaos [--minutes 10] [--seed WHOLE-NUMBER] [--members 3] [--json] [--only WORD,WORD] [--mutants NAME,NAME]
       chaos matrix [OPTION...]
       chaos endurance [OPTION...]
`;

const { values } = parseOptionsOrExit(usage, {
  args: process.argv.slice(2),
  options: {
    minutes: { type: "string", default: "10" },
    seed: { type: "string" },
    members: { type: "string", default: "3" },
    json: { type: "boolean", default: false },
    only: { type: "string", default: "" },
    mutants: { type: "string", default: "" },
  },
});

const build = mutate(values.mutants.split(",").filter((name) => name !== ""));
const campaign: typeof import("./run.ts") = await import(new URL("test/robustness/chaos/run.ts", build).href);

const seed = values.seed === undefined ? Math.floor(Math.random() * 2 ** 31) : Number(values.seed);
const durationMs = Number(values.minutes) * 60_000;
const size = Number(values.members);
const words = values.only.split(",");
const faults = campaign.allFaults.filter(({ kind }) => words.some((word) => kind.includes(word)));
if (!Number.isSafeInteger(seed) || !(durationMs > 0) || !(size >= 3) || faults.length === 0) {
  process.stderr.write(usage);
  process.exit(2);
}

const isTerminal = process.stderr.isTTY === true;

function tell({ elapsedMs, operations, faults, current }: Progress): void {
  const count = [...faults.values()].reduce((sum, each) => sum + each, 0);
  const clock = `${Math.floor(elapsedMs / 60_000)}:${String(Math.floor(elapsedMs / 1000) % 60).padStart(2, "0")}`;
  const line = `${clock}  ${operations} operations, ${count} faults of ${faults.size} kinds  ${current}`;
  process.stderr.write(`\r${line.slice(0, process.stderr.columns).padEnd(process.stderr.columns - 1)}`);
}

function table(report: Report): string {
  const rows: [string, string | number][] = [
    ...Object.entries(report.faults).sort((a, b) => b[1] - a[1]),
    ["", ""],
    ["faults", Object.values(report.faults).reduce((sum, each) => sum + each, 0)],
    ["kinds of faults", Object.keys(report.faults).length],
    ["leader changes", report.leaderChanges],
    ["leader suspicions", report.leaderSuspicions],
    ["snapshots installed", report.snapshotsInstalled],
    ["operations", report.operations],
    ["serializable reads", report.serializableReads],
    ["acknowledged writes", report.acknowledgedWrites],
    ["writes of unknown outcome", report.unknownWrites],
    ["revisions watched", report.watchedRevisions],
    ["leases", report.leases],
    ["acknowledged writes lost", report.lostWrites],
    ["history", report.history],
    ["problems", report.problems.length],
    ["seconds", report.seconds],
    ["seed", report.seed],
  ];
  return rows.map(([name, value]) => (name === "" ? "" : `${name.padEnd(44)} ${String(value).padStart(9)}`)).join("\n");
}

if (!values.json) process.stdout.write(`seed ${seed}, ${values.minutes} minutes\n`);
const report = await campaign.runCampaign({
  seed,
  durationMs,
  size,
  faults,
  ...(isTerminal ? { onProgress: tell } : {}),
});
if (isTerminal) process.stderr.write("\n");
if (values.json) process.stdout.write(`${JSON.stringify(report, undefined, 2)}\n`);
else {
  process.stdout.write(`${table(report)}\n`);
  for (const problem of report.problems.slice(0, 40)) process.stdout.write(`\n${problem}\n`);
  process.stdout.write(report.problems.length === 0 ? "\nall checks passed\n" : `\nfailed; --seed ${seed}\n`);
}
process.exit(report.problems.length === 0 ? 0 : 1);
