// One measurement: starts a fresh server, loads the row's data, warms up, and runs the load while recording resource
// usage. Fails if the responses do not verify.

import { sleep } from "../support/wait.ts";
import { hasH2load, runH2load } from "./h2load.ts";
import { Histogram } from "./lib/histogram.ts";
import { machineCpuSeconds } from "./lib/process-usage.ts";
import { untilQuiet } from "./lib/quiet.ts";
import { type HandledCalls, handledCalls, handledSince, loopDelayMs, scrape, storeRevision } from "./lib/scrape.ts";
import type { Shape } from "./lib/shape.ts";
import { LoadRun } from "./load/load-run.ts";
import type { Work } from "./load/load-spec.ts";
import { fillWork, type Row } from "./rows.ts";
import { type BenchTarget, RunningTarget } from "./target.ts";

export type Generator = "h2load" | "own";

export interface MeasureOptions {
  readonly members: number;
  readonly dataRoot: string;
  /** The maximum wait for an idle machine before the servers start. */
  readonly quietSeconds: number;
  readonly warmUpSeconds: number;
  readonly seconds: number;
  /** The number of processes of the built-in generator. */
  readonly generatorProcesses: number;
  /** The generator for rows that h2load supports. */
  readonly generator: Generator;
}

/** Hooks around the measured interval. */
export interface MeasureHooks {
  /** Called after the warm-up. */
  readonly onMeasure?: (running: RunningTarget) => Promise<void> | void;
  /** Called after the measurement, while the server is still running. */
  readonly onMeasured?: (running: RunningTarget) => Promise<void> | void;
}

export interface Measurement {
  readonly generator: Generator;
  readonly operations: number;
  readonly seconds: number;
  readonly operationsPerSecond: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly maxMs: number;
  /** CPU time of all members over the measured time. */
  readonly cpuSeconds: number;
  readonly cpuMicrosPerOperation: number;
  readonly peakMemoryMib: number;
  /** The leader's maximum event loop delay. NaN for etcd. */
  readonly loopDelayMaxMs: number;
  /** The generator's CPU utilization per thread. Near 1, the generator was the bottleneck. */
  readonly generatorShare: number;
  /** Calls that failed, excluding those canceled when the load stopped. They do not count as operations. */
  readonly failedCalls: number;
  /** Cores used by processes other than the servers and the generator. */
  readonly othersCores: number;
  /** The error of the failed calls. */
  readonly failure: string | undefined;
}

export function generatorOf(row: Row, wanted: Generator): Generator {
  return wanted === "h2load" && row.constant !== undefined && hasH2load() ? "h2load" : "own";
}

export async function measure(
  contender: BenchTarget,
  row: Row,
  shape: Shape,
  seed: number,
  options: MeasureOptions,
  hooks: MeasureHooks = {},
): Promise<Measurement> {
  await untilQuiet(options.quietSeconds);
  await using running = await RunningTarget.start(contender, options);
  if (row.keys > 0) await fill(running, row.keys);
  const idleDelayMs = await idleLoopDelay(running);
  const observed = new Observation(running, row, idleDelayMs, hooks);
  const load =
    generatorOf(row, options.generator) === "h2load"
      ? await driveWithH2load(running, row, shape, options, observed)
      : await driveWithOwn(running, row, shape, seed, options, observed);
  const after = observed.end;
  checkAnswers(row, shape, load, after);
  const { generatorCores, ...figures } = load;
  return {
    ...figures,
    seconds: load.operations / load.operationsPerSecond,
    cpuSeconds: after.cpuSeconds,
    // Use the server's count, which covers exactly the interval of the CPU measurement.
    cpuMicrosPerOperation: (after.cpuSeconds / (after.handled.get("OK") ?? load.operations)) * 1e6,
    peakMemoryMib: after.peakMemoryBytes / 2 ** 20,
    loopDelayMaxMs: after.loopDelayMaxMs,
    othersCores: Math.max(0, after.machineCpuSeconds - after.cpuSeconds) / after.seconds - generatorCores,
  };
}

type LoadFigures = Pick<
  Measurement,
  | "generator"
  | "operations"
  | "operationsPerSecond"
  | "p50Ms"
  | "p99Ms"
  | "maxMs"
  | "generatorShare"
  | "failedCalls"
  | "failure"
> & { readonly generatorCores: number };

const fillShape: Shape = { connections: 10, streams: 50 };
const fillTimeoutMs = 600_000;

/**
 * The shape of the first warm-up phase. JIT compilation and heap sizing depend on work done, not on time, so a single
 * stream would take minutes to warm up a server. The second phase uses the row's shape.
 */
const warmUpShape: Shape = { connections: 10, streams: 50 };
/** The maximum wait for the server to become idle after the first warm-up phase. */
const afterRehearsalSecondsMax = 5;

