// `npm run bench -- fleet`: the cost of thousands of registered processes that watch each other.
import { launch } from "../../support/process.ts";
import { scopedTempDir } from "../../support/temp-dir.ts";
import { describeMachine } from "../lib/machine.ts";
import { inOrderOfRun } from "../lib/run-order.ts";
import { median } from "../lib/statistics.ts";
import { formatTable } from "../lib/text-table.ts";
import { numberOf, parseFlags, UsageError } from "../options.ts";
import { Cluster, type Setup, writeCertificates } from "../realistic/cluster.ts";
import { buildDriver } from "../realistic/driver.ts";
import type { Figures, Recorder } from "../realistic/results.ts";
import { targetFlags, targetsOf } from "../target.ts";

export const fleetUsage = `Usage: npm run bench -- fleet [options]

Runs a fleet through etcd's Go client. Each process has its own connection, a 15 s lease, a registration, and watches on 5
services with 50 instances each. Keepalives and watches use the client's gRPC streams directly, which costs the load generator
less. Exits with 1 if this checkout loses a lease. Needs Linux, Go, and a file descriptor limit above the number of processes.
  --etcd DIR      adds the etcd in DIR
  --baseline DIR  adds another built checkout
  --processes N   a multiple of 250; default 5000
  --members N     default 1
  --secure        uses TLS and auth
  --stress        adds two busy processes, a deploy of all instances and a leader kill; needs --members 3
  --no-update     omits the phase in which every instance updates its record
  --runs N        default 5; the servers take turns, and medians are shown, with this checkout's ratio to each other server
  --help
`;

const phases = [
  { step: "fleet-register", title: "all connect, register and watch" },
  { step: "fleet-keep-alive", title: "15 s of keepalives" },
  { step: "fleet-update", title: "every instance updates its record" },
  { step: "fleet-deploy", title: "every instance is replaced", isStress: true },
  { step: "fleet-failover", title: "30 s after a leader kill", isStress: true },
];

type Options = ReturnType<typeof parseFleetOptions>;
type Run = ReadonlyMap<string, Figures>;

export async function runFleet(args: readonly string[], record?: Recorder): Promise<number> {
  const options = parseFleetOptions(args);
  if (options.help) {
    process.stdout.write(fleetUsage);
    return 0;
  }
  const { targets, mode } = options;
  using scratch = scopedTempDir();
  const workDir = scratch.path;
  const driverProgram = await buildDriver(workDir);
  await writeCertificates(workDir);
  const samples = new Map(targets.map((target) => [target, [] as Run[]]));
  for (let run = 1; run <= options.runs; run++) {
    for (const target of inOrderOfRun(targets, run)) {
      process.stderr.write(`run ${run} of ${options.runs}: ${target.name}\n`);
      const measured = await measure({ target, mode, workDir, driverProgram }, options);
      samples.get(target)!.push(measured);
      for (const [row, figures] of measured) record?.({ mode, row, server: target.name }, figures);
    }
  }
  const row = (title: string, digits: number, figureOf: (run: Run) => number, summarize = median): string[] => {
    const figures = [...samples.values()].map((runs) => summarize(runs.map(figureOf)));
    const ratios = figures.slice(1).map((other) => (other > 0 ? (figures[0]! / other).toFixed(2) : "-"));
    return [title, ...figures.map((figure) => figure.toFixed(digits)), ...ratios];
  };
  const highest = (name: string) => (run: Run) => Math.max(...[...run.values()].map((all) => all[name] ?? 0));
  const table = formatTable(
    [
      { title: `${options.processes} processes`, align: "left" },
      ...targets.map(({ name }) => ({ title: name })),
      ...targets.slice(1).map(({ name }) => ({ title: `ratio to ${name}` })),
    ],
    [
      ...options.phases.flatMap(({ step, title }) => [
        row(`${title}: server CPU, s`, 2, (run) => run.get(step)!["cpuMs"]! / 1000),
        row(`${title}: duration, s`, 1, (run) => run.get(step)!["value"]! / 1000),
      ]),
      row("peak anonymous memory of a member, MiB", 0, highest("anonymousMib")),
      row("slowest renewal, ms", 0, highest("renewalMs")),
      row("longest delay in the load generator, ms", 0, highest("driverDelayMs")),
      row("lost leases, worst run", 0, highest("lostLeases"), (values) => Math.max(...values)),
    ],
  );
  process.stdout.write(`${describeMachine(workDir)}\n\n${table}\n`);
  return samples.get(targets[0]!)!.some((run) => highest("lostLeases")(run) > 0) ? 1 : 0;
}

async function measure(setup: Setup, options: Options): Promise<Run> {
  await using cluster = await Cluster.plan(setup, options.members);
  await Promise.all(cluster.members.map((member) => member.start()));
  await cluster.secure();
  const busy = Array.from({ length: options.stress ? 2 : 0 }, () => launch("sh", ["-c", "while :; do :; done"]));
  try {
    await using driver = cluster.drive([`-processes=${options.processes}`, ...options.phases.map(({ step }) => step)]);
    driver.onReport = (step, figures) => process.stderr.write(`  ${step} ${JSON.stringify(figures)}\n`);
    if (options.stress) {
      await driver.ready(20 * 60_000);
      const leader = await cluster.leader();
      await leader.kill();
      driver.send(cluster.members.flatMap((member) => (member === leader ? [] : member.pid)).join(","));
    }
    return await driver.finish();
  } finally {
    await Promise.all(busy.map((process) => process.kill()));
  }
}

function parseFleetOptions(args: readonly string[]) {
  const [text, flag] = [{ type: "string" }, { type: "boolean" }] as const;
  const flags = { processes: text, members: text, secure: flag, stress: flag, "no-update": flag };
  const values = parseFlags(args, { ...targetFlags, ...flags });
  const members = numberOf("members", values.members ?? "1", 1);
  if (values.stress && members < 3) throw new UsageError("--stress kills a member, so it needs --members 3 or more");
  return {
    ...values,
    targets: targetsOf(values),
    mode: values.secure ? ("secure" as const) : ("plain" as const),
    phases: phases
      .filter(({ isStress }) => values.stress || !isStress)
      .filter(({ step }) => !values["no-update"] || step !== "fleet-update"),
    processes: numberOf("processes", values.processes ?? "5000", 1),
    members,
    runs: numberOf("runs", values.runs ?? "5", 1),
  };
}
