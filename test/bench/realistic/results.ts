// The measurements of a benchmark run.
import { readFileSync, writeFileSync } from "node:fs";

/** `secure` has TLS for clients and peers, and auth. */
export const modes = ["plain", "secure"] as const;
export type Mode = (typeof modes)[number];

/** One measurement of one row. `value` is in the row's unit; the other names include theirs. */
export type Figures = { readonly [figure: string]: number };

export interface Results {
  readonly machine: string;
  /** The version of each server, by name. */
  readonly servers: { [name: string]: string };
  /** One sample per run, by `mode/row/server/figure`. */
  readonly samples: { [series: string]: readonly number[] };
}

export interface Cell {
  readonly mode: Mode;
  readonly row: string;
  readonly server: string;
}

/** Receives each measurement of a benchmark. */
export type Recorder = (cell: Cell, figures: Figures) => void;

const seriesOf = ({ mode, row, server }: Cell, figure: string): string => `${mode}/${row}/${server}/${figure}`;

export const samplesOf = (results: Results, cell: Cell, figure: string): readonly number[] =>
  results.samples[seriesOf(cell, figure)] ?? [];

export function addFigures(results: Results, cell: Cell, figures: Figures): void {
  for (const [figure, value] of Object.entries(figures))
    results.samples[seriesOf(cell, figure)] = [...samplesOf(results, cell, figure), Number(value.toPrecision(4))];
}

export const readResults = (path: string): Results => JSON.parse(readFileSync(path, "utf8")) as Results;

/** Writes one series per line, sorted, for readable diffs. */
export function saveResults(path: string, { machine, servers, samples }: Results): void {
  const sorted = Object.fromEntries(Object.entries(samples).sort(([a], [b]) => (a < b ? -1 : 1)));
  const text = JSON.stringify({ machine, servers, samples: sorted }, undefined, 2);
  writeFileSync(path, `${text.replace(/\[[^\]"]*\]/g, (list) => list.replace(/\s/g, ""))}\n`);
}
