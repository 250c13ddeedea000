// One row on one server: new processes and data, the keys, the steady load, and in the middle of it the large request.
import { fileURLToPath } from "node:url";
import { StatusRequest, StatusResponse } from "../../../proto/gen/etcdserverpb/rpc.ts";
import { sleep } from "../../support/wait.ts";
import { ForkedProgram } from "../lib/forked-program.ts";
import { Histogram } from "../lib/histogram.ts";
import { untilQuiet } from "../lib/quiet.ts";
import { loopDelayMs, scrape } from "../lib/scrape.ts";
import { fill, idleLoopDelay, type MeasureHooks } from "../measure.ts";
import { fillDifferingWork } from "../rows.ts";
import { type Contender, RunningContender } from "../target.ts";
import { GrpcClient, GrpcError, unimplemented } from "./grpc-client.ts";
import { maxTxnOps, type NeighbourRow, type Stage } from "./large-requests.ts";
import type { SteadyCommand, SteadyReport, SteadyResult } from "./steady-spec.ts";

export interface MeasureRowOptions {
  readonly members: number;
  readonly dataFolder: string;
  readonly quietSeconds: number;
  /** Keys below the prefix. */
  readonly keys: number;
  /** Steady load before the large request. */
  readonly warmUpSeconds: number;
  /** Measured time of rows without a large request. */
  readonly seconds: number;
}

export interface NeighbourMeasurement {
  /** Calls of the neighbours that were due. */
  readonly calls: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly maxMs: number;
  /** What the large request took; NaN without one, or when it was refused. */
  readonly requestMs: number;
  /** Neighbours' calls and large requests that were refused or failed. */
  readonly failedCalls: number;
  readonly failure: string | undefined;
  /** By how much the term grew. */
  readonly elections: number;
  readonly leasesLost: number;
  /** Longest delay of the event loop; NaN for a server that has none. */
  readonly loopDelayMaxMs: number;
  /** CPU time of all members meanwhile: what stays comparable when others are at work on the machine. */
  readonly cpuSeconds: number;
  /** How late the load itself was at worst. */
  readonly lateMaxMs: number;
}

/** The server does not offer what a row asks for. */
export class NotOffered extends Error {
  override readonly name = "NotOffered";
}

const steadyProgram = fileURLToPath(new URL("steady-load.js", import.meta.url));
const startTimeoutMs = 60_000;
const resultTimeoutMs = 60_000;
/** What a request leaves behind belongs to it; no longer, or it would thin out the percentiles. */
const aftermathMs = 1000;
/** Most that is waited for a server to put away what filled it. */
const afterFillSecondsMax = 5;

export async function measureRow(
  contender: Contender,
  row: NeighbourRow,
  options: MeasureRowOptions,
  hooks: MeasureHooks = {},
): Promise<NeighbourMeasurement> {
  await untilQuiet(options.quietSeconds);
  const programArgs = [...contender.programArgs, "--max-txn-ops", String(maxTxnOps)];
  await using running = await RunningContender.start({ ...contender, programArgs }, options);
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
    // Looking at the delay starts it anew.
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
