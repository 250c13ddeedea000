// What a test needs from its machine. A test that lacks something is reported as skipped, which fails CI
// (`npm test -- --fail-on-skip`). No function here returns `undefined` for a missing program, because a test could then
// pass without checking anything.
import { execFileSync } from "node:child_process";
import { existsSync } from "node:fs";
import { delimiter, join } from "node:path";
import { isLongRun } from "./iterations.ts";

/** Options for `test` and `describe`. `skip` is the reason why the test cannot run. */
export interface Requirement {
  readonly skip: string | false;
}

/** etcdctl 3.5, whose output our CLI reproduces, is `$TEST_ETCDCTL_35`, or belongs to an etcd 3.5 under test. */
export type ProgramName =
  | "cc"
  | "curl"
  | "etcd"
  | "etcdctl"
  | "etcdctl 3.5"
  | "etcdutl"
  | "git"
  | "go"
  | "h2load"
  | "h2spec"
  | "haproxy"
  | "nginx"
  | "openssl"
  | "python3"
  | "script"
  | "ss"
  | "unshare";

function findProgram(name: ProgramName): string | undefined {
  const { PATH = "", QUORATE_ETCD_DIR = "", TEST_ETCDCTL_35 } = process.env;
  if (name === "etcdctl 3.5") return TEST_ETCDCTL_35 ?? (hasEtcdSeries("3.5") ? findProgram("etcdctl") : undefined);
  return [QUORATE_ETCD_DIR, ...PATH.split(delimiter)]
    .filter((dir) => dir !== "")
    .map((dir) => join(dir, name))
    .find(existsSync);
}

/** Skips a test unless all of the programs are installed: `test(title, requires("etcd"), body)`. */
export function requires(...names: readonly ProgramName[]): Requirement {
  const missing = names.filter((name) => findProgram(name) === undefined);
  return { skip: missing.length > 0 && `requires ${missing.join(", ")}` };
}

/**
 * Returns the path of a program in `$QUORATE_ETCD_DIR` or on PATH.
 * @throws Error if the program is not installed.
 */
export function programPath(name: ProgramName): string {
  const path = findProgram(name);
  if (path === undefined) throw new Error(`failed to find ${name}: it is not installed; see docs/CONTRIBUTING.md`);
  return path;
}

/**
 * Returns the version of the etcd under test, such as "3.7.5".
 * @throws Error if etcd is not installed.
 */
export function etcdVersion(): string {
  const output = execFileSync(programPath("etcd"), ["--version"], { encoding: "utf8" });
  return /etcd Version: (\S+)/.exec(output)![1]!;
}

/** Whether the etcd under test is of a release series, such as "3.7". */
export function hasEtcdSeries(series: string): boolean {
  return findProgram("etcd") !== undefined && etcdVersion().startsWith(`${series}.`);
}

/** Skips a test except in `npm test -- --long`. CI accepts this skip. */
export const longOnly: Requirement = { skip: !isLongRun && "runs with --long" };
