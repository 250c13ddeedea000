// Tests the profile analysis on small hand-written profiles.
import assert from "node:assert/strict";
import { test } from "node:test";
import { type CpuProfile, selfTimes, selfTimesByPart } from "./cpu-profile.ts";
import { longestTurns } from "./longest-turns.ts";

const frame = (functionName: string, url: string, lineNumber = 0) => ({ functionName, url, lineNumber });

const profile: CpuProfile = {
  nodes: [
    { id: 1, callFrame: frame("(root)", "") },
    { id: 2, callFrame: frame("put", "file:///top/dist/server/state/apply-kv.js", 9) },
    // The same function, called from elsewhere.
    { id: 3, callFrame: frame("put", "file:///top/dist/server/state/apply-kv.js", 9) },
    { id: 4, callFrame: frame("", "file:///top/dist/server/wal/wal.js", 4) },
    { id: 5, callFrame: frame("inc", "file:///top/node_modules/prom-client/lib/counter.js", 1) },
    { id: 6, callFrame: frame("(garbage collector)", "") },
    { id: 7, callFrame: frame("writeBuffer", "") },
    { id: 8, callFrame: frame("onread", "node:internal/stream_base_commons", 3) },
  ],
  samples: [2, 3, 2, 4, 5, 6, 7, 8],
  // Clocks of different cores can disagree. A negative delta counts as zero.
  timeDeltas: [100, 200, -50, 40, 30, 20, 10, 5],
};

test("self time is summed by function across call sites", () => {
  assert.deepEqual(selfTimes(profile, "/top"), [
    { name: "put", place: "dist/server/state/apply-kv.js:10", micros: 300 },
    { name: "(anonymous)", place: "dist/server/wal/wal.js:5", micros: 40 },
    { name: "inc", place: "node_modules/prom-client/lib/counter.js:2", micros: 30 },
    { name: "(garbage collector)", place: "", micros: 20 },
    { name: "writeBuffer", place: "", micros: 10 },
    { name: "onread", place: "node:internal/stream_base_commons:4", micros: 5 },
  ]);
});

test("self time is summed by module", () => {
  const parts = selfTimesByPart(selfTimes(profile, "/top")).map(({ name, micros }) => [name, micros]);
  assert.deepEqual(parts, [
    ["server/state", 300],
    ["server/wal", 40],
    ["node_modules/prom-client", 30],
    ["(garbage collector)", 20],
    ["native", 10],
    ["node", 5],
  ]);
});

test("event loop turns are delimited by idle time and by their entry callback", () => {
  const nodes = [
    { id: 1, callFrame: frame("(root)", ""), children: [2, 3, 4, 7] },
    { id: 2, callFrame: frame("(idle)", "") },
    { id: 3, callFrame: frame("(garbage collector)", "") },
    { id: 4, callFrame: frame("processTimers", "node:internal/timers", 503), children: [5] },
    { id: 5, callFrame: frame("sweep", "file:///top/dist/server/state/mvcc/mvcc-store.js", 9), children: [6] },
    { id: 6, callFrame: frame("remove", "file:///top/dist/server/storage/buffered-backend.js", 4) },
    { id: 7, callFrame: frame("processImmediate", "node:internal/timers", 437) },
  ];
  // Garbage collection counts toward the turn that it interrupts, and toward none after idle time.
  const samples = [6, 3, 5, 2, 3, 6, 7];
  const turns = longestTurns({ nodes, samples, timeDeltas: [50, 10, 40, 900, 5, 30, 60] }, "/top", 2);
  assert.deepEqual(
    turns.map(({ start, micros }) => [start, micros]),
    [
      ["processTimers", 100],
      ["processImmediate", 60],
    ],
  );
  assert.deepEqual(turns[0]?.inclusive, [
    { name: "sweep", place: "dist/server/state/mvcc/mvcc-store.js:10", micros: 90 },
    { name: "remove", place: "dist/server/storage/buffered-backend.js:5", micros: 50 },
  ]);
});
