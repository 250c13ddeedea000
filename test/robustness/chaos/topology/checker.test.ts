// The checker of the topology matrix accepts a healthy history, and finds each violation that is added to it.
import assert from "node:assert/strict";
import { test } from "node:test";
import { check, type Limits, type ViolationKind } from "./checker.ts";
import { topologyFaults } from "./faults.ts";
import {
  type HarnessReport,
  type HistoryEvent,
  type InstanceReport,
  instanceActivities,
  sharedActivities,
  views,
} from "./history.ts";
import { formatTable, listProblems, replaceTable } from "./report.ts";
import { topologies } from "./topologies.ts";

const limits: Limits = { maxUnreportedAgeMs: 4000, maxRecoveryMs: 6000, maxRoundMs: 2500 };
const instances = ["a", "b"];

const at = (atMs: number, source: string, report: InstanceReport | HarnessReport): HistoryEvent => ({
  ...report,
  source,
  atMs,
});

/** All work of one second. Tokens, revisions, versions and IDs equal the number of the second. */
function workOf(second: number): HistoryEvent[] {
  const startMs = second * 1000;
  const id = String(second);
  const reports: InstanceReport[] = [
    { kind: "held", resource: "lock", token: second },
    { kind: "fenced", resource: "lock", token: second, revision: second },
    { kind: "written", ids: [id] },
    { kind: "enqueued", id },
    { kind: "jobDone", id },
    { kind: "slot", scheduledAt: id },
    ...sharedActivities.map((activity) => ({ kind: "completed", activity, startMs }) as const),
    ...views.map((view) => ({ kind: "published", view, version: second, startMs }) as const),
  ];
  const ofEachInstance: InstanceReport[] = [
    ...instanceActivities.map((activity) => ({ kind: "completed", activity, startMs }) as const),
    ...views.map((view) => ({ kind: "sample", view, version: second, staleForMs: 0 }) as const),
  ];
  return [
    ...reports.map((report) => at(startMs + 100, "a", report)),
    ...instances.flatMap((source) => ofEachInstance.map((report) => at(startMs + 200, source, report))),
  ];
}

const allSeconds = Array.from({ length: 30 }, (_, second) => second);
const fault = { kind: "fault", fault: "member-hung", target: "m1", connections: 1 } as const;
const healthy: readonly HistoryEvent[] = [
  ...allSeconds.flatMap(workOf),
  at(10_000, "harness", fault),
  at(10_000, "harness", { kind: "mustRecover" }),
  at(30_000, "harness", { kind: "stored", writes: allSeconds.map(String), jobs: allSeconds.map(String) }),
];

const verdictOf = (events: readonly HistoryEvent[]) => check({ instances, events }, limits);
const kindsOf = (events: readonly HistoryEvent[]) => verdictOf(events).violations.map(({ kind }) => kind);

/** The healthy history, in which instance b completes no write that begins in these seconds. */
const withoutWrites = (isStalled: (second: number) => boolean): HistoryEvent[] =>
  healthy.filter(
    (event) =>
      !(event.kind === "completed" && event.activity === "write" && event.source === "b") ||
      !isStalled(event.startMs / 1000),
  );

test("a healthy history has no violation, in any order of arrival", () => {
  const expected = { violations: [], recoveryMs: new Map([["member-hung", 200]]), unreportedAgeMs: 0 };
  assert.deepEqual(verdictOf(healthy), expected);
  assert.deepEqual(verdictOf(healthy.toReversed()), expected);
});

const violations: readonly [ViolationKind, string, InstanceReport | HarnessReport][] = [
  ["two holders", "an earlier holder", { kind: "held", resource: "lock", token: 19 }],
  ["two holders", "a shared token", { kind: "held", resource: "lock", token: 20 }],
  ["fencing order", "a write with an old token", { kind: "fenced", resource: "lock", token: 19, revision: 20.5 }],
  ["lost write", "a write that is not stored", { kind: "written", ids: ["20", "other"] }],
  ["lost job", "a job without a result", { kind: "enqueued", id: "other" }],
  ["job done twice", "a second acknowledgement", { kind: "jobDone", id: "20" }],
  ["slot run twice", "a second run", { kind: "slot", scheduledAt: "20" }],
  ["foreign key", "a decoy that was read", { kind: "foreignAccess", access: "read shop/environment" }],
  [
    "unreported staleness",
    "a view that claims to be current",
    { kind: "sample", view: "resolver", version: 15, staleForMs: 0 },
  ],
  ["unreported staleness", "an understated age", { kind: "sample", view: "observer", version: 10, staleForMs: 5000 }],
  ["lost session", "a lost session", { kind: "sessionLost", error: "deadline" }],
  ["failed call", "a failed call by name", { kind: "failed", activity: "call", error: "NO_INSTANCES" }],
  ["failed burst", "a failed put", { kind: "burst", startMs: 20_000, failures: 1, error: "TIMEOUT" }],
  ["crash", "an exit", { kind: "crashed", error: "status 1" }],
];
for (const [kind, what, report] of violations) {
  test(`the checker reports ${what} as "${kind}"`, () => {
    const found = verdictOf([...healthy, at(20_500, "b", report)]).violations;
    assert.deepEqual(
      found.map((violation) => [violation.kind, violation.fault]),
      [[kind, "member-hung"]],
    );
  });
}

