// `npm run bench -- jobs`: discovery, configuration and locks, against etcd, Consul and ZooKeeper.
import { inOrderOfRun } from "../lib/run-order.ts";
import { median } from "../lib/statistics.ts";
import { formatRatio, formatShort, formatTable } from "../lib/text-table.ts";
import { selectionOf } from "../options.ts";
import { addFigures, type Results, samplesOf } from "../realistic/results.ts";
import { comparisonUsage, parseComparison } from "../systems/options.ts";
import { type SystemName, Systems } from "../systems/systems.ts";
import type { Request } from "./client.ts";
import { type Row, rows } from "./rows.ts";

export const jobSystems = ["Quorate", "etcd", "Consul", "ZooKeeper"] as const;
const rowNames = rows.map(({ name }) => name);

export const jobsUsage = `Usage: npm run bench -- jobs [options]

Measures discovery, configuration and locks from new Node.js processes, on three warm members of each system.
${comparisonUsage(jobSystems)}
Rows: ${rowNames.join(" ")}
`;

const durationMs = 1000;

export async function runJobs(args: readonly string[]): Promise<number> {
  const options = parseComparison(args, jobSystems);
  if (options.help) {
    process.stdout.write(jobsUsage);
    return 0;
  }
  const selected = selectionOf("rows", options.rows, rowNames);
  await using systems = new Systems();
  await systems.start(options.systems, options);
  for (const name of options.systems) await warmUp(systems, name, options.warmUpMs);
  // Run 0 is discarded: a JIT compiler still adapts to each row when it first meets it alone.
  for (let run = 0; run <= options.runs; run++) {
    process.stderr.write(`run ${run} of ${options.runs}\n`);
    for (const row of selected) {
      for (const server of inOrderOfRun(options.systems, run)) {
        const [value] = await measure(systems, server, [row], durationMs);
        if (run > 0 && value !== undefined) addFigures(systems.results, { mode: "plain", row, server }, { value });
      }
    }
  }
  const shown = rows.filter(({ name }) => selected.includes(name));
  systems.report(formatResults(systems.results, shown), options.out);
  return 0;
}

export const isSupported = ({ waits }: Row, system: string): boolean => !(waits && system === "etcd");

export async function warmUp(systems: Systems, system: SystemName, totalMs: number): Promise<void> {
  if (totalMs > 0) await measure(systems, system, ["register", "setting", "lock-50", "handoff"], totalMs);
}

/** Runs those of `names` that the system supports side by side in a new process, and returns their figures. */
async function measure(systems: Systems, system: SystemName, names: string[], durationMs: number): Promise<number[]> {
  const rowNames = rows.filter((row) => names.includes(row.name) && isSupported(row, system)).map(({ name }) => name);
  if (rowNames.length === 0) return [];
  return systems.run<Request, number[]>(system, new URL("./client.ts", import.meta.url), { rowNames, durationMs });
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
  return formatTable([{ title: "Job", align: "left" }, ...columns], lines);
}
