// `npm run bench -- neighbours`: the effect of one large request on other clients, on Quorate and on etcd.
import { mkdirSync } from "node:fs";
import { dirname, join } from "node:path";
import { ProgressBar } from "../../../server/cli/client/progress-bar.ts";
import { repositoryRoot } from "../../support/paths.ts";
import { findEtcd } from "../../support/server-under-test.ts";
import { formatMachineFacts, readMachineFacts } from "../lib/machine.ts";
import { inOrderOfRun } from "../lib/run-order.ts";
import { formatCount } from "../lib/text-table.ts";
import { type BenchTarget, etcdTarget, quorateTarget } from "../target.ts";
import type { NeighbourRow } from "./large-requests.ts";
import { measureRow, type NeighbourMeasurement, NotOffered } from "./measure-row.ts";
import { type NeighbourOptions, neighboursUsage, parseNeighbourOptions } from "./options.ts";
import { profileNeighbours } from "./profile.ts";
import { formatNeighbours, type MeasuredRow, neighboursNotes, neighboursToJson, summaryOf } from "./report.ts";

/** Returns the exit status. */
export async function runNeighbours(args: readonly string[]): Promise<number> {
  const options = parseNeighbourOptions(args);
  if (options.help) {
    process.stdout.write(neighboursUsage);
    return 0;
  }
  mkdirSync(options.dataRoot, { recursive: true });
  const machine = readMachineFacts(join(repositoryRoot, "package.json"), options.dataRoot);
  if (options.profile !== undefined) {
    process.stdout.write(`${formatMachineFacts(machine)}\n\n${await profileNeighbours(options.profile, options)}\n`);
    return 0;
  }
  const contenders = contendersOf(options);
  const names = contenders.map(({ name }) => name);
  const say = (text: string): void => void (options.json ? process.stderr : process.stdout).write(`${text}\n`);
  say(formatMachineFacts(machine));
  say(contenders.map(({ name, version, program }) => `${name}: ${version} (${program})`).join("\n"));
  say(`${formatCount(options.keys)} keys, ${options.runs} interleaved runs\n`);
  const measured = await measureAll(contenders, options);
  say(`${formatNeighbours(measured, names)}\n\n${neighboursNotes}`);
  if (options.json) {
    const servers = contenders.map(({ name, version }) => ({ name, version }));
    const { keys, runs, members } = options;
    const result = { machine, servers, keys, runs, members, rows: neighboursToJson(measured) };
    process.stdout.write(`${JSON.stringify(result, undefined, 2)}\n`);
  }
  return measured.some(({ entries }) => entries.some(({ problem }) => problem !== undefined)) ? 1 : 0;
}

function contendersOf({ etcd, baseline, only }: NeighbourOptions): readonly BenchTarget[] {
  const contenders: BenchTarget[] = only === "etcd" ? [] : [quorateTarget()];
  if (only === "quorate") return contenders;
  if (baseline !== undefined) return [...contenders, quorateTarget("baseline", baseline)];
  const found = findEtcd();
  const folder = etcd ?? (found === undefined ? undefined : dirname(found));
  if (folder !== undefined) contenders.push(etcdTarget(folder));
  else process.stderr.write("etcd not found in --etcd, QUORATE_ETCD_DIR or PATH; measuring only Quorate\n");
  if (contenders.length === 0) throw new Error("there is nothing to measure");
  return contenders;
}

async function measureAll(
  contenders: readonly BenchTarget[],
  options: NeighbourOptions,
): Promise<readonly MeasuredRow[]> {
  const progress = new ProgressBar("measuring");
  const total = options.rows.length * contenders.length * options.runs;
  let done = 0;
  const measured: MeasuredRow[] = [];
  for (const row of options.rows) {
    const entries = contenders.map((contender) => new Runs(contender));
    for (let run = 1; run <= options.runs; run++) {
      for (const entry of inOrderOfRun(entries, run)) {
        progress.update(done++ / total, `${row.name} ${entry.contender} ${run}/${options.runs}`);
        await entry.add(row, options);
      }
    }
    measured.push({ row, entries });
    progress.log(summaryOf({ row, entries }));
  }
  progress.clear();
  return measured;
}

/** The runs of one server in one row. */
class Runs {
  readonly runs: NeighbourMeasurement[] = [];
  problem: string | undefined;
  isNotOffered = false;
  readonly #contender: BenchTarget;

  constructor(contender: BenchTarget) {
    this.#contender = contender;
  }

  get contender(): string {
    return this.#contender.name;
  }

  async add(row: NeighbourRow, options: NeighbourOptions): Promise<void> {
    // Skip a server that has already failed in this row.
    if (this.problem !== undefined || this.isNotOffered) return;
    try {
      this.runs.push(await measureRow(this.#contender, row, options));
    } catch (error) {
      if (error instanceof NotOffered) this.isNotOffered = true;
      else this.problem = `${row.name} ${this.contender}: ${(error as Error).message}`;
    }
  }
}
