// Generates the tables and the chart of docs/benchmarks.md from results.recorded.json.
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { repositoryRoot } from "../../support/paths.ts";
import { formatShort } from "../lib/text-table.ts";
import { renderChart } from "./chart.ts";
import { formatCpu, formatValue, medianOf, ratioOf } from "./report.ts";
import {
  type Cell,
  type Mode,
  modes,
  modeTitles,
  type Results,
  readResults,
  samplesOf,
  saveResults,
} from "./results.ts";
import { maxOthersP99Ms, type Row, rows } from "./rows.ts";

export const publishedPaths = {
  results: join(repositoryRoot, "test/bench/realistic/results.recorded.json"),
  page: join(repositoryRoot, "docs/benchmarks.md"),
  chart: join(repositoryRoot, "docs/benchmarks.svg"),
};

export function publish(newResultsPath: string): void {
  saveResults(publishedPaths.results, readResults(newResultsPath));
  const results = readResults(publishedPaths.results);
  writeFileSync(publishedPaths.page, updatePage(readFileSync(publishedPaths.page, "utf8"), results));
  writeFileSync(publishedPaths.chart, renderChart(results));
}

/** Replaces the text between each `<!-- generated: NAME -->` and the next `<!-- end -->`. */
export function updatePage(page: string, results: Results): string {
  const parts: { readonly [name: string]: string } = {
    setup: setupText(results),
    plain: resultTable(results, "plain"),
    secure: resultTable(results, "secure"),
    "plain-costs": costTable(results, "plain"),
    "secure-costs": costTable(results, "secure"),
    failover: failoverTable(results),
  };
  return page.replace(/(<!-- generated: (\S+) -->\n).*?(<!-- end -->)/gs, (_, start, name, end) => {
    if (parts[name] === undefined) throw new Error(`failed to generate the part ${name}: no such part`);
    return `${start}${parts[name]}\n${end}`;
  });
}

const compared = ["quorate", "etcd"];
const nameOf = (server: string): string => (server === "quorate" ? "Quorate" : server);
const formatRatio = (ratio: number): string => (Number.isNaN(ratio) ? "-" : ratio.toFixed(2));

function table(header: readonly string[], lines: readonly (readonly string[])[]): string {
  const line = (cells: readonly string[]): string => `| ${cells.join(" | ")} |`;
  return [line(header), `|${"---|".repeat(header.length)}`, ...lines.map(line)].join("\n");
}

function setupText({ machine, servers }: Results): string {
  const [quorate, etcd] = compared.map((name) => servers[name]?.replace(/ Version:/, ""));
  return `${quorate} against ${etcd}. ${machine}.`;
}

/** The conditions of a row's target: a label, the measured ratio and its minimum. */
function conditionsOf(results: Results, mode: Mode, { name, target }: Row) {
  if (target === undefined) return [];
  const { minRatio, minCpuRatio, minP99Ratio } = target;
  const candidates = [
    ["value", "", minRatio],
    ["cpuMs", "CPU ", minCpuRatio],
    ["p99Ms", "p99 ", minP99Ratio],
  ] as const;
  return candidates.flatMap(([figure, label, min]) =>
    min === undefined ? [] : [{ label, min, ratio: ratioOf(results, mode, name, "etcd", figure) }],
  );
}

/** A target is met only if all its conditions were measured and hold. */
export function verdictOf(results: Results, mode: Mode, row: Row): "" | "met" | "missed" | "not measured" {
  const conditions = conditionsOf(results, mode, row);
  if (conditions.length === 0) return "";
  if (conditions.some(({ ratio, min }) => ratio < min)) return "missed";
  return conditions.some(({ ratio }) => Number.isNaN(ratio)) ? "not measured" : "met";
}

function resultTable(results: Results, mode: Mode): string {
  const lines = rows.map((row) => {
    const cells = compared.map((server) => ({ mode, row: row.name, server }));
    const values = cells.map((cell) => {
      const p99Ms = medianOf(results, cell, "p99Ms");
      const p99 = row.unit === "ms" && !Number.isNaN(p99Ms) ? `, p99 ${formatShort(p99Ms)}` : "";
      return formatValue(row, medianOf(results, cell)) + p99;
    });
    const conditions = conditionsOf(results, mode, row);
    const further = conditions.filter(({ label }) => label !== "");
    const verdict = verdictOf(results, mode, row);
    return [
      row.title,
      ...values,
      [ratioOf(results, mode, row.name, "etcd")]
        .map(formatRatio)
        .concat(further.map(({ label, ratio }) => label + formatRatio(ratio)))
        .join("; "),
      conditions.map(({ label, min }) => label + Number(min.toFixed(2))).join("; "),
      verdict === "missed" ? "**missed**" : verdict,
      [...new Set(cells.map((cell) => samplesOf(results, cell, "value").length))].join(", "),
    ];
  });
  return table(["Row", "Quorate", "etcd", "Ratio", "Target", "Result", "Samples"], lines);
}

function costTable(results: Results, mode: Mode): string {
  const memory = (cell: Cell): string => {
    const anonymousMib = medianOf(results, cell, "anonymousMib");
    const rss = formatShort(medianOf(results, cell, "rssMib"));
    return Number.isNaN(anonymousMib) ? rss : `${rss} (${formatShort(anonymousMib)})`;
  };
  const others = (cell: Cell): string => {
    const p99Ms = medianOf(results, cell, "othersP99Ms");
    return cell.server === "quorate" && p99Ms > maxOthersP99Ms ? `**${formatShort(p99Ms)}**` : formatShort(p99Ms);
  };
  const lines = rows.flatMap((row) => {
    const cells = compared.map((server) => ({ mode, row: row.name, server }));
    const cpu = cells.map((cell) => formatCpu(results, cell));
    return cpu.every((text) => text === "-") ? [] : [[row.title, ...cpu, ...cells.map(memory), ...cells.map(others)]];
  });
  const titles = ["CPU", "MiB", "others' p99"].flatMap((title) => compared.map((name) => `${nameOf(name)}, ${title}`));
  return table(["Row", ...titles], lines);
}

function failoverTable(results: Results): string {
  const killRows = rows.filter(({ name }) => name.startsWith("failover"));
  const lines = modes.flatMap((mode) =>
    killRows.flatMap((row) =>
      compared.flatMap((server) => {
        const sorted = samplesOf(results, { mode, row: row.name, server }, "value").toSorted((a, b) => a - b);
        if (sorted.length === 0) return [];
        const quantiles = [0, 0.5, 0.9, 0.99, 1].map(
          (share) => sorted[Math.max(0, Math.ceil(share * sorted.length) - 1)]!,
        );
        return [
          [`${row.title}, ${modeTitles[mode]}`, nameOf(server), String(sorted.length), ...quantiles.map(formatShort)],
        ];
      }),
    ),
  );
  return table(["Milliseconds", "Server", "Kills", "Minimum", "p50", "p90", "p99", "Maximum"], lines);
}
