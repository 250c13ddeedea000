// Data directories that are loaded once per server and copied for each run.
import { createHash } from "node:crypto";
import { existsSync, renameSync, rmSync } from "node:fs";
import { join } from "node:path";
import type { BenchTarget } from "../target.ts";
import { Cluster, type Setup } from "./cluster.ts";

export interface DataSet {
  readonly keys: number;
  readonly valueBytes: number;
  readonly loadStep: "load" | "load-batched";
}

export const mainDataSet: DataSet = { keys: 200_000, valueBytes: 1024, loadStep: "load" };
export const joinDataSet: DataSet = { keys: 1_000_000, valueBytes: 256, loadStep: "load-batched" };

export const flagsOf = ({ keys, valueBytes }: DataSet): string[] => [`-keys=${keys}`, `-value-bytes=${valueBytes}`];

export function directoryOf(dataRoot: string, target: BenchTarget, { keys }: DataSet): string {
  const digest = createHash("sha256").update([target.program, ...target.programArgs].join(" "));
  return join(dataRoot, `loaded-${target.kind}-${digest.digest("hex").slice(0, 8)}-${keys}`);
}

export async function load(setup: Setup, dataSet: DataSet, directory: string, reusesData: boolean): Promise<void> {
  if (reusesData && existsSync(directory)) return;
  process.stderr.write(`loading ${dataSet.keys} keys into ${setup.target.name}: ${directory}\n`);
  await using cluster = await Cluster.plan({ ...setup, mode: "plain" }, 1);
  const member = cluster.members[0]!;
  await member.start();
  await cluster.step(dataSet.loadStep, flagsOf(dataSet));
  // A graceful stop flushes everything.
  await member.stop();
  rmSync(directory, { recursive: true, force: true });
  renameSync(member.dataDir, directory);
}
