// Runs every row and shape against each server. Runs are interleaved and repeated, with one server under load at a
// time. Prints medians, ranges, ratios and target ratios.

import { ProgressBar } from "../../server/cli/client/progress-bar.ts";
import { inOrderOfRun } from "./lib/run-order.ts";
import { formatShape, type Shape } from "./lib/shape.ts";
import { type Spread, spreadOf } from "./lib/statistics.ts";
import { type Column, formatCount, formatRatio, formatShort, formatTable } from "./lib/text-table.ts";
import { type Generator, generatorOf, type Measurement, type MeasureOptions, measure } from "./measure.ts";
import type { Row } from "./rows.ts";
import type { BenchTarget } from "./target.ts";

export interface CompareOptions extends MeasureOptions {
  /** One or two servers. Ratios are first / second. */
  readonly contenders: readonly BenchTarget[];
  readonly rows: readonly Row[];
  readonly shapes: readonly Shape[];
  readonly runs: number;
}

/** All runs of one server in one row and shape. */
export interface Entry {
  readonly contender: string;
  readonly runs: readonly Measurement[];
  /** The error that cut the runs short, if any. */
  readonly problem: string | undefined;
}

export interface ComparedRow {
  readonly row: Row;
  readonly shape: Shape;
  /** The target throughput ratio. */
  readonly ratioMin: number;
  readonly generator: Generator;
  readonly entries: readonly Entry[];
}

/** Runs all rows and calls `onRow` as each completes. */
export async function compare(options: CompareOptions, onRow: (row: ComparedRow) => void): Promise<void> {
  const { contenders, rows, shapes, runs } = options;
  const total = rows.length * shapes.length * contenders.length * runs;
  const progress = new ProgressBar("measuring");
  let done = 0;
  for (const row of rows) {
    for (const shape of shapes) {
      const entries = contenders.map((server) => ({
        server,
        contender: server.name,
        runs: [] as Measurement[],
        problem: "",
      }));
      for (let run = 1; run <= runs; run++) {
        for (const entry of inOrderOfRun(entries, run)) {
          const place = `${row.name} ${formatShape(shape)} ${entry.contender} ${run}/${runs}`;
          progress.update(done / total, place);
          done++;
          // Skip a server that has already failed in this row.
          if (entry.problem !== "") continue;
          try {
            entry.runs.push(await measure(entry.server, row, shape, run, options));
          } catch (error) {
            entry.problem = `${place}: ${(error as Error).message}`;
          }
        }
      }
      progress.clear();
      onRow({
        row,
        shape,
        ratioMin: row.ratioMin(shape, options.members),
        generator: generatorOf(row, options.generator),
        entries: entries.map(({ contender, runs, problem }) => ({
          contender,
          runs,
          problem: problem === "" ? undefined : problem,
        })),
      });
    }
  }
}

type Figure = keyof Omit<Measurement, "generator" | "failure">;

const figures: readonly Figure[] = [
  "operationsPerSecond",
  "p50Ms",
  "p99Ms",
  "maxMs",
  "cpuSeconds",
  "cpuMicrosPerOperation",
  "peakMemoryMib",
  "loopDelayMaxMs",
  "generatorShare",
  "failedCalls",
  "othersCores",
];

const spread = ({ runs }: Entry, figure: Figure): Spread => spreadOf(runs.map((run) => run[figure]));

/** Formats the results. In cells with two values, the first server comes first. */
export function formatComparison(compared: readonly ComparedRow[], contenders: readonly BenchTarget[]): string {
  const isPair = contenders.length === 2;
  const onlyPair = (title: string): Column[] => (isPair ? [{ title }] : []);
  const columns: Column[] = [
    { title: "row", align: "left" },
    { title: "shape", align: "left" },
    { title: "by", align: "left" },
    ...contenders.map(({ name }) => ({ title: `${name} ops/s (min..max)` })),
    ...onlyPair("ratio"),
    ...onlyPair("aim"),
    { title: "p50 ms" },
    { title: "p99 ms" },
    ...onlyPair("ratio"),
    { title: "cpu s" },
    { title: "cpu us/op" },
    { title: "peak MiB" },
    ...onlyPair("ratio"),
    { title: "loop ms" },
    { title: "others" },
    { title: "notes", align: "left" },
  ];
  const table = formatTable(
    columns,
    compared.map((row) => formatRow(row, isPair)),
  );
  const problems = compared.flatMap(({ entries }) => entries.flatMap(({ problem }) => problem ?? []));
  return [table, ...problems.map((problem) => `FAILED: ${problem}`)].join("\n");
}

