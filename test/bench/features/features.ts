// `npm run bench -- features`: each feature through each interface, at two sizes, beside its alternative.

import { warmUp } from "../jobs/jobs.ts";
import { inOrderOfRun } from "../lib/run-order.ts";
import { formatTable } from "../lib/text-table.ts";
import { listOf, parseFlags, UsageError } from "../options.ts";
import { addFigures } from "../realistic/results.ts";
import { comparisonFlags, comparisonOf, comparisonUsage } from "../systems/options.ts";
import { kindOf, type SystemName, Systems } from "../systems/systems.ts";
import type { Row } from "./bench.ts";
import type { Request, Response } from "./client.ts";
import { type Group, groups, rows } from "./groups.ts";
import { featureTable } from "./report.ts";

const featureSystems = ["Quorate", "etcd", "Consul", "Redis"] as const;

export const featuresUsage = `Usage: npm run bench -- features [options]

Times each feature at a usual and a large size, on three members, beside etcd, Consul or BullMQ on Redis.
${comparisonUsage(featureSystems)}
--rows takes groups, rows, and the start of row names up to a hyphen, such as pick or console:
${groups.map(({ name, rows }) => `  ${name}: ${rows.map((row) => row.name).join(" ")}`).join("\n")}
`;

function rowsNamed(word: string): readonly Row[] {
  const named =
    groups.find(({ name }) => name === word)?.rows ?? rows.filter(({ name }) => `${name}-`.startsWith(`${word}-`));
  if (named.length === 0) throw new UsageError(`unknown row ${word}`);
  return named;
}

export async function runFeatures(args: readonly string[]): Promise<number> {
  const options = comparisonOf(parseFlags(args, comparisonFlags), featureSystems);
  if (options.help) {
    process.stdout.write(featuresUsage);
    return 0;
  }
  const named = options.rows === undefined ? rows : listOf(options.rows).flatMap(rowsNamed);
  const selected = rows.filter((row) => named.includes(row));
  const names = options.systems.filter((name) => selected.some(({ on }) => kindOf(name) in on));

  await using systems = new Systems();
  await systems.start(names, options);
  // The peers are compiled ahead of time.
  for (const name of names) if (kindOf(name) === "quorate") await warmUp(systems, name, options.warmUpMs);
  for (let run = 1; run <= options.runs; run++) {
    for (const group of groups) {
      const due = { ...group, rows: group.rows.filter((row) => selected.includes(row)) };
      for (const name of inOrderOfRun(names, run)) await measure(systems, name, due);
    }
  }
  const { header, lines } = featureTable(systems.results, selected);
  const columns = header.map((title, index) => ({ title, align: index === 0 ? "left" : "right" }) as const);
  systems.report(formatTable(columns, lines), options.out);
  return 0;
}

async function measure(systems: Systems, server: SystemName, group: Group): Promise<void> {
  const rowNames = group.rows.filter(({ on }) => kindOf(server) in on).map(({ name }) => name);
  if (rowNames.length === 0) return;
  const startMs = performance.now();
  const request = { rowNames, warmsUp: group.isSdk };
  const [usual, large] = await systems.run<Request, Response>(server, new URL("./client.ts", import.meta.url), request);
  for (const [index, row] of rowNames.entries())
    addFigures(systems.results, { mode: "plain", row, server }, { usual: usual[index]!, large: large[index]! });
  process.stderr.write(`${group.name}, ${server}: ${((performance.now() - startMs) / 1000).toFixed(1)} s\n`);
}
