// Starts Quorate or etcd as a child process, with the same flags. Each server gets free loopback ports and its own data
// directory.

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { test } from "node:test";
import {
  identityFlags,
  type MemberPlan,
  type MemberSpec,
  memberFlags,
  memberNames,
  planCluster,
  withoutBackups,
} from "./members.ts";
import { quorateProgram } from "./paths.ts";
import { launch, mustRun, type TestProcess } from "./process.ts";
import { programPath, requires } from "./requirements.ts";

export interface StartOptions {
  /** Additional command-line flags. */
  readonly args?: readonly string[];
  readonly env?: { readonly [name: string]: string };
  /** Default: a temporary directory that is removed on disposal. */
  readonly dataDir?: string;
  readonly name?: string;
  /** Default: 30 seconds. */
  readonly startTimeoutMs?: number;
}

/** A server implementation that tests can start. */
export interface Target {
  readonly name: "quorate" | "etcd";
  start(options?: StartOptions): Promise<ServerUnderTest>;
  /** Starts members of one cluster, named m1, m2 and so on. */
  startCluster(size: number, options?: Omit<StartOptions, "name" | "dataDir">): Promise<readonly ServerUnderTest[]>;
}

/** The log message of a member, Quorate or etcd, that has started serving. */
export const readyText = "ready to serve client requests";
const defaultStartTimeoutMs = 30_000;
const startAttempts = 3;
const logLinesMax = 400;

/** Set by `npm test -- --etcd 3.5,3.6,3.7`, so that the cases for our own member are not repeated for each etcd release. */
export const isEtcdOnly = process.env["QUORATE_ETCD_ONLY"] === "yes";

/** Returns Quorate and etcd, and prints a notice if etcd is missing. For benchmarks and tools; tests use {@link targets}. */
export function installedTargets(): readonly Target[] {
  if (!requires("etcd").skip) return [quorateTarget(), etcdTarget()];
  console.log("# no etcd on PATH or in QUORATE_ETCD_DIR: running against Quorate only");
  return [quorateTarget()];
}

/**
 * Returns the servers to define tests for: Quorate and etcd. If etcd is missing, it defines one skipped test in place of
 * those for etcd, so call it where tests are defined, and not while one runs.
 */
export function targets(): readonly Target[] {
  const { skip } = requires("etcd");
  if (!skip) return [quorateTarget(), etcdTarget()];
  test(`${basename(process.argv[1]!)} against etcd`, { skip });
  return [quorateTarget()];
}

/** Returns a target for this build, or for the `quorate` script of another installation. */
export const quorateTarget = (script = quorateProgram): Target => createTarget("quorate", process.execPath, [script]);

/** Returns a target for the installed etcd, or for another binary. */
export const etcdTarget = (program = programPath("etcd")): Target => createTarget("etcd", program, []);

function createTarget(name: "quorate" | "etcd", program: string, programArgs: readonly string[]): Target {
  const start = (names: readonly string[], given: StartOptions): Promise<readonly ServerUnderTest[]> => {
    const options = name === "quorate" ? { ...given, args: withoutBackups(given.args) } : given;
    return startAll(async () =>
      (await planCluster(names)).map((member) => new ServerUnderTest(name, program, programArgs, options, member)),
    );
  };
  return {
    name,
    start: async (options = {}) => (await start([options.name ?? "default"], options))[0]!,
    startCluster: (size, options = {}) => start(memberNames(size), options),
  };
}

/** A process for `spec` that has not been started. `program` is a build's main.js; by default this build's. */
export function createMember(
  spec: MemberSpec,
  options: StartOptions & { readonly program?: string } = {},
): ServerUnderTest {
  const { program = quorateProgram } = options;
  return new ServerUnderTest("quorate", process.execPath, [program], { ...options, dataDir: spec.dataDir }, spec);
}

async function startAll(create: () => Promise<readonly ServerUnderTest[]>): Promise<readonly ServerUnderTest[]> {
  for (let attempt = 1; ; attempt++) {
    const servers = await create();
    const started = await Promise.allSettled(servers.map((server) => server.start()));
    const failed = started.find((result) => result.status === "rejected");
    if (failed === undefined) return servers;
    // Another process may have taken a port between the search and the start.
    const isPortTaken = servers.some((server) => /address already in use|EADDRINUSE/.test(server.log));
    await Promise.all(servers.map((server) => server.dispose()));
    if (!isPortTaken || attempt === startAttempts) throw failed.reason;
  }
}

