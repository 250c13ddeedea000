// Profiles the measured interval of one row on Quorate. Prints self time by function and module, and CPU time by
// thread.
import { repositoryRoot } from "../../support/paths.ts";
import type { ThreadUsage } from "../lib/process-usage.ts";
import { formatShape, type Shape } from "../lib/shape.ts";
import { formatCount, formatShort, formatTable } from "../lib/text-table.ts";
import { type MeasureOptions, measure } from "../measure.ts";
import type { Row } from "../rows.ts";
import { type SelfTime, selfTimes, selfTimesByPart } from "./cpu-profile.ts";
import { recordProfile } from "./record.ts";

const functionsShown = 40;

export interface ProfileOptions extends MeasureOptions {
  /** Whether auth is enabled. */
  readonly accounts: boolean;
}

/** Runs the row and returns the report. The profile is kept in the data directory for other tools. */
export async function profileRow(row: Row, shape: Shape, options: ProfileOptions): Promise<string> {
  const name = `${row.name}-${formatShape(shape)}`;
  const recording = await recordProfile(name, options.dataRoot, (contender, hooks) =>
    measure({ ...contender, hasAccounts: options.accounts }, row, shape, 1, options, hooks),
  );
  const { measured, profile, threadsBefore, threadsAfter, file } = recording;
  const times = selfTimes(profile, repositoryRoot);
  return [
    `${row.name} ${formatShape(shape)}: ${formatCount(measured.operationsPerSecond)} operations/s with the profiler on, ` +
      `p50 ${formatShort(measured.p50Ms)} ms, p99 ${formatShort(measured.p99Ms)} ms, ` +
      `${formatShort(measured.cpuMicrosPerOperation)} us of CPU for each, loop delay ${formatShort(measured.loopDelayMaxMs)} ms`,
    `Threads of the member\n\n${formatThreads(threadsBefore, threadsAfter, measured.seconds)}`,
    `Main thread, self time by module\n\n${formatTimes(selfTimesByPart(times), measured.operations, 25)}`,
    `Main thread, self time by function\n\n${formatTimes(times, measured.operations, functionsShown)}`,
    `Full profile: ${file}`,
  ].join("\n\n");
}

function formatTimes(times: readonly SelfTime[], operations: number, shown: number): string {
  const total = times.reduce((sum, { micros }) => sum + micros, 0);
  return formatTable(
    [{ title: "%" }, { title: "us/op" }, { title: "what", align: "left" }, { title: "where", align: "left" }],
    times
      .slice(0, shown)
      .map(({ name, place, micros }) => [
        ((micros / total) * 100).toFixed(1),
        formatShort(micros / operations),
        name,
        place,
      ]),
  );
}

/** Formats the threads that used CPU, in descending order. Unlabeled threads with the same name are summed. */
function formatThreads(before: readonly ThreadUsage[], after: readonly ThreadUsage[], seconds: number): string {
  const used = after
    .map(({ threadId, name, cpuSeconds }) => ({
      threadId,
      name,
      cpuSeconds: cpuSeconds - (before.find((thread) => thread.threadId === threadId)?.cpuSeconds ?? 0),
    }))
    .filter(({ cpuSeconds }) => cpuSeconds > 0)
    .sort((a, b) => b.cpuSeconds - a.cpuSeconds);
  return formatTable(
    [{ title: "% of a core" }, { title: "thread" }, { title: "name", align: "left" }],
    used.map(({ threadId, name, cpuSeconds }) => [((cpuSeconds / seconds) * 100).toFixed(0), String(threadId), name]),
  );
}
