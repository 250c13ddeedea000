// Measures one row on a fresh server: loads the keys, starts the background load, and sends the large request.
import { fileURLToPath } from "node:url";
import { StatusRequest, StatusResponse } from "../../../proto/gen/etcdserverpb/rpc.ts";
import { sleep } from "../../support/wait.ts";
import { ForkedProgram } from "../lib/forked-program.ts";
import { Histogram } from "../lib/histogram.ts";
import { untilQuiet } from "../lib/quiet.ts";
import { loopDelayMs, scrape } from "../lib/scrape.ts";
import { fill, idleLoopDelay, type MeasureHooks } from "../measure.ts";
import { fillDifferingWork } from "../rows.ts";
import { type BenchTarget, RunningTarget } from "../target.ts";
import { GrpcClient, GrpcError, unimplemented } from "./grpc-client.ts";
import { maxTxnOps, type NeighbourRow, type Stage } from "./large-requests.ts";
import type { SteadyCommand, SteadyReport, SteadyResult } from "./steady-spec.ts";

export interface MeasureRowOptions {
  readonly members: number;
  readonly dataRoot: string;
  readonly quietSeconds: number;
  /** The number of keys under the prefix. */
  readonly keys: number;
  /** The duration of the background load before the large request. */
  readonly warmUpSeconds: number;
  /** The duration of baseline rows. */
  readonly seconds: number;
}

export interface NeighbourMeasurement {
  /** The number of scheduled background calls. */
  readonly calls: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly maxMs: number;
  /** The latency of the large request. NaN if there was none or it was rejected. */
  readonly requestMs: number;
  /** Failed background calls and large requests. */
  readonly failedCalls: number;
  readonly failure: string | undefined;
  /** The increase in the Raft term. */
  readonly elections: number;
  readonly leasesLost: number;
  /** The maximum event loop delay. NaN for etcd. */
  readonly loopDelayMaxMs: number;
  /** CPU time of all members, which stays comparable on a busy machine. */
  readonly cpuSeconds: number;
  /** The maximum scheduling delay of the load generator. */
  readonly lateMaxMs: number;
}

/** The server does not implement the row's RPC. */
export class NotOffered extends Error {
  override readonly name = "NotOffered";
}

const steadyProgram = fileURLToPath(new URL("steady-load.js", import.meta.url));
const startTimeoutMs = 60_000;
const resultTimeoutMs = 60_000;
/**
 * How long to keep measuring after the response, to include deferred work. A longer window would dilute the
 * percentiles.
 */
const aftermathMs = 1000;
/** The maximum wait for the server to become idle after it is filled. */
const afterFillSecondsMax = 5;

export async function measureRow(
  contender: BenchTarget,
  row: NeighbourRow,
  options: MeasureRowOptions,
  hooks: MeasureHooks = {},
): Promise<NeighbourMeasurement> {
  await untilQuiet(options.quietSeconds);
  const programArgs = [...contender.programArgs, "--max-txn-ops", String(maxTxnOps)];
  await using running = await RunningTarget.start({ ...contender, programArgs }, options);
  await fill(running, options.keys, undefined, fillDifferingWork(options.keys));
  const client = await GrpcClient.open(running.endpoint);
  const steady = new ForkedProgram<SteadyCommand, SteadyReport>(steadyProgram);
  try {
    const stage: Stage = { running, client, keys: options.keys };
    await row.prepare?.(stage);
    await untilQuiet(afterFillSecondsMax);
    const idleDelayMs = await idleLoopDelay(running);
    steady.send({ kind: "start", spec: { ...running.target, leases: row.leases } });
    await steady.until("running", startTimeoutMs);
    await Promise.race([sleep(options.warmUpSeconds * 1000), steady.failure]);

    const termBefore = await termOf(client);
    await hooks.onMeasure?.(running);
    // Scraping resets the event loop delay.
    await scrape(running.endpoint);
    const cpuSecondsBefore = running.cpuSeconds();
    steady.send({ kind: "begin" });
    const request = await Promise.race([sendRequest(row, stage, options), steady.failure]);
    await Promise.race([sleep(aftermathMs), steady.failure]);
    steady.send({ kind: "end" });
    const cpuSeconds = running.cpuSeconds() - cpuSecondsBefore;
    const loopDelayMaxMs = loopDelayMs(await scrape(running.endpoint), "1") - idleDelayMs;
    const { result } = await steady.until("result", resultTimeoutMs);
    await hooks.onMeasured?.(running);
    const elections = (await termOf(client)) - termBefore;
    return { ...figuresOf(result, request), elections, loopDelayMaxMs, cpuSeconds };
  } finally {
    steady.end();
    client.close();
  }
}

interface RequestOutcome {
  readonly ms: number;
  readonly refusal: GrpcError | undefined;
}

/** @throws NotOffered */
async function sendRequest(row: NeighbourRow, stage: Stage, { seconds }: MeasureRowOptions): Promise<RequestOutcome> {
  if (row.request === undefined) {
    await sleep(seconds * 1000 - aftermathMs);
    return { ms: Number.NaN, refusal: undefined };
  }
  const startMs = performance.now();
  try {
    await row.request(stage);
    return { ms: performance.now() - startMs, refusal: undefined };
  } catch (error) {
    if (!(error instanceof GrpcError)) throw error;
    if (error.code === unimplemented) throw new NotOffered(error.message);
    return { ms: Number.NaN, refusal: error };
  }
}

function figuresOf(
  result: SteadyResult,
  { ms, refusal }: RequestOutcome,
): Omit<NeighbourMeasurement, "elections" | "loopDelayMaxMs" | "cpuSeconds"> {
  const latency = new Histogram();
  latency.merge(result.latency);
  return {
    calls: result.calls,
    p50Ms: latency.quantile(0.5) / 1000,
    p99Ms: latency.quantile(0.99) / 1000,
    maxMs: latency.max / 1000,
    requestMs: ms,
    failedCalls: result.failedCalls + (refusal?.calls ?? 0),
    failure: refusal?.message ?? result.firstFailure,
    leasesLost: result.leasesLost,
    lateMaxMs: result.lateMaxMs,
  };
}

async function termOf(client: GrpcClient): Promise<number> {
  return Number((await client.call("Maintenance/Status", StatusRequest, {}, StatusResponse)).raftTerm);
}