function formatRow({ row, shape, ratioMin, generator, entries }: ComparedRow, isPair: boolean): string[] {
  const medianOf = (entry: Entry, figure: Figure): number => spread(entry, figure).median;
  const ratio = (figure: Figure): string[] =>
    isPair ? [formatRatio(medianOf(entries[0]!, figure) / medianOf(entries[1]!, figure))] : [];
  const all = (figure: Figure): string => entries.map((entry) => formatShort(medianOf(entry, figure))).join(" / ");
  return [
    row.name,
    formatShape(shape),
    generator,
    ...entries.map((entry) => formatSpread(spread(entry, "operationsPerSecond"))),
    ...ratio("operationsPerSecond"),
    ...(isPair ? [ratioMin.toFixed(Number.isInteger(ratioMin * 10) ? 1 : 2)] : []),
    all("p50Ms"),
    all("p99Ms"),
    ...ratio("p99Ms"),
    all("cpuSeconds"),
    all("cpuMicrosPerOperation"),
    all("peakMemoryMib"),
    ...ratio("peakMemoryMib"),
    formatShort(medianOf(entries[0]!, "loopDelayMaxMs")),
    all("othersCores"),
    notesOf(ratioMin, entries, isPair).join("; "),
  ];
}

const formatSpread = ({ median, min, max }: Spread): string =>
  `${formatCount(median)} (${formatCount(min)}..${formatCount(max)})`;

const loopDelayMsMax = 20;
const memoryRatioMax = 2;
/** Above this CPU utilization, the load generator may be the bottleneck. */
const generatorShareMax = 0.9;

/** Returns a row's missed targets and caveats. */
function notesOf(ratioMin: number, entries: readonly Entry[], isPair: boolean): string[] {
  const notes: string[] = [];
  const median = (i: number, figure: Figure): number => spread(entries[i]!, figure).median;
  const ratio = (figure: Figure): number => median(0, figure) / median(1, figure);
  if (isPair) {
    if (ratio("operationsPerSecond") < ratioMin) notes.push("below target");
    if (ratio("p99Ms") > 1) notes.push("p99 above");
    if (ratio("peakMemoryMib") > memoryRatioMax) notes.push("memory above 2x");
  }
  if (median(0, "loopDelayMaxMs") > loopDelayMsMax) notes.push(`loop above ${loopDelayMsMax} ms`);
  for (const [i, { contender, problem }] of entries.entries()) {
    if (median(i, "generatorShare") > generatorShareMax) notes.push(`generator-bound (${contender})`);
    const failing = entries[i]!.runs.find(({ failedCalls }) => failedCalls > 0);
    if (failing !== undefined)
      notes.push(`${contender}: ${failing.failedCalls} calls of a run failed: ${failing.failure}`);
    if (problem !== undefined) notes.push(`${contender} FAILED`);
  }
  return notes;
}

/** Returns the results for `--json`. */
export function comparisonToJson(compared: readonly ComparedRow[]): unknown {
  return compared.map(({ row, shape, ratioMin, generator, entries }) => ({
    row: row.name,
    shape: formatShape(shape),
    generator,
    ratioMin,
    servers: entries.map((entry) => ({
      name: entry.contender,
      problem: entry.problem,
      figures: Object.fromEntries(figures.map((figure) => [figure, spread(entry, figure)])),
      runs: entry.runs,
    })),
    ratios:
      entries.length < 2
        ? undefined
        : Object.fromEntries(
            (["operationsPerSecond", "p50Ms", "p99Ms", "cpuMicrosPerOperation", "peakMemoryMib"] as const).map(
              (figure) => [figure, spread(entries[0]!, figure).median / spread(entries[1]!, figure).median],
            ),
          ),
  }));
}

/** The legend printed below the table. */
export const comparisonNotes = `
ops/s: median of the runs (min..max). ratio: ratio of the medians. aim: target ratio.
by: the load generator, h2load or the built-in one ("own"). Both are closed-loop, so a stall counts once per stream
(coordinated omission). Watch rows count events, with latency measured from the put to the event.
cpu: user plus system time of the server processes; the generator shares their cores.
peak: highest RSS of a member, including memory-mapped store pages. Each run uses new processes and data.
loop: maximum event loop delay, median of the runs. others: cores used by unrelated processes.`.trim();
