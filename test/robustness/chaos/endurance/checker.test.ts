import assert from "node:assert/strict";
import { test } from "node:test";
import type { HistoryEvent } from "../topology/history.ts";
import { checkCalls, checkLog, checkUsage, deployFault } from "./checker.ts";

const limits = { maxUnreportedAgeMs: 3000, maxRecoveryMs: 10_000, maxRoundMs: 2500 };

function problemsAfter(fault: string, call: HistoryEvent): string[] {
  const events: HistoryEvent[] = [
    { kind: "fault", fault, target: "x", connections: 1, source: "harness", atMs: 0 },
    call,
  ];
  return checkCalls({ instances: ["app1"], events }, limits).problems;
}

test("only the window of a member's fault excuses a failed call", () => {
  const failure = { kind: "failed", activity: "write", error: "TIMEOUT", source: "app1" } as const;
  assert.deepEqual(problemsAfter("kill", { ...failure, atMs: 9000 }), []);
  assert.deepEqual(problemsAfter("kill", { ...failure, atMs: 11_000 }), [
    "write of app1, 11.0 s after kill (x), failed: TIMEOUT",
  ]);
  assert.equal(problemsAfter("kill", { ...failure, atMs: -1 }).length, 1);
  assert.equal(problemsAfter(deployFault, { ...failure, atMs: 100 }).length, 1);
});

test("only the window of a member's fault excuses a stall", () => {
  const read = { kind: "completed", activity: "read", source: "app1" } as const;
  assert.deepEqual(problemsAfter("kill", { ...read, startMs: 0, atMs: 9000 }), []);
  assert.equal(problemsAfter("kill", { ...read, startMs: -3000, atMs: 100 }).length, 1);
  assert.deepEqual(problemsAfter("kill", { ...read, startMs: 9000, atMs: 11_000 }), []);
  assert.deepEqual(problemsAfter("kill", { ...read, startMs: 8000, atMs: 11_000 }), [
    "read of app1, 11.0 s after kill (x), took 3.0 s",
  ]);
});

test("steady growth is a leak, but a warm-up or a brief peak is not", () => {
  const problemsOf = (valueAt: (index: number) => number): string[] =>
    checkUsage([{ subject: "m1", kind: "descriptors", values: Array.from({ length: 90 }, (_, at) => valueAt(at)) }]);
  const leak = (at: number): number => at;
  const warmUp = (at: number): number => Math.min(at, 30);
  const peak = (at: number): number => (at === 80 ? 500 : 30);
  assert.deepEqual(problemsOf(leak), ["m1: descriptors grew from 57.0 to 87.0"]);
  assert.deepEqual(problemsOf(warmUp), []);
  assert.deepEqual(problemsOf(peak), []);
  assert.equal(checkUsage([{ subject: "m1", kind: "descriptors", values: [] }]).length, 1);
});

test("an error in a log is a problem, and so is background work that has stopped or never ran", () => {
  const lines = [
    '{"level":"error","ts":"2026-01-01T00:00:00Z","msg":"failed to renew certificates"}',
    '{"level":"info","ts":"2026-01-01T00:30:00Z","msg":"pruned backup"}',
    '{"level":"info","ts":"2026-01-01T00:55:00Z","msg":"saved backup"}',
  ];
  const problems = checkLog(lines, new Date("2026-01-01T01:00:00Z")).problems.join();
  assert.match(problems, /failed to renew.*"pruned backup".*"completed auto-compaction"/);
  assert.doesNotMatch(problems, /saved backup/);
});
