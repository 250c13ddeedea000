// The checks that the endurance run adds to those of the topology matrix. Pure functions, so that each has a unit test.
import { type Limits, seconds } from "../topology/checker.ts";
import { type EventOf, eventsOf, type History } from "../topology/history.ts";

/** The one fault that excuses no failed or slow call. */
export const deployFault = "deploy";

/** How much a resource may grow between the second and the last third of a run, in its own unit. */
const allowedGrowth = {
  "memory (MiB)": 8,
  descriptors: 6,
  "store (MiB)": 1,
  // The WAL grows and shrinks by whole segments.
  "WAL (MiB)": 16,
  "backups (MiB)": 1,
} as const;
export type UsageKind = keyof typeof allowedGrowth;

/** The samples of one resource of one process, at equal intervals. */
export interface Series {
  readonly subject: string;
  readonly kind: UsageKind;
  readonly values: number[];
}

/** Returns the p90 of each third of the samples, which ignores brief peaks and the low values after a restart. */
export function levelsOf({ values }: Series): [number, number, number] {
  const levelOf = (third: number): number => {
    const sorted = values.slice((values.length * third) / 3, (values.length * (third + 1)) / 3).sort((a, b) => a - b);
    return sorted[Math.floor(sorted.length * 0.9)] ?? Number.NaN;
  };
  return [levelOf(0), levelOf(1), levelOf(2)];
}

/** Returns one line for each resource that still grows after the first third, which is the warm-up. */
export function checkUsage(usage: readonly Series[]): string[] {
  return usage.flatMap((series) => {
    const [, second, last] = levelsOf(series);
    if (last - second <= allowedGrowth[series.kind]) return [];
    return [`${series.subject}: ${series.kind} grew from ${second.toFixed(1)} to ${last.toFixed(1)}`];
  });
}

export interface CallSummary {
  completed: number;
  failed: number;
  slowestMs: number;
}

/**
 * Assigns each call to the fault whose recovery window it ended in, or to "none". Outside the window of a member's fault,
 * no call may fail or take longer than a round.
 */
export function checkCalls(
  history: History,
  limits: Limits,
): { byFault: Map<string, CallSummary>; problems: string[] } {
  const faults = eventsOf(history, "fault");
  const byFault = new Map<string, CallSummary>();
  const problems: string[] = [];
  for (const event of history.events) {
    if (event.kind !== "completed" && event.kind !== "failed") continue;
    const latest = faults.findLast(({ atMs }) => atMs <= event.atMs);
    const fault = latest !== undefined && event.atMs - latest.atMs <= limits.maxRecoveryMs ? latest.fault : "none";
    const summary = byFault.get(fault) ?? { completed: 0, failed: 0, slowestMs: 0 };
    byFault.set(fault, summary);
    summary[event.kind] += 1;
    const durationMs = event.kind === "completed" ? event.atMs - event.startMs : 0;
    summary.slowestMs = Math.max(summary.slowestMs, durationMs);

    const isExcused = fault !== "none" && fault !== deployFault;
    // A fault does not excuse the time that a call had already waited.
    const unexcusedMs = isExcused ? durationMs - (event.atMs - latest!.atMs) : durationMs;
    const call = `${event.activity} of ${event.source}, ${describeTime(event.atMs, latest)},`;
    if (event.kind === "failed" && !isExcused) problems.push(`${call} failed: ${event.error}`);
    if (unexcusedMs > limits.maxRoundMs) problems.push(`${call} took ${seconds(durationMs)}`);
  }
  return { byFault, problems };
}

function describeTime(atMs: number, latest: EventOf<"fault"> | undefined): string {
  if (latest === undefined) return "before any fault";
  return `${seconds(atMs - latest.atMs)} after ${latest.fault} (${latest.target})`;
}

/** The messages that prove that the members' background work ran. */
const expectedMessages = [
  "saved backup",
  "pruned backup",
  "completed auto-compaction",
  "issued certificate",
  "renewed a client certificate",
];

/** Each kind of background work runs at least every five minutes. */
const maxWorkAgeMinutes = 10;

/** Counts the background work in the members' logs. Work that stopped before `end` is a problem, and so is any error. */
export function checkLog(lines: readonly string[], end: Date): { counts: Map<string, number>; problems: string[] } {
  const counts = new Map<string, number>();
  const problems = lines.filter((line) => /"level":"(error|panic|fatal)"/.test(line));
  const isRecent = (line: string): boolean =>
    end.getTime() - Date.parse(JSON.parse(line).ts) <= maxWorkAgeMinutes * 60_000;
  for (const message of expectedMessages) {
    const matches = lines.filter((line) => line.includes(`"msg":"${message}"`));
    counts.set(message, matches.length);
    if (!matches.some(isRecent))
      problems.push(`no member logged "${message}" in the last ${maxWorkAgeMinutes} minutes`);
  }
  return { counts, problems };
}
