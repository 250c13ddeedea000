// `npm run chaos -- matrix` runs one application in every topology under every fault, and prints a table in Markdown.
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { availableParallelism } from "node:os";
import { join } from "node:path";
import { parseOptionsOrExit } from "../../../support/parse-options.ts";
import { repositoryRoot } from "../../../support/paths.ts";
import { topologyFaults } from "./faults.ts";
import { documentedLimits, runMatrix } from "./matrix.ts";
import { formatTable, listProblems, replaceTable, rowName } from "./report.ts";
import { securities, topologies } from "./topologies.ts";

const page = join(repositoryRoot, "docs/operations/proxies.md");

const usage = `usage: npm run chaos -- matrix [OPTION...]
  --topologies NAMES   ${topologies.map(({ name }) => name).join(",")}
  --security NAMES     ${securities.join(",")}
  --faults NAMES       ${topologyFaults.map(({ name }) => name).join(",")}
  --concurrency N      rows that run at the same time (default: 2)
  --slack FACTOR       multiplies the time limits, for a busy machine (default: 1)
  --histories DIR      writes the events of each row to a file in DIR
  --write              writes the table of the whole matrix into docs/operations/proxies.md
`;

function exitWithUsage(problem: string): never {
  process.stderr.write(`failed to run the matrix: ${problem}\n${usage}`);
  process.exit(2);
}

/** Returns the items with the comma-separated names, or all of them. */
function select<T>(items: readonly T[], names: string | undefined, nameOf: (item: T) => string): readonly T[] {
  if (names === undefined) return items;
  return names
    .split(",")
    .map((name) => items.find((item) => nameOf(item) === name) ?? exitWithUsage(`unknown name "${name}"`));
}

/** Returns the exit status: 0 if every row is complete and has no violation. */
export async function runMatrixCommand(args: string[]): Promise<number> {
  const { values } = parseOptionsOrExit(usage, {
    args,
    options: {
      topologies: { type: "string" },
      security: { type: "string" },
      faults: { type: "string" },
      concurrency: { type: "string", default: "2" },
      slack: { type: "string", default: "1" },
      histories: { type: "string" },
      write: { type: "boolean", default: false },
    },
  });
  const concurrency = Number(values.concurrency);
  if (!Number.isInteger(concurrency) || concurrency < 1) exitWithUsage("--concurrency must be a positive integer");
  const slack = Number(values.slack);
  if (!Number.isFinite(slack) || slack < 1) exitWithUsage("--slack must be at least 1");
  if (values.write && slack !== 1) exitWithUsage("--write needs the documented limits");
  if (values.write && (values.topologies ?? values.security ?? values.faults) !== undefined)
    exitWithUsage("--write needs the whole matrix");
  const faults = select(topologyFaults, values.faults, ({ name }) => name);
  const rows = select(topologies, values.topologies, ({ name }) => name).flatMap((topology) =>
    select(securities, values.security, String)
      .filter((security) => security === "plain" || !topology.lacksAuth)
      .map((security) => ({ topology, security })),
  );
  if (rows.length === 0) exitWithUsage("the selected topologies have no secure row");

  const results = await runMatrix({
    rows,
    faults,
    concurrency,
    limits: {
      maxUnreportedAgeMs: documentedLimits.maxUnreportedAgeMs * slack,
      maxRecoveryMs: documentedLimits.maxRecoveryMs * slack,
      maxRoundMs: documentedLimits.maxRoundMs * slack,
    },
    burstPuts: 20_000,
    onProgress: (row, step) =>
      process.stderr.write(`${process.uptime().toFixed(0).padStart(4)} s  ${rowName(row)}: ${step}\n`),
  });

  const table = formatTable(results, faults);
  const problems = listProblems(results);
  const summary = problems.length === 0 ? "all checks passed" : problems.join("\n");
  // The caller exits at once, which would cut off output that is still waiting for a pipe.
  await new Promise((resolve) => process.stdout.write(`${table}\n\n${summary}\n`, resolve));
  if (values.histories !== undefined) {
    mkdirSync(values.histories, { recursive: true });
    for (const result of results) {
      const lines = result.history.events.map((event) => `${JSON.stringify(event)}\n`);
      writeFileSync(join(values.histories, `${rowName(result)}.jsonl`), lines.join(""));
    }
  }
  if (values.write) {
    const machine = `Measured with Node.js ${process.versions.node} on ${availableParallelism()} cores, ${concurrency} rows at a time.`;
    writeFileSync(page, replaceTable(readFileSync(page, "utf8"), `${table}\n\n${machine}`));
  }
  return problems.length === 0 ? 0 : 1;
}
