// The servers under comparison.
import { execFileSync, spawnSync } from "node:child_process";
import { existsSync } from "node:fs";
import { resolve } from "node:path";
import { quorateProgram } from "../support/paths.ts";

export interface BenchTarget {
  /** Short, for column titles. */
  readonly name: string;
  readonly kind: "quorate" | "etcd";
  readonly program: string;
  readonly programArgs: readonly string[];
  readonly version: string;
}

/** Quorate, from this checkout or from another build's `dist/bin/quorate.js`. */
export function quorateTarget(name = "quorate", main = quorateProgram): BenchTarget {
  const path = resolve(main);
  if (!existsSync(path)) throw new Error(`there is no program ${path}`);
  const version = firstLine(process.execPath, [path, "--version"]);
  return { name, kind: "quorate", program: process.execPath, programArgs: [path], version };
}

/** @param folder The directory that contains `etcd`. */
export function etcdTarget(folder: string): BenchTarget {
  const program = resolve(folder, "etcd");
  if (!existsSync(program)) throw new Error(`there is no etcd in ${resolve(folder)}`);
  return { name: "etcd", kind: "etcd", program, programArgs: [], version: firstLine(program, ["--version"]) };
}

/** The flags of a benchmark that compares servers. */
export const targetFlags = {
  etcd: { type: "string" },
  baseline: { type: "string" },
  runs: { type: "string" },
  help: { type: "boolean" },
} as const;

/** This checkout, and then the checkout and the etcd that the flags name. */
export function targetsOf({ etcd, baseline }: { etcd?: string; baseline?: string }): BenchTarget[] {
  return [
    quorateTarget(),
    ...(baseline === undefined ? [] : [quorateTarget("baseline", resolve(baseline, "dist/bin/quorate.js"))]),
    ...(etcd === undefined ? [] : [etcdTarget(etcd)]),
  ];
}

export const commitOf = (checkout: string): string =>
  execFileSync("git", ["describe", "--always", "--dirty"], { cwd: checkout, encoding: "utf8" }).trim();

function firstLine(program: string, args: readonly string[]): string {
  const { stdout, status } = spawnSync(program, args, { encoding: "utf8" });
  if (status !== 0) throw new Error(`${program} ${args.join(" ")} failed`);
  return stdout.split("\n")[0]!.trim();
}

/** Both servers get a quota that is large enough for a long run of puts. */
export const commonArgs = ["--quota-backend-bytes", String(8 * 2 ** 30)];
/** A new member is ready only after it has caught up, which is slow with a million keys. */
export const joinWithinMs = 180_000;
