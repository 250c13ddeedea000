// Medians and ratios, and the table for the terminal.
import { median, spreadOf } from "../lib/statistics.ts";
import { formatCount, formatShort, formatTable } from "../lib/text-table.ts";
import { type Cell, type Mode, modes, type Results, samplesOf } from "./results.ts";
import { type Row, rows } from "./rows.ts";

const medianOf = (results: Results, cell: Cell, figure = "value"): number => median(samplesOf(results, cell, figure));

/** Another server's median divided by Quorate's, so above 1 Quorate is better. NaN if either is missing. */
const ratioOf = (results: Results, mode: Mode, row: string, server: string, figure = "value"): number =>
  medianOf(results, { mode, row, server }, figure) / medianOf(results, { mode, row, server: "quorate" }, figure);

export function formatValue({ unit }: Row, value: number): string {
  if (Number.isNaN(value)) return "-";
  return unit === "ms/op" ? `${formatCount(1000 / value)}/s` : `${formatShort(value)} ${unit}`;
}

/** Rows that repeat a small request have a p99, and their CPU time is per operation. */
function formatCpu(results: Results, cell: Cell): string {
  const cpuMs = medianOf(results, cell, "cpuMs");
  if (Number.isNaN(cpuMs)) return "-";
  return samplesOf(results, cell, "p99Ms").length > 0
    ? `${formatShort(cpuMs * 1000)} µs/op`
    : `${formatShort(cpuMs)} ms`;
}

export function formatResults(results: Results): string {
  const lines = modes.flatMap((mode) =>
    rows.flatMap((row) =>
      Object.keys(results.servers).flatMap((server) => {
        const cell = { mode, row: row.name, server };
        const { median: value, min, max } = spreadOf(samplesOf(results, cell, "value"));
        const others = ["p99Ms", "rssMib", "anonymousMib", "othersP99Ms"].map((name) => medianOf(results, cell, name));
        if ([value, ...others].every(Number.isNaN)) return [];
        const ratio = (figure: string): string =>
          server === "quorate" ? "" : formatShort(ratioOf(results, mode, row.name, server, figure));
        const cpu = [formatCpu(results, cell), ratio("cpuMs")];
        const values = [value, min, max].map((one) => formatValue(row, one));
        return [[mode, row.name, server, ...values, ratio("value"), ...cpu, ...others.map(formatShort)]];
      }),
    ),
  );
  const columns = [
    ...["mode", "row", "server"].map((title) => ({ title, align: "left" as const })),
    ...["median", "best", "worst", "ratio", "CPU", "CPU ratio", "p99 ms", "RSS MiB", "anon MiB", "others' p99 ms"].map(
      (title) => ({
        title,
      }),
    ),
  ];
  return `${results.machine}\n${formatTable(columns, lines)}\nA ratio above 1 means that Quorate is better.`;
}
