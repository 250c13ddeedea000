// Runs nghttp2's h2load and parses its output. h2load counts HTTP status 200 as success, which includes failed gRPC
// calls, so callers must verify the responses separately.
import { spawnSync } from "node:child_process";
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { mustRun } from "../support/process.ts";
import { Histogram } from "./lib/histogram.ts";
import type { Shape } from "./lib/shape.ts";
import type { UnaryWork } from "./load/load-spec.ts";

let isFound: boolean | undefined;

export function hasH2load(): boolean {
  isFound ??= spawnSync("h2load", ["--version"]).status === 0;
  return isFound;
}

export interface H2loadRun {
  readonly endpoint: string;
  readonly token?: string | undefined;
  readonly shape: Shape;
  readonly work: UnaryWork;
  readonly seconds: number;
}

export interface H2loadResult {
  readonly operations: number;
  readonly requestsPerSecond: number;
  /** Requests that h2load reports as failed. */
  readonly failed: number;
  /** Bytes of response bodies. */
  readonly bodyBytes: number;
  readonly latency: Histogram;
  readonly cpuSeconds: number;
}

/** Runs one load on one thread. */
export async function runH2load({ endpoint, token, shape, work, seconds }: H2loadRun): Promise<H2loadResult> {
  // Percentiles require the per-request log. Keep it in memory, so that it does not compete for the server's disk.
  const folder = mkdtempSync(join(existsSync("/dev/shm") ? "/dev/shm" : tmpdir(), "quorate-bench-h2load-"));
  try {
    const bodyFile = join(folder, "body");
    const logFile = join(folder, "log");
    writeFileSync(bodyFile, frame(Buffer.from(work.message, "base64")));
    const args = [
      ...["--clients", String(shape.connections), "--max-concurrent-streams", String(shape.streams)],
      ...["--threads", "1", "--duration", `${Math.round(seconds * 1000)}ms`, "--data", bodyFile, "--log-file", logFile],
      ...["--header", "content-type: application/grpc", "--header", "te: trailers"],
      ...(token === undefined ? [] : ["--header", `token: ${token}`]),
      endpoint + work.path,
    ];
    const { output, errors } = await runTimed("h2load", args);
    const summary = parseH2load(output);
    const latency = new Histogram();
    addLog(readFileSync(logFile, "latin1"), latency);
    return { ...summary, latency, cpuSeconds: parseTimes(errors) };
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

/** Adds the gRPC length prefix. */
function frame(message: Buffer): Buffer {
  const prefix = Buffer.alloc(5);
  prefix.writeUInt32BE(message.length, 1);
  return Buffer.concat([prefix, message]);
}

/** Runs a program in a shell that appends the program's CPU time to stderr. */
async function runTimed(program: string, args: readonly string[]): Promise<{ output: string; errors: string }> {
  const script = '"$0" "$@"; status=$?; times >&2; exit $status';
  const { stdout, stderr } = await mustRun("sh", ["-c", script, program, ...args]);
  return { output: stdout, errors: stderr };
}

export function parseH2load(output: string): Omit<H2loadResult, "latency" | "cpuSeconds"> {
  const find = (pattern: RegExp): number => {
    const match = pattern.exec(output)?.[1];
    if (match === undefined) throw new Error(`failed to parse the output of h2load:\n${output}`);
    return Number(match);
  };
  return {
    operations: find(/requests: .* (\d+) succeeded/),
    requestsPerSecond: find(/finished in .*, ([\d.]+) req\/s/),
    failed: find(/ (\d+) failed/) + find(/ (\d+) errored/) + find(/ (\d+) timeout/),
    bodyBytes: find(/\((\d+)\) data/),
  };
}

/** Adds the latencies from the third column of h2load's log, in microseconds. */
export function addLog(log: string, latency: Histogram): void {
  for (let at = 0; at < log.length; ) {
    const end = log.indexOf("\n", at);
    if (end === -1) return;
    latency.add(Number(log.slice(log.lastIndexOf("\t", end) + 1, end)));
    at = end + 1;
  }
}

/** Parses the children's user plus system seconds from the last line of `times`: `0m1.230s 0m0.450s`. */
export function parseTimes(errors: string): number {
  const last = errors.trimEnd().split("\n").at(-1) ?? "";
  let seconds = 0;
  for (const [, minutes, rest] of last.matchAll(/(\d+)m([\d.]+)s/g)) seconds += Number(minutes) * 60 + Number(rest);
  return seconds;
}