/** A server process. Disposal stops it and removes its data directory, unless the caller supplied one. */
export class ServerUnderTest implements AsyncDisposable {
  readonly target: "quorate" | "etcd";
  /** The client URL: `http://127.0.0.1:port`. */
  readonly endpoint: string;
  readonly peerUrl: string;
  readonly dataDir: string;
  readonly #spec: MemberSpec;
  readonly #program: string;
  readonly #args: readonly string[];
  readonly #env: { readonly [name: string]: string };
  readonly #ownsDataDir: boolean;
  readonly #startTimeoutMs: number;
  #process: TestProcess | undefined;
  readonly #lines: string[] = [];
  #lineCount = 0;

  constructor(
    target: "quorate" | "etcd",
    program: string,
    programArgs: readonly string[],
    options: StartOptions,
    member: MemberPlan,
  ) {
    this.target = target;
    this.endpoint = member.clientUrl;
    this.peerUrl = member.peerUrl;
    this.#ownsDataDir = options.dataDir === undefined;
    this.dataDir = options.dataDir ?? mkdtempSync(join(tmpdir(), `quorate-test-${target}-`));
    this.#program = program;
    this.#env = options.env ?? {};
    this.#startTimeoutMs = options.startTimeoutMs ?? defaultStartTimeoutMs;
    this.#spec = { ...member, dataDir: this.dataDir };
    this.#args = [...programArgs, ...memberFlags(this.#spec), ...(options.args ?? [])];
  }

  get pid(): number | undefined {
    return this.#process?.pid;
  }

  /** The most recent log lines, across restarts. */
  get log(): string {
    return this.#lines.join("\n");
  }

  /** The total number of lines logged. */
  get logLineCount(): number {
    return this.#lineCount;
  }

  /** Starts the process and waits until it is ready to serve clients. */
  /** The exit status or signal of the last process, or `null` while it runs. */
  get exitCause(): number | string | null {
    return this.#process?.child.exitCode ?? this.#process?.child.signalCode ?? null;
  }

  async start(): Promise<void> {
    const env = { ...process.env, ...this.#env };
    const child = launch(this.#program, this.#args, { env, stdout: "ignore", maxOutputBytes: 65_536 });
    this.#process = child;
    child.onLine("stderr", (line) => {
      this.#lineCount++;
      if (this.#lines.push(line) > logLinesMax) this.#lines.shift();
    });
    await child.waitForOutput(new RegExp(`${readyText}.*\\n`), this.#startTimeoutMs);
  }

  /** Sends SIGTERM and waits for the exit. Sends SIGKILL after 10 seconds. */
  async stop(): Promise<void> {
    await this.#process?.stop();
  }

  /** Sends a signal and waits for the exit. */
  async kill(signal: "SIGKILL" | "SIGTERM" | "SIGINT" = "SIGKILL"): Promise<void> {
    await this.#process?.kill(signal);
  }

  /** Restarts the server with the same ports and data. */
  async restart(): Promise<void> {
    await this.stop();
    await this.start();
  }

  /** Kills the member, replaces its data with a snapshot, and starts it again on the same ports. */
  async restore(snapshotPath: string, flags: readonly string[] = []): Promise<void> {
    const program = this.target === "etcd" ? programPath("etcdutl") : process.execPath;
    const args = this.target === "etcd" ? [] : [quorateProgram];
    await this.kill();
    rmSync(this.dataDir, { recursive: true });
    await mustRun(program, [...args, "snapshot", "restore", snapshotPath, ...identityFlags(this.#spec), ...flags]);
    await this.start();
  }

  /** Suspends the process and resolves when all its threads have stopped. Connections to it stay open. */
  async pause(): Promise<void> {
    await this.#process?.suspend();
  }

  /** Resumes a paused process. */
  resume(): void {
    this.#process?.resume();
  }

  async dispose(): Promise<void> {
    await this.stop();
    if (this.#ownsDataDir) rmSync(this.dataDir, { recursive: true, force: true });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.dispose();
  }
}
