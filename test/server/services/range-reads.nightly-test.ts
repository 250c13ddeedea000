// Tests the scheduling of large range reads.
import assert from "node:assert/strict";
import { test } from "node:test";
import { systemClock } from "../../../lib/time/system-clock.ts";
import { ReplicaError } from "../../../server/core/replica/errors.ts";
import { keyRangeOf } from "../../../server/core/state/key-range.ts";
import { RangeRead } from "../../../server/core/state/range-read.ts";
import { isAbortError } from "../../../server/lib/abort.ts";
import { RangeReads } from "../../../server/services/grpc/range-reads.ts";
import { StoreBench } from "../core/state/store-bench.ts";

const keys = 9000;
const caller = { peer: "a", signal: new AbortController().signal };

const operationOf = (key: string, rangeEnd: string) =>
  ({
    kind: "range",
    range: keyRangeOf(key, rangeEnd),
    limit: 0,
    revision: 0,
    sortOrder: "none",
    sortTarget: "key",
    isSerializable: false,
    isKeysOnly: true,
    isCountOnly: false,
    minModRevision: 0,
    maxModRevision: 0,
    minCreateRevision: 0,
    maxCreateRevision: 0,
  }) as const;

/** A read of all keys that records when it starts and ends. */
class ObservedRead extends RangeRead {
  static inProgress = 0;
  static inProgressMax = 0;
  steps = 0;

  override step(maxRows: number): ReturnType<RangeRead["step"]> {
    if (this.steps++ === 0) ObservedRead.inProgress++;
    ObservedRead.inProgressMax = Math.max(ObservedRead.inProgressMax, ObservedRead.inProgress);
    const result = super.step(maxRows);
    if (result !== undefined) ObservedRead.inProgress--;
    return result;
  }
}

function fill(): StoreBench {
  const bench = new StoreBench();
  for (let i = 0; i < keys; i++) bench.put(`k${String(i).padStart(5, "0")}`);
  return bench;
}

test("large ranges run a few at a time and do not block a single-key read", async () => {
  const bench = fill();
  const reads = new RangeReads(systemClock);
  const all = Array.from({ length: 40 }, () => new ObservedRead(bench.machine.mvcc, operationOf("k", "l")));
  const answers = all.map((read) => Promise.resolve(reads.run(read, caller)));
  const single = bench.machine.readRange(operationOf("k00042", ""));
  const small = reads.run(single, caller);
  assert.equal((await small).count, 1);
  const results = await Promise.all(answers);
  for (const { count, keyValues } of results) assert.deepEqual([count, keyValues.length], [keys, keys]);
  assert(all.every(({ steps }) => steps >= keys / 1000));
  // Reads that took their first step immediately, plus the active ones.
  assert(ObservedRead.inProgressMax <= 8, `${ObservedRead.inProgressMax} at a time`);
});

test("a read restarts at the latest or requested revision after a snapshot is installed", async () => {
  const bench = fill();
  const { machine } = bench;
  const reads = new RangeReads(systemClock);
  const operation = operationOf("k", "l");
  const newest = Promise.resolve(reads.run(machine.readRange(operation), caller));
  const past = Promise.resolve(reads.run(machine.readRange({ ...operation, revision: 8000 }), caller));
  const gone = Promise.resolve(reads.run(machine.readRange({ ...operation, revision: 7000 }), caller));
  gone.catch(() => undefined);
  // The new state is later and partly compacted.
  bench.put("k-later");
  bench.compact(7500);
  machine.recordPosition();
  machine.reload();
  const { count, revision } = await newest;
  assert.deepEqual([count, revision], [keys + 1, machine.mvcc.currentRevision]);
  assert.equal((await past).count, 7999);
  await assert.rejects(gone, { code: "compacted" });
});

test("cancelled, excess and failing reads are rejected", async () => {
  const bench = fill();
  const reads = new RangeReads(systemClock);
  const readAll = () => bench.machine.readRange(operationOf("k", "l"));
  const gone = new AbortController();
  const first = reads.run(readAll(), caller);
  const abandoned = Promise.resolve(reads.run(readAll(), { peer: "a", signal: gone.signal }));
  gone.abort();
  await assert.rejects(abandoned, isAbortError);
  assert.equal((await first).count, keys);

  const overtaken = Promise.resolve(
    reads.run(bench.machine.readRange({ ...operationOf("k", "l"), revision: 3 }), caller),
  );
  bench.compact();
  assert.equal((await overtaken).count, 2, "compaction waits for admitted reads");

  let steps = 0;
  let isClosed = false;
  const damaged = {
    step(): undefined {
      if (++steps > 1) throw new Error("damaged");
    },
    pin: () => undefined,
    close: () => {
      isClosed = true;
    },
    responseBytes: 0,
    restart: (): never => assert.fail("its state was not replaced"),
  };
  await assert.rejects(Promise.resolve(reads.run<never>(damaged, caller)), /damaged/);
  assert(isClosed);

  const waiting: Promise<unknown>[] = [];
  const small = () => bench.machine.readRange(operationOf("k00001", ""));
  assert.throws(
    () => {
      for (let i = 0; i < 20_000; i++) {
        const outcome = reads.run(i < 10 ? readAll() : small(), caller);
        if (outcome instanceof Promise) waiting.push(outcome);
      }
    },
    (error) => error instanceof ReplicaError && error.code === "too-many-requests",
  );
  await Promise.all(waiting);
});

test("one client's reads neither delay others nor fill their queue, and large values count", async () => {
  const bench = new StoreBench();
  for (const key of ["large", "small"]) bench.put(key, "v".repeat(key === "large" ? 1_000_000 : 1));
  const reads = new RangeReads(systemClock);
  const read = (key: string) => bench.machine.readRange({ ...operationOf(key, ""), isKeysOnly: false });
  const order: string[] = [];
  const ask = async (peer: string, key: string): Promise<void> => {
    await reads.run(read(key), { ...caller, peer });
    order.push(peer);
  };
  const all: Promise<void>[] = [];
  for (let i = 0; i < 300; i++) all.push(ask("greedy", "large"));
  // Only a few values may have been read synchronously.
  await undefined;
  await undefined;
  assert(order.length < 10, `${order.length} large values in one turn`);
  all.push(ask("modest", "small"));
  await Promise.all(all);
  assert(order.indexOf("modest") < 50, `the modest one came after ${order.indexOf("modest")} others`);

  let refused = 0;
  const rest: Promise<void>[] = [];
  for (let i = 0; i < 6_000; i++) {
    rest.push(
      ask("greedy", "large").catch((error: unknown) => {
        assert(error instanceof ReplicaError && error.code === "too-many-requests");
        refused += 1;
      }),
    );
  }
  rest.push(ask("modest", "small"));
  await Promise.all(rest);
  assert(refused > 0);
});
