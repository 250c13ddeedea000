// Checks the history of one row of the matrix. A pure function, so that each violation has a unit test.
import { type EventOf, eventsOf, type History, views } from "./history.ts";
import { recoveryFrom } from "./recovery.ts";

export interface Limits {
  /** How much older a view may be than its `staleForMs()` reports. */
  readonly maxUnreportedAgeMs: number;
  readonly maxRecoveryMs: number;
  /** The longest round of the application's work that counts as normal operation. */
  readonly maxRoundMs: number;
}

export type ViolationKind =
  | "two holders"
  | "fencing order"
  | "lost write"
  | "lost job"
  | "job done twice"
  | "slot run twice"
  | "foreign key"
  | "unreported staleness"
  | "slow recovery"
  | "lost session"
  | "failed call"
  | "failed burst"
  | "crash"
  | "not exercised";

interface Finding {
  readonly kind: ViolationKind;
  readonly atMs: number;
  readonly detail: string;
}

export interface Violation {
  readonly kind: ViolationKind;
  /** The most recent fault, or `undefined` before the first. */
  readonly fault: string | undefined;
  /** The first occurrence. */
  readonly detail: string;
  readonly count: number;
}

export interface Verdict {
  /** One entry for each kind and fault. */
  readonly violations: readonly Violation[];
  /** The longest recovery from each fault, or the duration of its burst. `Infinity` if there was no recovery. */
  readonly recoveryMs: ReadonlyMap<string, number>;
  /** The most by which a view was older than it reported. */
  readonly unreportedAgeMs: number;
}

export const seconds = (ms: number): string => `${(ms / 1000).toFixed(1)} s`;

/** Tokens increase with each holder, so a lower token after a higher one means that two holders overlapped. */
function* checkOwnership(history: History): Generator<Finding> {
  const orders = [
    ["two holders", eventsOf(history, "held")],
    ["fencing order", eventsOf(history, "fenced").sort((a, b) => a.revision - b.revision)],
  ] as const;
  for (const [kind, events] of orders) {
    const newest = new Map<string, { readonly token: number; readonly source: string }>();
    for (const event of events) {
      const { resource, token, source, atMs } = event;
      const other = newest.get(resource);
      if (other === undefined || token > other.token) newest.set(resource, event);
      else if (token < other.token || source !== other.source) {
        const detail = `${source} had the ${resource} with token ${token} after ${other.source} with token ${other.token}`;
        yield { kind, atMs, detail };
      }
    }
  }
}

function* checkDurability(history: History): Generator<Finding> {
  const stored = eventsOf(history, "stored");
  const writes = new Set(stored.flatMap((event) => event.writes));
  const jobs = new Set(stored.flatMap((event) => event.jobs));
  for (const { ids, atMs } of eventsOf(history, "written")) {
    for (const id of ids) if (!writes.has(id)) yield { kind: "lost write", atMs, detail: `${id} is not stored` };
  }
  for (const { id, atMs } of eventsOf(history, "enqueued")) {
    if (!jobs.has(id)) yield { kind: "lost job", atMs, detail: `${id} has no result` };
  }
}

function* checkRepeats(history: History): Generator<Finding> {
  const jobs = new Set<string>();
  // A job may be delivered twice, but only one worker's acknowledgement may succeed.
  for (const { id, source, atMs } of eventsOf(history, "jobDone")) {
    if (jobs.has(id)) yield { kind: "job done twice", atMs, detail: `${source} acknowledged ${id} again` };
    jobs.add(id);
  }
  const slots = new Set<string>();
  for (const { scheduledAt, source, atMs } of eventsOf(history, "slot")) {
    if (slots.has(scheduledAt)) yield { kind: "slot run twice", atMs, detail: `${source} ran ${scheduledAt} again` };
    slots.add(scheduledAt);
  }
}

/** Checks the events that are violations by themselves. Only a frozen instance excuses some of them. */
function* checkReports(history: History, faultAt: (atMs: number) => EventOf<"fault"> | undefined): Generator<Finding> {
  for (const event of history.events) {
    const { source, atMs } = event;
    if (event.kind === "foreignAccess") yield { kind: "foreign key", atMs, detail: `${source}: ${event.access}` };
    if (event.kind === "crashed") yield { kind: "crash", atMs, detail: event.error };
    if (event.kind === "burst" && event.failures > 0)
      yield { kind: "failed burst", atMs, detail: `${event.failures} puts failed: ${event.error}` };
    if (event.kind === "sessionLost" && faultAt(atMs)?.frozenInstance !== source)
      yield { kind: "lost session", atMs, detail: `${source}: ${event.error}` };
    // Calls by name need no cluster, and a call to a frozen instance is retried on another.
    if (event.kind === "failed" && event.activity === "call" && faultAt(atMs)?.frozenInstance !== source)
      yield { kind: "failed call", atMs, detail: `${source}: ${event.error}` };
  }
}

