// Generates the benchmark figures in the README and the docs from the recorded samples.
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { markdownTable } from "../../support/markdown-table.ts";
import { repositoryRoot } from "../../support/paths.ts";
import { rows as contentionRows, linesOf } from "../contention/rows.ts";
import { rows as featureRows } from "../features/groups.ts";
import { featureTable } from "../features/report.ts";
import { isSupported, jobSystems } from "../jobs/jobs.ts";
import { rows as jobRows } from "../jobs/rows.ts";
import { median } from "../lib/statistics.ts";
import { formatCount, formatShort } from "../lib/text-table.ts";
import { memoryPhases } from "../memory/memory.ts";
import { formatValue } from "../realistic/report.ts";
import { type Mode, type Results, samplesOf } from "../realistic/results.ts";
import { type Row, rows } from "../realistic/rows.ts";
import { rows as sdkRows } from "../sdk/rows.ts";
import { partNames, recorded, secureRows } from "./recordings.ts";

const contentionServers = ["Quorate", "Redis", "PostgreSQL"];
export const pagePaths = ["README.md", "docs/overview.md", "docs/benchmarks.md", "docs/operations/sizing.md"].map(
  (path) => join(repositoryRoot, path),
);

/** A smaller difference is within the noise of three runs. */
const minRatio = 1.25;
const servers = ["quorate", "etcd"] as const;

export function writePages(): void {
  for (const path of pagePaths) writeFileSync(path, updatePage(readFileSync(path, "utf8")));
}

/** Replaces the text between each `<!-- generated: NAME -->` and the next `<!-- end -->`. */
export function updatePage(page: string): string {
  return page.replace(/(<!-- generated: (\S+) -->\n).*?(<!-- end -->)/gs, (_, start, name, end) => {
    const generate = sections[name];
    if (generate === undefined) throw new Error(`failed to generate the section ${name}: no such section`);
    return `${start}${generate()}\n${end}`;
  });
}

const overviewRows = ["put", "get", "put-lone-3-warm", "list-paged", "delete-prefix", "failover"];

const sections: { readonly [name: string]: () => string } = {
  recordings: recordingsTable,
  jobs: () => jobsTable(recorded("jobs")),
  loopback: () => jobsTable(recorded("loopback")),
  "readme-crash": () => readmeCrashSentence(recorded("crash")),
  features: () => featuresTable(recorded("features")),
  overview: () => comparisonTable(recorded("realistic"), rowsNamed(...overviewRows)),
  sdk: () => sdkTable(recorded("sdk")),
  contention: () => contentionTable(recorded("contention")),
  fleet: () => fleetTable(recorded("fleet")),
  crash: () => crashSentence(recorded("crash")),
  faster: () => verdictTable(recorded("realistic"), "faster"),
  similar: () => verdictTable(recorded("realistic"), "similar"),
  slower: () => verdictTable(recorded("realistic"), "slower"),
  secure: () => comparisonTable(recorded("secure"), rowsNamed(...secureRows), "secure"),
  failover: () => failoverTable(recorded("realistic")),
  memory: memoryTable,
  throughput: () => throughputTable(recorded("secure")),
};

const rowsNamed = (...names: string[]): Row[] => rows.filter(({ name }) => names.includes(name));
const isFailover = ({ name }: Row): boolean => /^(failover|silent)/.test(name);

/** @throws Error if the figure was not measured, so that no page shows a gap. */
function valuesOf(results: Results, row: string, server: string, figure = "value", mode: Mode = "plain") {
  const samples = samplesOf(results, { mode, row, server }, figure);
  if (samples.length === 0)
    throw new Error(
      `failed to generate the pages: ${mode}/${row}/${server}/${figure} has no samples; record them again`,
    );
  return samples;
}

const medianOf = (...args: Parameters<typeof valuesOf>): number => median(valuesOf(...args));

/** A server wins only if the medians differ clearly, and its worst run beats the other's best. */
export function verdictOf(results: Results, row: string): "faster" | "similar" | "slower" {
  const [quorate, etcd] = [valuesOf(results, row, "quorate"), valuesOf(results, row, "etcd")];
  const beats = (a: readonly number[], b: readonly number[]): boolean =>
    median(a) * minRatio <= median(b) && Math.max(...a) < Math.min(...b);
  if (beats(quorate, etcd)) return "faster";
  return beats(etcd, quorate) ? "slower" : "similar";
}

function verdictTable(results: Results, verdict: ReturnType<typeof verdictOf>): string {
  const selected = rows.filter((row) => !isFailover(row) && verdictOf(results, row.name) === verdict);
  return comparisonTable(results, selected);
}

function comparisonTable(results: Results, selected: readonly Row[], mode: Mode = "plain"): string {
  const lines = selected.map((row) => {
    const quorate = medianOf(results, row.name, "quorate", "value", mode);
    const etcd = medianOf(results, row.name, "etcd", "value", mode);
    return [row.title, formatValue(row, quorate), formatValue(row, etcd), (etcd / quorate).toFixed(2)];
  });
  return markdownTable(["Operation", "Quorate", "etcd", "Ratio"], lines);
}