test("the lock and the election have separate tokens", () => {
  const leads = (atMs: number, token: number) => at(atMs, "b", { kind: "held", resource: "election", token });
  assert.deepEqual(kindsOf([...healthy, leads(20_500, 2)]), []);
  assert.deepEqual(kindsOf([...healthy, leads(20_500, 2), leads(20_600, 1)]), ["two holders"]);
});

test("a view may lag within the bound, and by any age that it reports", () => {
  const verdict = verdictOf([
    ...healthy,
    at(20_500, "b", { kind: "sample", view: "configuration", version: 16, staleForMs: 0 }),
    at(20_600, "b", { kind: "sample", view: "configuration", version: 1, staleForMs: 18_000 }),
  ]);
  assert.deepEqual(verdict.violations, []);
  assert.equal(verdict.unreportedAgeMs, 3400);
});

test("only the frozen instance may lose its session", () => {
  const frozen = [...healthy, at(20_000, "harness", { ...fault, fault: "application-frozen", frozenInstance: "b" })];
  assert.deepEqual(kindsOf([...frozen, at(21_000, "b", { kind: "sessionLost", error: "" })]), []);
  assert.deepEqual(kindsOf([...frozen, at(21_000, "a", { kind: "sessionLost", error: "" })]), ["lost session"]);
});

test("recovery waits for the slowest activity of any instance", () => {
  const brief = verdictOf(withoutWrites((second) => second >= 10 && second < 13));
  assert.deepEqual([brief.violations, brief.recoveryMs.get("member-hung")], [[], 3200]);
  const slow = verdictOf(withoutWrites((second) => second >= 10 && second < 17));
  assert.match(slow.violations[0]?.detail ?? "", /7\.2 s.*write of b/);
  assert.deepEqual(kindsOf(withoutWrites((second) => second >= 10)), ["slow recovery"]);
});

test("one success between two stalls is no recovery", () => {
  assert.deepEqual(kindsOf(withoutWrites((second) => second > 10 && second < 17)), ["slow recovery"]);
});

test("a view that stays stale has not recovered", () => {
  const stale = healthy.map((event) => (event.kind === "sample" ? { ...event, staleForMs: 1 } : event));
  assert.deepEqual(kindsOf(stale), ["slow recovery"]);
});

test("a fault that reached no client, or an empty history, does not pass", () => {
  const unused = healthy.map((event) => (event.kind === "fault" ? { ...event, connections: 0 } : event));
  assert.deepEqual(kindsOf(unused), ["not exercised"]);
  assert.deepEqual(kindsOf([]), ["not exercised"]);
});

test("the table shows violations and incomplete rows, and replaces the previous one in a page", () => {
  const events = [...healthy, at(20_500, "b", { kind: "sessionLost", error: "deadline" })];
  const row = { topology: topologies[0]!, history: { instances, events }, faults: ["member-hung"] };
  const results = [
    { ...row, security: "plain", verdict: verdictOf(events) },
    { ...row, security: "secure", verdict: new Error("no leader") },
  ] as const;
  const columns = topologyFaults.filter(({ name }) => name.endsWith("-hung"));
  assert.deepEqual(formatTable(results, columns).split("\n").slice(2), [
    "| Direct | no | 0.2 s, **lost session** | n/a | 0.0 s | **failed** |",
    "| Direct | yes | ? | ? | ? | **incomplete** |",
  ]);
  assert.equal(listProblems(results).length, 2);
  const page = (table: string): string => `a\n<!-- matrix:start -->\n\n${table}\n\n<!-- matrix:end -->\nb\n`;
  assert.equal(replaceTable(page("old"), "new"), page("new"));
  assert.throws(() => replaceTable("no markers", "new"), /failed to write the table/);
});