function warmUpOf({ warmUpSeconds }: MeasureOptions): { rehearsalSeconds: number; settlingSeconds: number } {
  return { rehearsalSeconds: warmUpSeconds / 2, settlingSeconds: warmUpSeconds / 2 };
}

/** Puts keys 0 to count - 1 once each. `work` overrides the default request. */
export async function fill(
  running: RunningTarget,
  count: number,
  onProgress?: (operations: number) => void,
  work: Work = fillWork(count),
): Promise<void> {
  const load = await LoadRun.start({ target: running.target, shape: fillShape, work, seed: 1 });
  await load.untilExhausted(fillTimeoutMs, onProgress);
  const [result] = await load.finish();
  // Failed puts were retried.
  if (result?.operations !== count) throw new Error(`filling the store: ${result?.operations} of ${count} puts`);
  if (result.errors > 0)
    process.stderr.write(`filling the store: ${result.errors} puts failed: ${result.firstError}\n`);
}

/**
 * Returns the event loop delay reported when idle. Node's monitor includes its sampling interval, so this baseline is
 * subtracted.
 */
export async function idleLoopDelay(running: RunningTarget): Promise<number> {
  await scrape(running.endpoint);
  await sleep(200);
  return loopDelayMs(await scrape(running.endpoint), "0.5");
}

interface Observed {
  /** Elapsed real time. */
  readonly seconds: number;
  readonly machineCpuSeconds: number;
  readonly cpuSeconds: number;
  readonly handled: HandledCalls;
  /** The increase in the store revision. */
  readonly revisions: number;
  readonly peakMemoryBytes: number;
  readonly loopDelayMaxMs: number;
}

/** Measures server activity over an interval. */
class Observation {
  readonly #running: RunningTarget;
  readonly #row: Row;
  readonly #idleDelayMs: number;
  readonly #hooks: MeasureHooks;
  #revision = 0;
  #cpuSeconds = 0;
  #machineCpuSeconds = 0;
  #startMs = 0;
  #handled: HandledCalls = new Map();
  #end: Observed | undefined;

  constructor(running: RunningTarget, row: Row, idleDelayMs: number, hooks: MeasureHooks) {
    this.#running = running;
    this.#row = row;
    this.#idleDelayMs = idleDelayMs;
    this.#hooks = hooks;
  }

