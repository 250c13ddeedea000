// Formats the results of the matrix as Markdown.
import { markdownTable } from "../../../support/markdown-table.ts";
import { seconds, type Verdict, type Violation } from "./checker.ts";
import type { TopologyFault } from "./faults.ts";
import type { Row, RowResult } from "./matrix.ts";
import type { Topology } from "./topologies.ts";

const tableStart = "<!-- matrix:start -->";
const tableEnd = "<!-- matrix:end -->";

export const rowName = ({ topology, security }: Row): string => `${topology.name}-${security}`;

const withViolations = (text: string, { violations }: Verdict, fault: string | undefined): string =>
  [text, ...violations.filter((violation) => violation.fault === fault).map(({ kind }) => `**${kind}**`)].join(", ");

const unexpectedViolations = ({ knownViolations = [] }: Topology, { violations }: Verdict): Violation[] =>
  violations.filter(({ kind }) => !knownViolations.includes(kind));

function outcomeOf(topology: Topology, verdict: Verdict): string {
  if (verdict.violations.length === 0) return "passed";
  return unexpectedViolations(topology, verdict).length === 0 ? "**safety and honesty only**" : "**failed**";
}

function cellsOf({ topology, security, faults, verdict }: RowResult, columns: readonly TopologyFault[]): string[] {
  const labels = [topology.title, security === "secure" ? "yes" : "no"];
  if (verdict instanceof Error) return [...labels, ...columns.map(() => "?"), "?", "**incomplete**"];
  const recoveries = columns.map(({ name }) => {
    if (!faults.includes(name)) return "n/a";
    const recoveryMs = verdict.recoveryMs.get(name) ?? Number.POSITIVE_INFINITY;
    return withViolations(Number.isFinite(recoveryMs) ? seconds(recoveryMs) : "never", verdict, name);
  });
  const outcome = withViolations(outcomeOf(topology, verdict), verdict, undefined);
  return [...labels, ...recoveries, seconds(verdict.unreportedAgeMs), outcome];
}

export function formatTable(results: readonly RowResult[], columns: readonly TopologyFault[]): string {
  const header = ["Topology", "TLS and auth", ...columns.map(({ title }) => title), "Unreported age", "Checks"];
  return markdownTable(
    header,
    results.map((result) => cellsOf(result, columns)),
  );
}

/** Returns one line for each unexpected violation and each incomplete row. */
export function listProblems(results: readonly RowResult[]): string[] {
  return results.flatMap((result) => {
    if (result.verdict instanceof Error) return [`${rowName(result)}: ${result.verdict.message}`];
    return unexpectedViolations(result.topology, result.verdict).map(({ kind, fault = "no fault", detail, count }) => {
      return `${rowName(result)}, ${fault}: ${kind}: ${detail}${count > 1 ? `, and ${count - 1} more` : ""}`;
    });
  });
}

/** Replaces the text between the page's markers. */
export function replaceTable(page: string, table: string): string {
  const [start, end] = [page.indexOf(tableStart), page.indexOf(tableEnd)];
  if (start < 0 || end < start)
    throw new Error(`failed to write the table: the page lacks ${tableStart} or ${tableEnd}`);
  return `${page.slice(0, start)}${tableStart}\n\n${table}\n\n${page.slice(end)}`;
}
