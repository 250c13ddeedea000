// Starts Quorate or etcd as a child process, with the same flags. Each server gets free loopback ports and its own data
// directory.
import { execFileSync, spawnSync } from "node:child_process";
import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { delimiter, join } from "node:path";
import { freePorts } from "./free-ports.ts";
import { quorateProgram } from "./paths.ts";
import { launch, mustRun, type TestProcess } from "./process.ts";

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

/** Finds an etcd binary in `$QUORATE_ETCD_DIR` or on PATH. */
export function findEtcd(program: "etcd" | "etcdctl" | "etcdutl" = "etcd"): string | undefined {
  const dirs = [process.env["QUORATE_ETCD_DIR"] ?? "", ...(process.env["PATH"] ?? "").split(delimiter)];
  return dirs
    .filter((dir) => dir !== "")
    .map((dir) => join(dir, program))
    .find(existsSync);
}

/** The release series of the etcd that {@link findEtcd} finds, such as "3.7"; `undefined` if there is none. */
export function etcdSeries(): string | undefined {
  const program = findEtcd();
  if (program === undefined) return undefined;
  return /etcd Version: (\d+\.\d+)/.exec(execFileSync(program, ["--version"], { encoding: "utf8" }))?.[1];
}

/** etcdctl 3.5, whose output our CLI reproduces: `$TEST_ETCDCTL_35`, else the one that belongs to an etcd 3.5 under test. */
export const findEtcdctl35 = (): string | undefined =>
  process.env["TEST_ETCDCTL_35"] ?? (etcdSeries() === "3.5" ? findEtcd("etcdctl") : undefined);

/** Set by `npm test -- --etcd 3.5,3.6,3.7`, so that the cases for our own member are not repeated for each etcd release. */
export const isEtcdOnly = process.env["QUORATE_ETCD_ONLY"] === "yes";

let isAbsenceTold = false;

/** Returns Quorate, and etcd if it is installed. Prints a notice once if etcd is missing. */
export function targets(): readonly Target[] {
  const found = [quorateTarget(quorateProgram)];
  const etcd = findEtcd();
  if (etcd !== undefined) found.push(createTarget("etcd", etcd, []));
  else if (!isAbsenceTold) {
    isAbsenceTold = true;
    console.log("# no etcd on PATH or in QUORATE_ETCD_DIR: tests that also run against etcd run against quorate only");
  }
  return found;
}

/** Returns a target for the `quorate` script of a specific installation. */
export const quorateTarget = (script: string): Target => createTarget("quorate", process.execPath, [script]);

/** Returns a target for a specific etcd binary. */
export const etcdTarget = (program: string): Target => createTarget("etcd", program, []);

function createTarget(name: "quorate" | "etcd", program: string, programArgs: readonly string[]): Target {
  const create = (options: StartOptions, member: MemberPlan): ServerUnderTest =>
    new ServerUnderTest(name, program, programArgs, options, member);
  return {
    name,
    start: async (options = {}) => {
      const [server] = await startAll(async () => [create(options, (await plan([options.name ?? "default"]))[0]!)]);
      return server!;
    },
    startCluster: async (size, options = {}) => {
      const names = Array.from({ length: size }, (_, index) => `m${index + 1}`);
      return startAll(async () => (await plan(names)).map((member) => create(options, member)));
    },
  };
}

/** The name and addresses of a member. */
interface MemberPlan {
  readonly name: string;
  readonly clientUrl: string;
  readonly peerUrl: string;
  readonly initialCluster: string;
}

async function plan(names: readonly string[]): Promise<readonly MemberPlan[]> {
  const ports = await freePorts(names.length * 2);
  const url = (port: number | undefined): string => `http://127.0.0.1:${port}`;
  const peerUrls = names.map((_, index) => url(ports[index * 2 + 1]));
  const initialCluster = names.map((name, index) => `${name}=${peerUrls[index]}`).join(",");
  return names.map((name, index) => ({
    name,
    clientUrl: url(ports[index * 2]),
    peerUrl: peerUrls[index]!,
    initialCluster,
  }));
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
    const { name, peerUrl, initialCluster } = member;
    this.target = target;
    this.endpoint = member.clientUrl;
    this.peerUrl = peerUrl;
    this.#ownsDataDir = options.dataDir === undefined;
    this.dataDir = options.dataDir ?? mkdtempSync(join(tmpdir(), `quorate-test-${target}-`));
    this.#program = program;
    this.#env = options.env ?? {};
    this.#startTimeoutMs = options.startTimeoutMs ?? defaultStartTimeoutMs;
    this.#args = [
      ...programArgs,
      ...["--name", name, "--data-dir", this.dataDir],
      ...["--listen-client-urls", this.endpoint, "--advertise-client-urls", this.endpoint],
      ...["--listen-peer-urls", peerUrl, "--initial-advertise-peer-urls", peerUrl],
      ...["--initial-cluster", initialCluster],
      ...(options.args ?? []),
    ];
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
    const program = this.target === "etcd" ? findEtcd("etcdutl") : process.execPath;
    const args = this.target === "etcd" ? [] : [quorateProgram];
    if (program === undefined) throw new Error("failed to restore the snapshot: no etcdutl. Run scripts/get-etcd");
    const identity = ["--name", "--data-dir", "--initial-cluster", "--initial-advertise-peer-urls"].map(
      (flag) => `${flag}=${this.#args[this.#args.indexOf(flag) + 1]}`,
    );
    await this.kill();
    rmSync(this.dataDir, { recursive: true });
    await mustRun(program, [...args, "snapshot", "restore", snapshotPath, ...identity, ...flags]);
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

/** Runs etcdctl and returns its stdout. Throws if it fails or is not installed. */
export function etcdctl(endpoint: string, ...args: readonly string[]): string {
  const program = findEtcd("etcdctl");
  if (program === undefined) throw new Error("etcdctl is not on PATH or in QUORATE_ETCD_DIR");
  const result = spawnSync(program, ["--endpoints", endpoint, ...args], { encoding: "utf8" });
  if (result.status !== 0) throw new Error(`etcdctl ${args.join(" ")}: ${result.stderr}`);
  return result.stdout;
}
