// The tables that the `sdk` benchmark prints.
import { median } from "../lib/statistics.ts";
import { formatRatio, formatShort, formatTable } from "../lib/text-table.ts";
import { type Figures, rows } from "./rows.ts";

/** One run of one row. */
export interface Sample {
  readonly row: string;
  readonly contender: string;
  readonly figures: Figures;
}

type Figure = keyof Figures;

/** The contenders that differ only in their checkout. */
const baselinePairs = [
  ["Quorate", "baseline"],
  ["SDK on etcd", "baseline on etcd"],
] as const;

const figureTitles: { readonly [F in Figure]-?: string } = {
  perSecond: "Operations per second",
  clientCpuMicroseconds: "Client CPU per operation (µs)",
  p99WaitMs: "p99 wait (ms)",
};

function medianOf(samples: readonly Sample[], row: string, contender: string, figure: Figure): number {
  const runs = samples.filter((sample) => sample.row === row && sample.contender === contender);
  return median(runs.map(({ figures }) => figures[figure] ?? Number.NaN));
}

/** Returns a table for each figure that was measured, with a column for each contender and each ratio to a baseline. */
export function formatFigures(samples: readonly Sample[], titles: readonly string[]): string[] {
  const pairs = baselinePairs.filter(([, reference]) => titles.includes(reference));
  const columns = [...titles, ...pairs.map(([measured]) => `${measured} / baseline`)].map((title) => ({ title }));
  return (Object.entries(figureTitles) as [Figure, string][]).flatMap(([figure, heading]) => {
    const lines = rows.flatMap(({ name, title }) => {
      const of = (contender: string): number => medianOf(samples, name, contender, figure);
      if (titles.map(of).every(Number.isNaN)) return [];
      const ratios = pairs.map(([measured, reference]) => of(measured) / of(reference));
      return [[title, ...titles.map(of).map(formatShort), ...ratios.map(formatRatio)]];
    });
    return lines.length === 0 ? [] : [formatTable([{ title: heading, align: "left" }, ...columns], lines)];
  });
}
