// Measures the CPU time from process start to the "ready" log line.

import { untilQuiet } from "../lib/quiet.ts";
import { type Spread, spreadOf } from "../lib/statistics.ts";
import { formatShort } from "../lib/text-table.ts";
import { quorateTarget, RunningTarget } from "../target.ts";

/** The performance target. */
const cpuSecondsMax = 0.5;

export interface StartUpFigures {
  readonly cpuSeconds: Spread;
  readonly wallMs: Spread;
  readonly memoryMib: Spread;
}

export async function benchStartUp(options: {
  readonly dataRoot: string;
  readonly runs: number;
  readonly quietSeconds: number;
}): Promise<StartUpFigures> {
  const cpuSeconds: number[] = [];
  const wallMs: number[] = [];
  const memoryMib: number[] = [];
  const contender = quorateTarget();
  for (let run = 0; run < options.runs; run++) {
    await untilQuiet(options.quietSeconds);
    const startMs = performance.now();
    await using running = await RunningTarget.start(contender, { members: 1, dataRoot: options.dataRoot });
    cpuSeconds.push(running.cpuSeconds());
    wallMs.push(performance.now() - startMs);
    memoryMib.push(running.peakMemoryBytes() / 2 ** 20);
  }
  return { cpuSeconds: spreadOf(cpuSeconds), wallMs: spreadOf(wallMs), memoryMib: spreadOf(memoryMib) };
}

export function formatStartUp({ cpuSeconds, wallMs, memoryMib }: StartUpFigures): string {
  const { median, min, max } = cpuSeconds;
  return (
    `Startup with an empty data directory, until ready: ${formatShort(median)} s of CPU ` +
    `(${formatShort(min)}..${formatShort(max)}; aim: below ${cpuSecondsMax}), ${formatShort(wallMs.median)} ms, ` +
    `${formatShort(memoryMib.median)} MiB resident`
  );
}
