// `npm run bench -- jobs`: discovery, configuration and locks, against etcd, Consul and ZooKeeper.
import { fileURLToPath } from "node:url";
import { mustRun } from "../../support/process.ts";
import { inOrderOfRun } from "../lib/run-order.ts";
import { median } from "../lib/statistics.ts";
import { formatRatio, formatShort, formatTable } from "../lib/text-table.ts";
import { numberOf, parseFlags, selectionOf } from "../options.ts";
import { addFigures, type Results, samplesOf, saveResults } from "../realistic/results.ts";
import { type SystemName, Systems } from "../systems/systems.ts";
import { targetFlags } from "../target.ts";
import type { Request } from "./client.ts";
import { type Row, rows } from "./rows.ts";

export const jobSystems = ["Quorate", "etcd", "Consul", "ZooKeeper"] as const;
const rowNames = rows.map(({ name }) => name);

export const jobsUsage = `Usage: npm run bench -- jobs [options]

Measures discovery, configuration and locks from new Node.js processes, on three warm members of each system.
  --rows A,B      default ${rowNames.join(",")}
  --systems A,B   default ${jobSystems.join(",").toLowerCase()}
  --baseline DIR  adds the server and packaged client of another built checkout
  --etcd DIR      the directory of etcd; default that of scripts/get-etcd 3.7
  --runs N        default 3; the systems take turns, and medians are shown
  --seconds N     the duration of a measurement; default 1
  --warm-up N     the seconds of load on each new cluster; default 5
  --out FILE      also writes the samples as JSON
  --help
`;

const clientTimeoutMs = 120_000;
const warmUpRows = ["register", "setting", "lock-50", "handoff"];

export async function runJobs(args: readonly string[]): Promise<number> {
  const text = { type: "string" } as const;
  const flags = parseFlags(args, {
    ...targetFlags,
    rows: text,
    systems: text,
    seconds: text,
    "warm-up": text,
    out: text,
  });
  if (flags.help) {
    process.stdout.write(jobsUsage);
    return 0;
  }
  const selected = selectionOf("rows", flags.rows, rowNames);
  const names: SystemName[] = selectionOf("systems", flags.systems, jobSystems);
  if (flags.baseline !== undefined) names.push("baseline");
  const runs = numberOf("runs", flags.runs ?? "3", 1);
  const durationMs = 1000 * numberOf("seconds", flags.seconds ?? "1", 0.1);
  const warmUpMs = 1000 * numberOf("warm-up", flags["warm-up"] ?? "5", 0);

  await using systems = new Systems();
  await systems.start(names, flags);
  for (const name of names) await measure(systems, name, warmUpRows, warmUpMs);
  for (let run = 1; run <= runs; run++) {
    process.stderr.write(`run ${run} of ${runs}\n`);
    for (const row of selected) {
      for (const server of inOrderOfRun(names, run)) {
        for (const value of await measure(systems, server, [row], durationMs))
          addFigures(systems.results, { mode: "plain", row, server }, { value });
      }
    }
  }
  const { results } = systems;
  if (flags.out !== undefined) saveResults(flags.out, results);
  const shown = rows.filter(({ name }) => selected.includes(name));
  process.stdout.write(`${results.machine}\n\n${formatResults(results, shown)}\n`);
  return 0;
}

export const isSupported = ({ waits }: Row, system: string): boolean => !(waits && system === "etcd");

/** Runs those of `names` that the system supports side by side in a new process, and returns their figures. */
async function measure(systems: Systems, system: SystemName, names: string[], durationMs: number): Promise<number[]> {
  const rowNames = rows.filter((row) => names.includes(row.name) && isSupported(row, system)).map(({ name }) => name);
  if (rowNames.length === 0) return [];
  return systems.turn(system, async (access) => {
    const program = fileURLToPath(new URL("./client.js", import.meta.url));
    const request = JSON.stringify({ access, rowNames, durationMs } satisfies Request);
    const { stdout } = await mustRun(process.execPath, [program, request], { timeoutMs: durationMs + clientTimeoutMs });
    return JSON.parse(stdout);
  });
}

function formatResults(results: Results, shown: readonly Row[]): string {
  const servers = Object.keys(results.servers);
  const others = servers.includes("Quorate") ? servers.filter((server) => server !== "Quorate") : [];
  const lines = shown.map(({ name: row, title, isRate }) => {
    const of = (server: string): number => median(samplesOf(results, { mode: "plain", row, server }, "value"));
    const speedOver = (other: string): number => (isRate ? of("Quorate") / of(other) : of(other) / of("Quorate"));
    return [title, ...servers.map(of).map(formatShort), ...others.map(speedOver).map(formatRatio)];
  });
  const columns = [...servers, ...others.map((other) => `vs ${other}`)].map((title) => ({ title }));
  return `${formatTable([{ title: "Job", align: "left" }, ...columns], lines)}\n\nAbove 1x, Quorate is faster.`;
}
