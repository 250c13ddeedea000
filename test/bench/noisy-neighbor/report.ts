// Formats the results as a table or JSON.
import { type Spread, spreadOf } from "../lib/statistics.ts";
import { type Column, formatRatio, formatShort, formatTable } from "../lib/text-table.ts";
import type { NeighbourRow } from "./large-requests.ts";
import type { NeighbourMeasurement } from "./measure-row.ts";

/** All runs of one server in one row. */
export interface NeighbourEntry {
  readonly contender: string;
  readonly runs: readonly NeighbourMeasurement[];
  /** The error that cut the runs short, if any. */
  readonly problem: string | undefined;
  /** The server does not implement the request. */
  readonly isNotOffered: boolean;
}

export interface MeasuredRow {
  readonly row: NeighbourRow;
  readonly entries: readonly NeighbourEntry[];
}

type Figure = keyof Omit<NeighbourMeasurement, "failure">;

const figures: readonly Figure[] = [
  "calls",
  "p50Ms",
  "p99Ms",
  "maxMs",
  "requestMs",
  "failedCalls",
  "elections",
  "leasesLost",
  "loopDelayMaxMs",
  "cpuSeconds",
  "lateMaxMs",
];

const spread = ({ runs }: NeighbourEntry, figure: Figure): Spread => spreadOf(runs.map((run) => run[figure]));
const medianOf = (entry: NeighbourEntry, figure: Figure): number => spread(entry, figure).median;
/** Failure counts are reported from the worst run, not the median. */
const worstOf = (entry: NeighbourEntry, figure: Figure): number => spread(entry, figure).max;

/** Targets for the background p99, absolute and relative to the other server, and for the longest event loop turn. */
const p99MsMax = 25;
const p99RatioMax = 0.25;
const loopDelayMsMax = 20;
/** Above this, the generator's own delay distorts the latencies. */
const maxLateMs = 10;

/** In cells with two values, the first server comes first. */
export function formatNeighbours(measured: readonly MeasuredRow[], contenders: readonly string[]): string {
  const isPair = contenders.length === 2;
  const onlyPair = (title: string): Column[] => (isPair ? [{ title }] : []);
  const columns: Column[] = [
    { title: "the large request", align: "left" },
    ...contenders.map((name) => ({ title: `${name} p99 ms` })),
    ...onlyPair("ratio"),
    { title: "p50 ms" },
    { title: "max ms" },
    { title: "request ms" },
    ...onlyPair("ratio"),
    { title: "cpu s" },
    { title: "failed" },
    { title: "elections" },
    { title: "leases lost" },
    { title: "loop ms" },
    { title: "notes", align: "left" },
  ];
  const table = formatTable(
    columns,
    measured.map((row) => formatRow(row, isPair)),
  );
  const problems = measured.flatMap(({ entries }) => entries.flatMap(({ problem }) => problem ?? []));
  return [table, ...problems.map((problem) => `FAILED: ${problem}`)].join("\n");
}

/** Formats one value for each server, in order. */
const formatAll = (entries: readonly NeighbourEntry[], figure: Figure, of = medianOf): string =>
  entries.map((entry) => formatShort(of(entry, figure))).join(" / ");

/** A one-line summary, printed when a row completes. */
export function summaryOf({ row, entries }: MeasuredRow): string {
  const all = (figure: Figure): string => formatAll(entries, figure);
  return `${row.description}: p99 ${all("p99Ms")} ms, request ${all("requestMs")} ms`;
}

function formatRow({ row, entries }: MeasuredRow, isPair: boolean): string[] {
  const ratio = (figure: Figure): string[] =>
    isPair ? [formatRatio(medianOf(entries[0]!, figure) / medianOf(entries[1]!, figure))] : [];
  const all = (figure: Figure, of = medianOf): string => formatAll(entries, figure, of);
  const counts = (figure: Figure): string =>
    entries.map((entry) => (entry.runs.length === 0 ? "-" : String(worstOf(entry, figure)))).join(" / ");
  return [
    row.description,
    ...entries.map((entry) => (entry.isNotOffered ? "unsupported" : formatShort(medianOf(entry, "p99Ms")))),
    ...ratio("p99Ms"),
    all("p50Ms"),
    all("maxMs", worstOf),
    all("requestMs"),
    ...ratio("requestMs"),
    all("cpuSeconds"),
    counts("failedCalls"),
    counts("elections"),
    counts("leasesLost"),
    formatShort(worstOf(entries[0]!, "loopDelayMaxMs")),
    notesOf(entries, isPair && row.request !== undefined).join("; "),
  ];
}

function notesOf(entries: readonly NeighbourEntry[], isCompared: boolean): string[] {
  const notes: string[] = [];
  const [first, second] = entries;
  const ratio = (figure: Figure): number =>
    isCompared ? medianOf(first!, figure) / medianOf(second!, figure) : Number.NaN;
  if (medianOf(first!, "p99Ms") > p99MsMax) notes.push(`p99 above ${p99MsMax} ms`);
  if (ratio("p99Ms") > p99RatioMax) notes.push("p99 ratio above 0.25");
  if (ratio("requestMs") > 1) notes.push("request slower");
  if (worstOf(first!, "loopDelayMaxMs") > loopDelayMsMax) notes.push(`loop above ${loopDelayMsMax} ms`);
  for (const entry of entries) {
    const { contender, runs, problem } = entry;
    const failure = runs.find((run) => run.failure !== undefined)?.failure;
    if (failure !== undefined) notes.push(`${contender}: ${failure}`);
    if (worstOf(entry, "lateMaxMs") > maxLateMs)
      notes.push(`load late by up to ${formatShort(worstOf(entry, "lateMaxMs"))} ms (${contender})`);
    if (problem !== undefined) notes.push(`${contender} FAILED`);
  }
  return notes;
}

/** Returns the results for `--json`. */
export function neighboursToJson(measured: readonly MeasuredRow[]): unknown {
  return measured.map(({ row, entries }) => ({
    row: row.name,
    description: row.description,
    servers: entries.map((entry) => ({
      name: entry.contender,
      problem: entry.problem,
      isNotOffered: entry.isNotOffered,
      figures: Object.fromEntries(figures.map((figure) => [figure, spread(entry, figure)])),
      runs: entry.runs,
    })),
  }));
}

/** The legend printed below the table. */
export const neighboursNotes = `
Latency of an open-loop background load (100 puts and 200 linearizable reads per second on ten connections), from the
large request until one second after its response; medians of the runs. max, failed, elections, leases lost and loop are
from the worst run. request: latency of the large request. cpu: server CPU time, which stays comparable on a busy machine.
failed: failed background calls and large requests. loop: maximum event loop delay of the first server.
Each row uses new processes and data, with one server running at a time.`.trim();
