// Runs rows of the matrix. Each row has its own deployment, which goes through all faults.
import { check, type Limits, type Verdict } from "./checker.ts";
import { Deployment, type DeploymentOptions } from "./deployment.ts";
import type { TopologyFault } from "./faults.ts";
import type { History } from "./history.ts";
import type { Security, Topology } from "./topologies.ts";

/** docs/operations/proxies.md states these limits. They hold on an idle machine. */
export const documentedLimits: Limits = { maxUnreportedAgeMs: 3000, maxRecoveryMs: 10_000, maxRoundMs: 2500 };

/** A partitioned etcd member confirms that it is current for up to 6 s, instead of 2.5 s. */
const addedAgeOnEtcdMs = 3500;

export interface Row {
  readonly topology: Topology;
  readonly security: Security;
}

export interface RowResult extends Row {
  readonly history: History;
  /** The names of the faults that ran to their end. */
  readonly faults: readonly string[];
  /** An `Error` if the row could not be completed. */
  readonly verdict: Verdict | Error;
}

export interface MatrixOptions extends Pick<DeploymentOptions, "limits" | "burstPuts"> {
  readonly rows: readonly Row[];
  readonly faults: readonly TopologyFault[];
  /** The number of rows that run at the same time. */
  readonly concurrency: number;
  readonly onProgress?: (row: Row, step: string) => void;
}

/** The steps of one row. After a step has thrown, the remaining ones do nothing, so that the other rows can continue. */
class RowRun {
  readonly #row: Row;
  readonly #options: MatrixOptions;
  readonly #deployment: Deployment;
  readonly #faults: string[] = [];
  #error: Error | undefined;

  constructor(row: Row, options: MatrixOptions) {
    this.#row = row;
    this.#options = options;
    const addedAgeMs = row.topology.etcdSeries === undefined ? 0 : addedAgeOnEtcdMs;
    const limits = { ...options.limits, maxUnreportedAgeMs: options.limits.maxUnreportedAgeMs + addedAgeMs };
    this.#deployment = new Deployment({ ...row, limits, burstPuts: options.burstPuts });
  }

  async #step(name: string, step: () => Promise<void>): Promise<void> {
    if (this.#error !== undefined) return;
    this.#options.onProgress?.(this.#row, name);
    try {
      await step();
    } catch (cause) {
      this.#error = new Error(`failed to run the step ${name}: ${(cause as Error).message}`, { cause });
    }
  }

  start(): Promise<void> {
    return this.#step("start", () => this.#deployment.start());
  }

  awaitSteadyWork(): Promise<void> {
    return this.#step("no fault", () => this.#deployment.expectRecovery());
  }

  pause(): Promise<void> {
    return this.#step("pause", () => this.#deployment.pause());
  }

  resume(): Promise<void> {
    return this.#step("resume", () => this.#deployment.resume());
  }

  async inject(faults: readonly TopologyFault[]): Promise<void> {
    for (const fault of faults) {
      if (fault.needsProxy && this.#row.topology.proxy === undefined) continue;
      await this.#step(fault.name, async () => {
        await fault.run(this.#deployment);
        this.#faults.push(fault.name);
      });
    }
  }

  async finish(): Promise<RowResult> {
    await using deployment = this.#deployment;
    await this.#step("audit", () => deployment.finish());
    const history = deployment.recorder;
    return {
      ...this.#row,
      history,
      faults: this.#faults,
      verdict: this.#error ?? check(history, deployment.options.limits),
    };
  }
}

/** Rows mostly wait, so they can share the machine. Startups and bursts need the CPU, and overlap no other row's faults. */
async function runBatch(rows: readonly Row[], options: MatrixOptions): Promise<RowResult[]> {
  const runs = rows.map((row) => new RowRun(row, options));
  for (const run of runs) await run.start();
  await Promise.all(runs.map((run) => run.awaitSteadyWork()));
  await Promise.all(runs.map((run) => run.inject(options.faults.filter(({ isExclusive }) => !isExclusive))));
  // The application of a row that waits for its turn would take much of the CPU from a burst.
  const waiting = runs.slice(1);
  await Promise.all(waiting.map((run) => run.pause()));
  const results: RowResult[] = [];
  for (const run of runs) {
    if (waiting.includes(run)) await run.resume();
    await run.inject(options.faults.filter(({ isExclusive }) => isExclusive));
    results.push(await run.finish());
  }
  return results;
}

export async function runMatrix(options: MatrixOptions): Promise<RowResult[]> {
  const { rows, concurrency } = options;
  const results: RowResult[] = [];
  for (let at = 0; at < rows.length; at += concurrency)
    results.push(...(await runBatch(rows.slice(at, at + concurrency), options)));
  return results;
}
