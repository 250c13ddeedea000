// Searches for the unauthenticated requests that cost a member the most: `npm run fuzz -- cost [SECONDS] [SEED]`.
//
// A real member runs with auth enabled and a 256 MiB budget. For each way of reaching it, the fuzzer keeps the request that
// took the most CPU time on the event loop and the one that grew anonymous RSS the most, and mutates them. It fails if a
// request takes more than 50 ms or the member exceeds its budget. Linux only.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createRandom } from "../../../../lib/seeded-random.ts";
import { sleep } from "../../../support/wait.ts";
import { budgetBytes, enableAuth, startLimited } from "../limited-member.ts";
import { anonymousRssBytes, eventLoopCpuMs, mebibyte, peakAnonymousRssBytes } from "../process-usage.ts";
import { RawGrpc } from "../raw-grpc.ts";
import { type FuzzRequest, initialPlans, mutate, type Plan, randomPlan, requestOf } from "./requests.ts";

const maxCpuMs = 50;
/** Some streams, such as a health watch, never respond further. */
const idleMs = 50;

interface Cost {
  readonly plan: Plan;
  readonly cpuMs: number;
  readonly grownBytes: number;
}

const seconds = Number(process.argv[2] ?? 120);
const seed = Number(process.argv[3] ?? Math.floor(Math.random() * 2 ** 31));
console.log(`fuzzing for ${seconds} s from seed ${seed}`);
const random = createRandom(seed);
const cleanups: (() => unknown)[] = [];
const [member] = await startLimited({ after: (cleanup) => cleanups.push(cleanup) });
const pid = member.pid!;

async function measure(plan: Plan, { path, headers, body }: FuzzRequest): Promise<Cost> {
  using client = new RawGrpc(member.endpoint);
  await once(client.session, "remoteSettings");
  const [beforeMs, beforeBytes] = [eventLoopCpuMs(pid), anonymousRssBytes(pid)];
  const stream = client.session.request({ ":method": "POST", ":path": path, ...headers }, { endStream: false });
  await new Promise((resolve) => {
    // The member may stop reading a stream, so that the request is never written completely.
    stream.setTimeout(20 * idleMs, () => resolve(undefined));
    stream.on("error", resolve).on("end", resolve).on("close", resolve).resume();
    stream.end(body, () => stream.setTimeout(idleMs, () => resolve(undefined)));
  });
  // The member may still be working on a request that it has not responded to.
  for (let previousMs = beforeMs; !stream.readableEnded && eventLoopCpuMs(pid) - previousMs > 2;) {
    previousMs = eventLoopCpuMs(pid);
    await sleep(idleMs);
  }
  return { plan, cpuMs: eventLoopCpuMs(pid) - beforeMs, grownBytes: anonymousRssBytes(pid) - beforeBytes };
}

const slowest = new Map<string, Cost>();
const largest = new Map<string, Cost>();
let slowestSampleMs = 0;
let requests = 0;

async function search(): Promise<void> {
  const endMs = performance.now() + seconds * 1000;
  for (; performance.now() < endMs; requests++) {
    const parents = [...slowest.values(), ...largest.values()];
    const isFresh = requests < 100 || random.below(3) === 0;
    const plan =
      initialPlans[requests] ??
      (isFresh ? randomPlan(random) : mutate(random, parents[random.below(parents.length)]!.plan));
    const request = requestOf(plan);
    const first = await measure(plan, request);
    slowestSampleMs = Math.max(slowestSampleMs, first.cpuMs);
    if (first.grownBytes > (largest.get(plan.carrier)?.grownBytes ?? -1)) largest.set(plan.carrier, first);
    const recordMs = slowest.get(plan.carrier)?.cpuMs ?? 0;
    if (first.cpuMs <= recordMs) continue;
    // One sample can include compilation, or the collection of earlier requests' garbage.
    const samples = [first, await measure(plan, request), await measure(plan, request)];
    const median = samples.sort((a, b) => a.cpuMs - b.cpuMs)[1]!;
    if (median.cpuMs > recordMs) slowest.set(plan.carrier, median);
  }
}

try {
  await using root = await enableAuth(member.endpoint);
  const peakBytes = await peakAnonymousRssBytes([pid], search);
  await root.kv.put("still", "serving");
  for (const [carrier, { plan, cpuMs }] of slowest) {
    const grown = Math.round((largest.get(carrier)?.grownBytes ?? 0) / mebibyte);
    console.log(`${carrier}: at most ${cpuMs.toFixed(1)} ms and ${grown} MiB; slowest: ${JSON.stringify(plan)}`);
  }
  console.log(`${requests} requests; slowest single sample: ${slowestSampleMs.toFixed(1)} ms`);
  console.log(`peak anonymous RSS: ${Math.round(peakBytes / mebibyte)} MiB`);
  assert(peakBytes <= budgetBytes, "the member exceeded its memory budget");
  assert(
    [...slowest.values()].every(({ cpuMs }) => cpuMs <= maxCpuMs),
    `a request took more than ${maxCpuMs} ms`,
  );
} finally {
  for (const cleanup of cleanups) await cleanup();
}