function failoverTable(results: Results): string {
  const summaryOf = (values: readonly number[]): string =>
    `${formatCount(median(values))} (${formatCount(Math.max(...values))})`;
  const lines = rows
    .filter(isFailover)
    .map(({ name, title }) => [title, ...servers.map((server) => summaryOf(valuesOf(results, name, server)))]);
  return markdownTable(["Milliseconds: median (maximum)", "Quorate", "etcd"], lines);
}

function sdkTable(results: Results): string {
  const contenders = ["Quorate", "SDK on etcd", "etcd3 on etcd", "Redis"];
  // The other libraries lack some recipes.
  const rateOf = (row: string, server: string): string =>
    formatCount(median(samplesOf(results, { mode: "plain", row: `sdk-${row}`, server }, "perSecond")));
  // The page shows contention with 8 clients throughout.
  const lines = sdkRows
    .filter(({ name }) => name !== "handoff-2")
    .map(({ name, title }) => [title, ...contenders.map((server) => rateOf(name, server))]);
  return markdownTable(["Operations per second", ...contenders], lines);
}

function contentionTable(results: Results): string {
  const lines = linesOf(results, contentionRows, contentionServers).map(({ cells }) => cells);
  return markdownTable(
    ["Workload", "Quorate, three members", "One Redis with fsync", "PostgreSQL advisory locks"],
    lines,
  );
}

function recordingsTable(): string {
  const lines = partNames.map((part) => {
    const { machine, servers, samples } = recorded(part);
    const runs = Math.min(...Object.values(samples).map(({ length }) => length));
    const versions = Object.values(servers).join(", ").replaceAll(" Version:", "");
    return [`[${part}](../test/bench/record/${part}.recorded.json)`, runs, versions, machine];
  });
  return markdownTable(["Part", "Runs", "Versions", "Machine"], lines);
}

/** The best figure of each row is bold. */
function jobsTable(results: Results): string {
  const lines = jobRows.map((row) => {
    const figures = jobSystems.map((name) => (isSupported(row, name) ? medianOf(results, row.name, name) : undefined));
    const best = (row.isRate ? Math.max : Math.min)(...figures.filter((figure) => figure !== undefined));
    const cellOf = (figure: number | undefined): string => {
      if (figure === undefined) return "`etcd3` cannot wait";
      const text = figure < 10 ? figure.toFixed(1) : formatCount(figure);
      return figure === best ? `**${text}**` : text;
    };
    return [row.title, ...figures.map(cellOf)];
  });
  const titleOf = (name: string): string =>
    name === "Quorate" ? name : /\S+ \d+\.\d+/.exec(results.servers[name]!)![0];
  return markdownTable(["Job", ...jobSystems.map(titleOf)], lines);
}

function featuresTable(results: Results): string {
  for (const { name } of featureRows) valuesOf(results, name, "Quorate", "large");
  const { header, lines } = featureTable(results, featureRows);
  return markdownTable(header, lines);
}

function readmeCrashSentence(results: Results): string {
  const seconds = (medianOf(results, "crash", "quorate", "lockMs") / 1000).toFixed(2);
  return `A killed process keeps its locks for 10 to 17 s. [Crash detection](docs/guide/sessions.md#crash-detection) is opt-in, and shortens that to ${seconds} s.`;
}

function fleetTable(results: Results): string {
  const lineOf = (title: string, row: string): string[] => [
    title,
    ...servers.map((server) => formatShort(medianOf(results, row, server, "cpuMs") / 1000)),
  ];
  return markdownTable(
    ["CPU seconds of the member", "Quorate", "etcd"],
    [
      lineOf("all connect and register", "fleet-register"),
      lineOf("15 s of keepalives", "fleet-keep-alive"),
      lineOf("every instance updates its record", "fleet-update"),
    ],
  );
}

function crashSentence(results: Results): string {
  const timeOf = (figure: string): string => `${formatCount(medianOf(results, "crash", "quorate", figure))} ms`;
  return `The next holder has the lock ${timeOf("lockMs")} after SIGKILL, and a resolver removes the instance after ${timeOf("resolverMs")}.`;
}

function memoryTable(): string {
  const lineOf = (title: string, results: Results, row: string): string[] => [
    title,
    ...servers.map((server) => formatCount(medianOf(results, row, server, "anonymousMib"))),
  ];
  return markdownTable(
    ["Anonymous memory of a member, MiB", "Quorate", "etcd"],
    [
      ...memoryPhases.map(({ name, title }) => lineOf(title, recorded("memory"), name)),
      lineOf("serving gets from 200,000 keys of 1 KiB", recorded("realistic"), "get"),
      lineOf("listing all of those keys", recorded("realistic"), "list-all"),
      lineOf("while 5,000 instances update their registrations", recorded("fleet"), "fleet-update"),
    ],
  );
}

function throughputTable(results: Results): string {
  const lines = rowsNamed(...secureRows).map((row) => [
    row.title,
    formatValue(row, medianOf(results, row.name, "quorate")),
    formatValue(row, medianOf(results, row.name, "quorate", "value", "secure")),
  ]);
  return markdownTable(["Operation", "Plaintext", "TLS and auth"], lines);
}
