// `npm run bench -- jobs`: discovery, configuration and locks, against etcd, Consul and ZooKeeper.
import { inOrderOfRun } from "../lib/run-order.ts";
import { median } from "../lib/statistics.ts";
import { formatRatio, formatShort, formatTable } from "../lib/text-table.ts";
import { numberOf, parseFlags, selectionOf } from "../options.ts";
import { addFigures, type Results, samplesOf } from "../realistic/results.ts";
import { comparisonFlags, comparisonOf, comparisonUsage } from "../systems/options.ts";
import { type SystemName, Systems } from "../systems/systems.ts";
import type { Request } from "./client.ts";
import { isDelayed, measureRoundTripMs, runDelayed } from "./delay.ts";
import { type Row, rows } from "./rows.ts";

export const jobSystems = ["Quorate", "etcd", "Consul", "ZooKeeper"] as const;
const rowNames = rows.map(({ name }) => name);

export const jobsUsage = `Usage: npm run bench -- jobs [options]

Measures discovery, configuration and locks from new Node.js processes, on three warm members of each system.
  --delay MS      adds this to each round trip on every link; needs root, Go and iproute2
  --leader-only   connects every client to the leader; by default, clients use the members in turn
  --warm-clients N  each client process runs its job for N seconds before it is measured; default 0
${comparisonUsage(jobSystems)}
Rows: ${rowNames.join(" ")}
`;

const sliceMs = 700;
const warmUpRoundMs = 5000;
const maxWarmUpMs = 90_000;

/**
 * A run has one slice for each order in which a row's clients take the members. 0 is the leader. The first client is the one
 * that writes, and the second is its reader or rival.
 */
const orders = { leader: [0, 1, 2], followers: [1, 2, 0], "follower-leader": [2, 0, 1] } as const;

export async function runJobs(args: readonly string[]): Promise<number> {
  const flags = parseFlags(args, {
    ...comparisonFlags,
    delay: { type: "string" },
    "leader-only": { type: "boolean" },
    "warm-clients": { type: "string" },
  });
  const options = comparisonOf(flags, jobSystems);
  if (options.help) {
    process.stdout.write(jobsUsage);
    return 0;
  }
  const selected = selectionOf("rows", options.rows, rowNames);
  if (options.delay !== undefined && !isDelayed)
    return runDelayed(numberOf("delay", options.delay, 0), options.systems, args);
  const warmUpMs = 1000 * numberOf("warm-clients", flags["warm-clients"] ?? "0", 0);
  const slices = Object.entries<readonly number[]>(options["leader-only"] ? { leader: [0] } : orders);
  await using systems = new Systems(`a round trip of ${(await measureRoundTripMs()).toFixed(2)} ms`);
  await systems.start(options.systems, options);
  for (const name of options.systems) await warmUp(systems, name, options.warmUpMs, slices[0]![1]);
  for (const row of selected) {
    process.stderr.write(`${row}\n`);
    // The first slice is discarded: a JIT compiler still adapts to each row when it first meets it alone.
    for (const server of options.systems) await measure(systems, server, [row], sliceMs, slices.at(-1)![1]);
    for (let run = 0; run < options.runs; run++)
      await measureRun(systems, row, inOrderOfRun(options.systems, run), slices, warmUpMs);
  }
  const shown = rows.filter(({ name }) => selected.includes(name));
  systems.report(formatResults(systems.results, shown), options.out);
  return 0;
}

/** Records the figure of each slice under the slice's name, and their mean as `value`. */
async function measureRun(
  systems: Systems,
  row: string,
  servers: readonly SystemName[],
  slices: readonly (readonly [name: string, members: readonly number[]])[],
  warmUpMs: number,
): Promise<void> {
  const figures = new Map<SystemName, { [slice: string]: number }>();
  for (const [slice, members] of slices) {
    for (const server of servers) {
      const [figure] = await measure(systems, server, [row], sliceMs, members, warmUpMs);
      if (figure !== undefined) figures.set(server, { ...figures.get(server), [slice]: figure });
    }
  }
  for (const [server, bySlice] of figures) {
    const value = Object.values(bySlice).reduce((sum, figure) => sum + figure) / slices.length;
    addFigures(systems.results, { mode: "plain", row, server }, { ...(slices.length > 1 && bySlice), value });
  }
}

export const isSupported = ({ waits }: Row, system: string): boolean => !(waits && system === "etcd");

/** Puts load on a system for at least `minMs`, and then until a round is no more than a tenth faster than those before. */
export async function warmUp(
  systems: Systems,
  system: SystemName,
  minMs: number,
  members: readonly number[] = [0],
): Promise<void> {
  let best = 0;
  let isSteady = minMs === 0;
  for (let round = 0; round * warmUpRoundMs < (isSteady ? minMs : maxWarmUpMs); round++) {
    const order = members.map((_, index) => members[(index + round) % members.length]!);
    const [, , locksPerSecond] = await measure(
      systems,
      system,
      ["register", "setting", "lock-50", "handoff"],
      warmUpRoundMs,
      order,
    );
    isSteady = locksPerSecond! <= 1.1 * best;
    best = Math.max(best, locksPerSecond!);
  }
}

/** Runs those of `names` that the system supports side by side in a new process, and returns their figures. */
async function measure(
  systems: Systems,
  system: SystemName,
  names: string[],
  durationMs: number,
  members: readonly number[],
  warmUpMs = 0,
): Promise<number[]> {
  const rowNames = rows.filter((row) => names.includes(row.name) && isSupported(row, system)).map(({ name }) => name);
  if (rowNames.length === 0) return [];
  return systems.run<Request, number[]>(system, new URL("./client.ts", import.meta.url), {
    rowNames,
    durationMs,
    members,
    warmUpMs,
  });
}

function formatResults(results: Results, shown: readonly Row[]): string {
  const servers = Object.keys(results.servers);
  const others = servers.includes("Quorate") ? servers.filter((server) => server !== "Quorate") : [];
  const lineOf = ({ name: row, isRate }: Row, title: string, figure: string): string[][] => {
    const of = (server: string): number => median(samplesOf(results, { mode: "plain", row, server }, figure));
    const speedOver = (other: string): number => (isRate ? of("Quorate") / of(other) : of(other) / of("Quorate"));
    if (servers.map(of).every(Number.isNaN)) return [];
    return [[title, ...servers.map(of).map(formatShort), ...others.map(speedOver).map(formatRatio)]];
  };
  const lines = shown.flatMap((row) => [
    ...lineOf(row, row.title, "value"),
    ...Object.keys(orders).flatMap((slice) => lineOf(row, `  ${slice}`, slice)),
  ]);
  const columns = [...servers, ...others.map((other) => `vs ${other}`)].map((title) => ({ title }));
  return formatTable([{ title: "Job", align: "left" }, ...columns], lines);
}
