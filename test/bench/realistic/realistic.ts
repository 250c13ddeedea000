// `npm run bench -- realistic`: Quorate against etcd through etcd's Go client. docs/benchmarks.md describes the method.

import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { join } from "node:path";
import { describeMachine } from "../lib/machine.ts";
import { untilQuiet } from "../lib/quiet.ts";
import { inOrderOfRun } from "../lib/run-order.ts";
import { UsageError } from "../options.ts";
import { type BenchTarget, etcdTarget, quorateTarget } from "../target.ts";
import { type Setup, writeCertificates } from "./cluster.ts";
import { directoryOf, load } from "./data-sets.ts";
import { buildDriver } from "./driver.ts";
import { parseRealisticOptions, type RealisticOptions, realisticUsage } from "./options.ts";
import { formatResults } from "./report.ts";
import { addFigures, type Figures, type Recorder, type Results, saveResults } from "./results.ts";
import { rows, type Scenario } from "./rows.ts";
import { scenarios, startOnce } from "./scenarios.ts";

export async function runRealistic(args: readonly string[], record?: Recorder): Promise<number> {
  const options = parseRealisticOptions(args);
  if (options.help) {
    process.stdout.write(realisticUsage);
    return 0;
  }
  // Node parses these certificates at every start, which would count against the startup rows.
  delete process.env["NODE_EXTRA_CA_CERTS"];
  mkdirSync(options.dataRoot, { recursive: true });
  const workDir = mkdtempSync(join(options.dataRoot, "realistic-"));
  // Servers are killed on exit too, so an interrupted benchmark leaves nothing behind.
  process.once("exit", () => rmSync(workDir, { recursive: true, force: true, maxRetries: 3 }));
  for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => process.exit(1));
  if (options.modes.includes("secure")) await writeCertificates(workDir);
  if (!(await untilQuiet(3))) process.stderr.write("warning: the machine is busy, so the results are unreliable\n");
  const benchmark = new Benchmark(options, workDir, await buildDriver(options.dataRoot), record);
  await benchmark.run();
  process.stdout.write(`${formatResults(benchmark.results)}\n`);
  return benchmark.hasFailed ? 1 : 0;
}

function targetsOf({ etcd, baselines, only }: RealisticOptions): readonly BenchTarget[] {
  const targets = [
    quorateTarget(),
    ...(etcd === undefined ? [] : [etcdTarget(etcd)]),
    ...baselines.map(({ name, program }) => quorateTarget(name, program)),
  ].filter(({ name }) => name === (only ?? name));
  if (targets.length === 0) throw new UsageError(`--only ${only}: no such server. Add --etcd or --baseline`);
  return targets;
}

class Benchmark {
  readonly results: Results;
  hasFailed = false;
  readonly #options: RealisticOptions;
  readonly #targets: readonly BenchTarget[];
  readonly #files: Pick<Setup, "workDir" | "driverProgram">;
  readonly #record: Recorder | undefined;

  constructor(options: RealisticOptions, workDir: string, driverProgram: string, record?: Recorder) {
    this.#record = record;
    this.#options = options;
    this.#targets = targetsOf(options);
    this.#files = { workDir, driverProgram };
    const servers = Object.fromEntries(this.#targets.map(({ name, version }) => [name, version]));
    this.results = { machine: describeMachine(options.dataRoot), servers, samples: {} };
  }

  async run(): Promise<void> {
    const { runs, probeRuns, dataRoot, reusesData } = this.#options;
    const selected = rows.filter(({ name }) => this.#options.rows.has(name));
    if (selected.some(({ name }) => name === "startup" || name === "restart"))
      for (const target of this.#targets) await startOnce({ ...this.#files, target, mode: "plain" });
    for (const scenario of new Set(selected.map((row) => row.scenario))) {
      const { dataSet } = scenarios[scenario];
      if (dataSet !== undefined) {
        for (const target of this.#targets)
          await load(
            { ...this.#files, target, mode: "plain" },
            dataSet,
            directoryOf(dataRoot, target, dataSet),
            reusesData,
          );
      }
      for (let run = 1; run <= runs + probeRuns; run++) {
        const due = selected.filter((row) => row.scenario === scenario && (run <= runs || row.hasProbe));
        if (due.length > 0) await this.#runAll(scenario, new Set(due.map(({ name }) => name)), run);
      }
    }
  }

  async #runAll(scenario: Scenario, rowNames: ReadonlySet<string>, run: number): Promise<void> {
    const { modes, runs, kills, seconds, warmUpSeconds, dataRoot, out } = this.#options;
    const isProbe = run > runs;
    const plan = {
      ...this.#files,
      dataRoot,
      rows: rowNames,
      driverFlags: [`-window=${seconds}s`, `-warm-up=${warmUpSeconds}s`, `-probe=${isProbe}`],
      kills: Math.ceil((kills * run) / runs) - Math.ceil((kills * (run - 1)) / runs),
    };
    for (const mode of inOrderOfRun(modes, run)) {
      for (const target of inOrderOfRun(this.#targets, run)) {
        const record = (row: string, figures: Figures): void => {
          if (!rowNames.has(row)) return;
          // The probe slows the request down, so its runs contribute only its own figures.
          const kept = Object.entries(figures).filter(([name]) => name.startsWith("others") === isProbe);
          const cell = { mode, row, server: target.name };
          addFigures(this.results, cell, Object.fromEntries(kept));
          this.#record?.(cell, Object.fromEntries(kept));
        };
        const title = `${[...rowNames].join(" + ")}, ${isProbe ? "probe " : ""}run ${run}, ${mode}, ${target.name}`;
        const startMs = performance.now();
        await scenarios[scenario].run({ ...plan, target, mode, record }).catch((error: Error) => {
          // Continue with the other runs.
          this.hasFailed = true;
          process.stderr.write(`FAILED: ${title}: ${error.message}\n`);
        });
        process.stderr.write(`${title}: ${((performance.now() - startMs) / 1000).toFixed(1)} s\n`);
        if (out !== undefined) saveResults(out, this.results);
      }
    }
  }
}
