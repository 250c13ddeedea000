// Records a V8 CPU profile of a member's main thread during a measurement.
import { existsSync, mkdtempSync, readFileSync, renameSync, rmSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { unbundledProgram } from "../../support/paths.ts";
import { sleep } from "../../support/wait.ts";
import { type ThreadUsage, threadUsageOf } from "../lib/process-usage.ts";
import type { MeasureHooks } from "../measure.ts";
import { type BenchTarget, quorateTarget } from "../target.ts";
import type { CpuProfile } from "./cpu-profile.ts";

const preload = fileURLToPath(new URL("preload.js", import.meta.url));
const profileTimeoutMs = 30_000;

export interface Recording<Measured> {
  readonly measured: Measured;
  readonly profile: CpuProfile;
  /** CPU time of the member's threads at the start and at the end. */
  readonly threadsBefore: readonly ThreadUsage[];
  readonly threadsAfter: readonly ThreadUsage[];
  /** The path of the saved profile. */
  readonly file: string;
}

/** @param name The name of the profile file in `dataRoot`. */
export async function recordProfile<Measured>(
  name: string,
  dataRoot: string,
  measure: (contender: BenchTarget, hooks: MeasureHooks) => Promise<Measured>,
): Promise<Recording<Measured>> {
  const folder = mkdtempSync(join(dataRoot, "profile-"));
  const file = join(folder, "profile");
  const plain = quorateTarget("quorate", unbundledProgram);
  const contender = {
    ...plain,
    programArgs: ["--import", preload, ...plain.programArgs],
    env: { QUORATE_BENCH_PROFILE: file },
  };
  let threadsBefore: readonly ThreadUsage[] = [];
  let threadsAfter: readonly ThreadUsage[] = [];
  try {
    const measured = await measure(contender, {
      onMeasure: ({ leaderPid }) => {
        process.kill(leaderPid, "SIGUSR2");
        threadsBefore = threadUsageOf(leaderPid);
      },
      onMeasured: async ({ leaderPid }) => {
        threadsAfter = threadUsageOf(leaderPid);
        process.kill(leaderPid, "SIGUSR2");
        await untilExists(file);
      },
    });
    const kept = join(dataRoot, `${name}.cpuprofile`);
    renameSync(file, kept);
    const profile = JSON.parse(readFileSync(kept, "utf8")) as CpuProfile;
    return { measured, profile, threadsBefore, threadsAfter, file: kept };
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

async function untilExists(file: string): Promise<void> {
  const deadlineMs = Date.now() + profileTimeoutMs;
  while (!existsSync(file)) {
    if (Date.now() > deadlineMs) throw new Error(`the member wrote no profile within ${profileTimeoutMs} ms`);
    await sleep(50);
  }
}