/** Rejects a history that would pass only because nothing happened in it. */
function* checkCoverage(history: History): Generator<Finding> {
  const faults = eventsOf(history, "fault");
  for (const { fault, atMs } of faults) {
    if (!faults.some((other) => other.fault === fault && other.connections > 0))
      yield { kind: "not exercised", atMs, detail: "no client was connected to any target" };
  }
  for (const kind of ["held", "fenced", "written", "jobDone", "slot", "published", "sample", "mustRecover", "stored"]) {
    if (!history.events.some((event) => event.kind === kind))
      yield { kind: "not exercised", atMs: Number.NEGATIVE_INFINITY, detail: `the history has no ${kind} event` };
  }
}

/** The age of a view is the time since the first acknowledged change that it lacks. */
function* unreportedAges(history: History): Generator<{ readonly sample: EventOf<"sample">; readonly ageMs: number }> {
  for (const view of views) {
    const newestFirst = <T extends { readonly view: string; readonly version: number }>(events: T[]): T[] =>
      events.filter((event) => event.view === view).sort((a, b) => b.version - a.version);
    const changes = newestFirst(eventsOf(history, "published"));
    let next = 0;
    let outdatedSinceMs = Number.POSITIVE_INFINITY;
    for (const sample of newestFirst(eventsOf(history, "sample"))) {
      for (; next < changes.length && changes[next]!.version > sample.version; next++)
        outdatedSinceMs = Math.min(outdatedSinceMs, changes[next]!.atMs);
      if (sample.atMs > outdatedSinceMs) yield { sample, ageMs: sample.atMs - outdatedSinceMs };
    }
  }
}

function summarize(findings: readonly Finding[], faultAt: (atMs: number) => EventOf<"fault"> | undefined): Violation[] {
  const violations = new Map<string, Violation>();
  for (const { kind, atMs, detail } of findings) {
    const fault = faultAt(atMs);
    const key = `${kind}/${fault?.fault}`;
    const context = fault === undefined ? "" : ` (${seconds(atMs - fault.atMs)} after the fault of ${fault.target})`;
    const first = violations.get(key) ?? { kind, fault: fault?.fault, detail: detail + context, count: 0 };
    violations.set(key, { ...first, count: first.count + 1 });
  }
  return [...violations.values()];
}

export function check(history: History, limits: Limits): Verdict {
  const faults = eventsOf(history, "fault");
  const faultAt = (atMs: number): EventOf<"fault"> | undefined => faults.findLast((fault) => fault.atMs <= atMs);
  const findings = [
    ...checkOwnership(history),
    ...checkDurability(history),
    ...checkRepeats(history),
    ...checkReports(history, faultAt),
    ...checkCoverage(history),
  ];

  const ages = [...unreportedAges(history)].map((age) => ({ ...age, excessMs: age.ageMs - age.sample.staleForMs }));
  // The worst comes first, because the summary shows only one.
  ages.sort((a, b) => b.excessMs - a.excessMs);
  for (const { sample, ageMs } of ages.filter(({ excessMs }) => excessMs > limits.maxUnreportedAgeMs)) {
    const detail = `the ${sample.view} of ${sample.source} was ${seconds(ageMs)} old and reported ${seconds(sample.staleForMs)}`;
    findings.push({ kind: "unreported staleness", atMs: sample.atMs, detail });
  }

  const recoveryMs = new Map<string, number>();
  const recordRecovery = (fromMs: number, endMs: number): void => {
    const fault = faultAt(fromMs)?.fault;
    if (fault !== undefined) recoveryMs.set(fault, Math.max(recoveryMs.get(fault) ?? 0, endMs - fromMs));
  };
  for (const { startMs, atMs } of eventsOf(history, "burst")) recordRecovery(startMs, atMs);
  for (const { atMs, without, delayMs = 0 } of eventsOf(history, "mustRecover")) {
    const { endMs, slowest } = recoveryFrom(history, atMs, limits.maxRoundMs, without);
    recordRecovery(atMs, endMs);
    if (endMs - atMs <= limits.maxRecoveryMs + delayMs) continue;
    const outcome = Number.isFinite(endMs) ? `recovered after ${seconds(endMs - atMs)}` : "never recovered";
    findings.push({ kind: "slow recovery", atMs, detail: `${outcome}; slowest: ${slowest}` });
  }

  return { violations: summarize(findings, faultAt), recoveryMs, unreportedAgeMs: Math.max(0, ages[0]?.excessMs ?? 0) };
}
