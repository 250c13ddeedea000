// The tables that the `sdk` benchmark prints.
import { median } from "../lib/statistics.ts";
import { formatRatio, formatShort, formatTable } from "../lib/text-table.ts";
import { type Figures, rows } from "./rows.ts";
import { baselinePairs, type Target } from "./targets.ts";

/** One run of one row. */
export interface Sample {
  readonly row: string;
  readonly contender: string;
  readonly figures: Figures;
}

type Figure = keyof Figures;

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

export function formatTargets(samples: readonly Sample[], targets: readonly Target[]): string {
  const lines = targets.flatMap(({ name, row, contenders: [measured, reference], ratios }) =>
    (Object.entries(ratios) as [Figure, number][]).map(([figure, target]) => {
      const [ours, theirs] = [medianOf(samples, row, measured, figure), medianOf(samples, row, reference, figure)];
      const ratio = ours / theirs;
      const isRate = figure === "perSecond";
      const isMet = isRate ? ratio >= target : ratio <= target;
      const figures = [formatShort(ours), formatShort(theirs), formatRatio(ratio)];
      const bound = `${isRate ? "at least" : "at most"} ${target}`;
      return [name, figureTitles[figure], reference, ...figures, bound, isMet ? "yes" : "no"];
    }),
  );
  const labels = ["Name", "Figure", "Compared with"].map((title) => ({ title, align: "left" as const }));
  const values = ["Measured", "Reference", "Ratio", "Target", "Met"].map((title) => ({ title }));
  return formatTable([...labels, ...values], lines);
}
