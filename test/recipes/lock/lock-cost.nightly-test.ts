// Checks that the cost of a lock is linear in the number of its callers, for each recipe, with one session and with many.
// Some callers time out, and all lose their connection. V8 counts how often each block of the client and the members runs.

import assert from "node:assert/strict";
import { Session as Inspector } from "node:inspector/promises";
import { setFlagsFromString } from "node:v8";
import type { Session } from "../../../recipes/index.ts";
import type { CallOptions } from "../../../sdk/index.ts";
import type { SimulatedClient } from "../../support/simulation.ts";
import { sleep } from "../../support/wait.ts";

// V8 does not count the calls of optimized functions, or the blocks of code that it has compiled before.
setFlagsFromString("--no-turbofan");
setFlagsFromString("--no-maglev");
const inspector = new Inspector();
inspector.connect();
await inspector.post("Profiler.enable");
await inspector.post("Profiler.startPreciseCoverage", { callCount: true, detailed: true });
const { Election, Mutex, openSession, ReadWriteLock, Semaphore } = await import("../../../recipes/index.ts");
const { simulate } = await import("../../support/simulation.ts");

const rootUrl = new URL("../../../", import.meta.url).href;

/** Returns, for each function of the product, how often its busiest block has run since the last call. */
async function takeCounts(): Promise<Map<string, number>> {
  const counts = new Map<string, number>();
  for (const { url, functions } of (await inspector.post("Profiler.takePreciseCoverage")).result) {
    const [file] = /^(?:lib|sdk|recipes|server)\/.*/.exec(url.replace(rootUrl, "")) ?? [];
    // The work of these depends on the last flush and on the size of the store. Their callers are counted.
    if (file === undefined || /^(lib\/(bytes|collections|files)|server\/(lib|core\/(storage|wal)))\//.test(file))
      continue;
    for (const { functionName, ranges } of functions)
      counts.set(`${file}@${ranges[0]!.startOffset} ${functionName}`, Math.max(...ranges.map(({ count }) => count)));
  }
  return counts;
}

type Acquire = (session: Session, options: CallOptions, index: number) => Promise<AsyncDisposable | undefined>;

const semaphore = (session: Session, permits: number) => new Semaphore(session.client, "lock", { session, permits });
const side = (session: Session, isWriter: boolean) =>
  new ReadWriteLock(session.client, "lock", { session })[isWriter ? "write" : "read"];

const kinds: Record<string, Acquire> = {
  "a mutex": (session, options) => new Mutex(session.client, "lock", { session }).acquire(options),
  "an election": (session, options) => new Election(session.client, "lock", { session }).campaign("value", options),
  "a write lock": (session, options) => side(session, true).acquire(options),
  "a read lock": (session, options, index) => side(session, index === 0).acquire(options),
  "a read-write lock": (session, options, index) => side(session, index % 3 === 0).acquire(options),
  "a semaphore of 2": (session, options) => semaphore(session, 2).acquire(options),
  "a semaphore of 9": (session, options) => semaphore(session, 9).acquire(options),
  "a semaphore that admits all": (session, options) => semaphore(session, 1000).acquire(options),
  "tryAcquire on a semaphore": (session, options) => semaphore(session, 1000).tryAcquire(options),
};

/** Outlasts the periodic check of each wait, and the outage. A watch whose key changes during an outage replays history. */
const holdMs = 9000;

async function measure({ client, proxy }: SimulatedClient, acquire: Acquire, callers: number, sessionCount: number) {
  const sessions = await Promise.all(Array.from({ length: sessionCount }, () => openSession(client, { ttl: "60s" })));
  await takeCounts();
  const firstRelease = sleep(holdMs);
  const hold = async (_: unknown, index: number): Promise<void> => {
    await sleep(index);
    const options = index % 5 === 4 ? { timeout: 1000 } : {};
    await using _held = await acquire(sessions[index % sessionCount]!, options, index).catch((error) => {
      assert.equal(error.code, "TIMEOUT");
      return undefined;
    });
    await firstRelease;
    // Holders leave in another order than they came.
    await sleep((index * 7) % 5);
  };
  const outage = async (): Promise<void> => {
    await sleep(4500);
    proxy.refuse();
    await sleep(1000);
    proxy.accept();
  };
  await Promise.all([outage(), ...Array.from({ length: callers }, hold)]);
  await Promise.all(sessions.map((session) => session.close()));
  return takeCounts();
}

for (const [kind, acquire] of Object.entries(kinds)) {
  for (const isShared of [true, false]) {
    simulate(`the cost of ${kind} is linear in the number of ${isShared ? "calls" : "sessions"}`, async (world) => {
      const started = await world.start();
      const few = await measure(started, acquire, 60, isShared ? 1 : 60);
      const many = await measure(started, acquire, 240, isShared ? 1 : 240);
      assert(
        [...many].some(([name, count]) => name.endsWith(" #attempt") && count >= 240),
        "V8 has counted nothing",
      );
      // Linear cost grows by a factor of 4, and quadratic cost by 16. Small counts vary too much to tell them apart.
      const quadratic = [...many].filter(([name, count]) => count > 10_000 && count > 10 * (few.get(name) ?? 0));
      assert.deepEqual(
        quadratic.map(([name, count]) => `${name}: ${few.get(name)}, then ${count}`),
        [],
      );
    });
  }
}