  async begin(): Promise<void> {
    const samples = await scrape(this.#running.endpoint);
    this.#handled = this.#count(samples);
    this.#revision = storeRevision(samples);
    await this.#hooks.onMeasure?.(this.#running);
    this.#cpuSeconds = this.#running.cpuSeconds();
    this.#machineCpuSeconds = machineCpuSeconds();
    this.#startMs = performance.now();
  }

  async finish(): Promise<void> {
    const cpuSeconds = this.#running.cpuSeconds() - this.#cpuSeconds;
    const machineSeconds = machineCpuSeconds() - this.#machineCpuSeconds;
    const seconds = (performance.now() - this.#startMs) / 1000;
    await this.#hooks.onMeasured?.(this.#running);
    const samples = await scrape(this.#running.endpoint);
    this.#end = {
      seconds,
      machineCpuSeconds: machineSeconds,
      cpuSeconds,
      revisions: storeRevision(samples) - this.#revision,
      handled: handledSince(this.#handled, this.#count(samples)),
      peakMemoryBytes: this.#running.peakMemoryBytes(),
      loopDelayMaxMs: loopDelayMs(samples, "1") - this.#idleDelayMs,
    };
  }

  #count(samples: Awaited<ReturnType<typeof scrape>>): HandledCalls {
    return this.#row.method === undefined ? new Map() : handledCalls(samples, this.#row.method);
  }

  get end(): Observed {
    if (this.#end === undefined) throw new Error("the observation has not ended");
    return this.#end;
  }
}

async function driveWithH2load(
  running: RunningTarget,
  row: Row,
  shape: Shape,
  options: MeasureOptions,
  observed: Observation,
): Promise<LoadFigures> {
  const work = row.constant!;
  const load = { endpoint: running.endpoint, token: running.target.token, shape, work };
  const { rehearsalSeconds, settlingSeconds } = warmUpOf(options);
  if (rehearsalSeconds > 0) {
    await runH2load({ ...load, shape: warmUpShape, seconds: rehearsalSeconds });
    await untilQuiet(afterRehearsalSecondsMax);
  }
  if (settlingSeconds > 0) await runH2load({ ...load, seconds: settlingSeconds });
  await observed.begin();
  const result = await runH2load({ ...load, seconds: options.seconds });
  await observed.finish();
  if (result.failed > 0) throw new Error(`${row.name}: ${result.failed} requests failed`);
  // h2load counts failed gRPC calls as successful, so take the failures from the server's metrics.
  const failed = failures(observed.end.handled, shape.connections * shape.streams);
  const operations = result.operations - failed.failedCalls;
  if (result.bodyBytes < operations * work.responseBytesMin) {
    throw new Error(`${row.name}: ${result.bodyBytes} bytes is too small for ${operations} responses`);
  }
  return {
    generator: "h2load",
    ...failed,
    operations,
    operationsPerSecond: (result.requestsPerSecond * operations) / result.operations,
    ...percentiles(result.latency),
    generatorShare: result.cpuSeconds / options.seconds,
    generatorCores: result.cpuSeconds / options.seconds,
  };
}

async function driveWithOwn(
  running: RunningTarget,
  row: Row,
  shape: Shape,
  seed: number,
  options: MeasureOptions,
  observed: Observation,
): Promise<LoadFigures> {
  const { target } = running;
  const { rehearsalSeconds, settlingSeconds } = warmUpOf(options);
  const spec = { target, work: row.work, seed, processes: options.generatorProcesses };
  // The warm-up uses separate keys and leases, so that it does not affect the measured load.
  if (rehearsalSeconds > 0) {
    await rehearse({ ...spec, shape: warmUpShape, seed: seed + 1000 }, rehearsalSeconds);
    await untilQuiet(afterRehearsalSecondsMax);
  }
  const load = await LoadRun.start({ ...spec, shape });
  try {
    await Promise.race([sleep(settlingSeconds * 1000), load.failure()]);
    await observed.begin();
    load.measure();
    await Promise.race([sleep(options.seconds * 1000), load.failure()]);
    const results = await load.finish();
    await observed.finish();
    const latency = new Histogram();
    for (const result of results) {
      latency.merge(result.latency);
    }
    return {
      generator: "own",
      failedCalls: results.reduce((sum, { errors }) => sum + errors, 0),
      failure: results.find(({ firstError }) => firstError !== undefined)?.firstError,
      operations: results.reduce((sum, { operations }) => sum + operations, 0),
      operationsPerSecond: results.reduce((sum, { operations, seconds }) => sum + operations / seconds, 0),
      ...percentiles(latency),
      generatorShare: Math.max(...results.map(({ cpuSeconds, seconds }) => cpuSeconds / seconds)),
      generatorCores: results.reduce((sum, { cpuSeconds, seconds }) => sum + cpuSeconds / seconds, 0),
    };
  } finally {
    load.end();
  }
}

async function rehearse(spec: Parameters<typeof LoadRun.start>[0], seconds: number): Promise<void> {
  const load = await LoadRun.start(spec);
  try {
    await Promise.race([sleep(seconds * 1000), load.failure()]);
    await load.finish();
  } finally {
    load.end();
  }
}

function percentiles(latency: Histogram): { p50Ms: number; p99Ms: number; maxMs: number } {
  return { p50Ms: latency.quantile(0.5) / 1000, p99Ms: latency.quantile(0.99) / 1000, maxMs: latency.max / 1000 };
}

/** Status codes that servers record for calls cut off when the warm-up or the load stops. */
const cutOffCodes: readonly string[] = ["Canceled", "Unknown", "Unavailable"];

function failures(handled: HandledCalls, inFlight: number): { failedCalls: number; failure: string | undefined } {
  const isFailure = ([code, count]: readonly [string, number]): boolean =>
    code !== "OK" && !(cutOffCodes.includes(code) && count <= inFlight * 2);
  const failed = [...handled].filter(isFailure);
  return { failedCalls: failed.reduce((sum, [, count]) => sum + count, 0), failure: failed[0]?.[0] };
}

const failedShareMax = 0.01;

/**
 * Checks the generator's count of successful calls against the server's, allowing for calls in flight at either end.
 */
function checkAnswers(row: Row, shape: Shape, load: LoadFigures, { handled, revisions }: Observed): void {
  if (load.failedCalls > failedShareMax * load.operations) {
    throw new Error(`${row.name}: ${load.failedCalls} calls failed, ${load.operations} did not; ${load.failure}`);
  }
  if (row.method === undefined) return;
  const ok = handled.get("OK") ?? 0;
  const inFlight = shape.connections * shape.streams;
  // The built-in generator's interval differs slightly from the server's.
  const slack = inFlight * 2 + (load.generator === "own" ? load.operationsPerSecond * 0.2 : 0);
  if (Math.abs(ok - load.operations) > slack) {
    throw new Error(
      `${row.name}: the generator counted ${load.operations} responses, but the server counted ${ok} OK calls`,
    );
  }
  // Each write in these rows creates one revision.
  if (row.method !== "Range" && Math.abs(revisions - load.operations) > slack) {
    throw new Error(`${row.name}: ${load.operations} writes were acknowledged, but the revision grew by ${revisions}`);
  }
}
