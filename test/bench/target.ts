// The servers under comparison. Each start uses new processes and data directories.
import { spawnSync } from "node:child_process";
import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { join, resolve } from "node:path";
import { StatusResponse } from "../../proto/gen/etcdserverpb/rpc.ts";
import { freePorts } from "../support/free-ports.ts";
import { quorateProgram } from "../support/paths.ts";
import { ServerUnderTest } from "../support/server-under-test.ts";
import { sleep } from "../support/wait.ts";
import { enableAuth } from "./accounts.ts";
import { peakMemoryBytes, totalCpuSeconds } from "./lib/process-usage.ts";
import { H2Client } from "./load/h2-client.ts";
import { type LoadTarget, targetOf } from "./load/load-spec.ts";
import { paths } from "./load/messages.ts";
import { unaryCall } from "./load/unary-call.ts";

export interface BenchTarget {
  /** Short, for column titles. */
  readonly name: string;
  readonly kind: "quorate" | "etcd";
  readonly program: string;
  readonly programArgs: readonly string[];
  readonly version: string;
  readonly env?: { readonly [name: string]: string };
  /** Whether auth is enabled and the load is authenticated. */
  readonly hasAccounts?: boolean;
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

function firstLine(program: string, args: readonly string[]): string {
  const { stdout, status } = spawnSync(program, args, { encoding: "utf8" });
  if (status !== 0) throw new Error(`${program} ${args.join(" ")} failed`);
  return stdout.split("\n")[0]!.trim();
}

/** Both servers get a quota that is large enough for a long run of puts. */
export const commonArgs = ["--quota-backend-bytes", String(8 * 2 ** 30)];
/** A new member is ready only after it has caught up, which is slow with a million keys. */
export const joinWithinMs = 180_000;

export interface ContenderOptions {
  readonly members: number;
  /** The parent of the data directories. */
  readonly dataRoot: string;
}

/** A running cluster of one server implementation. */
export class RunningTarget implements AsyncDisposable {
  readonly contender: BenchTarget;
  readonly #servers: ServerUnderTest[];
  readonly #folder: string;
  #leader: ServerUnderTest;
  #token: string | undefined;

  private constructor(contender: BenchTarget, servers: ServerUnderTest[], folder: string) {
    this.contender = contender;
    this.#servers = servers;
    this.#folder = folder;
    this.#leader = servers[0]!;
  }

  static async start(contender: BenchTarget, { members, dataRoot }: ContenderOptions): Promise<RunningTarget> {
    const folder = mkdtempSync(join(dataRoot, `${contender.name}-`));
    const ports = await freePorts(members * 2);
    const urls = ports.map((port) => `http://127.0.0.1:${port}`);
    const names = Array.from({ length: members }, (_, i) => `m${i + 1}`);
    const initialCluster = names.map((name, i) => `${name}=${urls[i * 2 + 1]}`).join(",");
    const servers = names.map((name, i) => {
      const options = { dataDir: join(folder, name), args: commonArgs, env: contender.env ?? {} };
      const plan = { name, clientUrl: urls[i * 2]!, peerUrl: urls[i * 2 + 1]!, initialCluster };
      return new ServerUnderTest(contender.kind, contender.program, contender.programArgs, options, plan);
    });
    const running = new RunningTarget(contender, servers, folder);
    try {
      await Promise.all(servers.map((server) => server.start()));
      if (members > 1) await running.#findLeader();
      if (contender.hasAccounts === true) await running.#logIn();
    } catch (error) {
      await running[Symbol.asyncDispose]();
      throw error;
    }
    return running;
  }

  /** The client URL of the leader, which receives the load. */
  get endpoint(): string {
    return this.#leader.endpoint;
  }

  get target(): LoadTarget {
    const target = targetOf(this.endpoint);
    return this.#token === undefined ? target : { ...target, token: this.#token };
  }

  get dataDirs(): readonly string[] {
    return this.#servers.map(({ dataDir }) => dataDir);
  }

  get pids(): readonly number[] {
    return this.#servers.map(({ pid }) => pid ?? 0);
  }

  get leaderPid(): number {
    return this.#leader.pid ?? 0;
  }

  /** CPU time of all members so far. */
  cpuSeconds(): number {
    return totalCpuSeconds(this.pids);
  }

  /** The highest peak RSS of any member. Includes memory-mapped store pages, for both servers. */
  peakMemoryBytes(): number {
    return Math.max(...this.pids.map(peakMemoryBytes));
  }

  /**
   * Starts an additional member and resolves when it is ready.
   * @param announce Adds the peer URL to the cluster before the member starts.
   */
  async join(announce: (peerUrl: string) => Promise<void>): Promise<void> {
    const [clientUrl, peerUrl] = (await freePorts(2)).map((port) => `http://127.0.0.1:${port}`) as [string, string];
    const name = `m${this.#servers.length + 1}`;
    const initialCluster = [...this.#servers.map((server, i) => `m${i + 1}=${server.peerUrl}`), `${name}=${peerUrl}`];
    const { kind, program, programArgs, env = {} } = this.contender;
    const args = [...commonArgs, "--initial-cluster-state", "existing"];
    const options = { dataDir: join(this.#folder, name), args, env, startTimeoutMs: joinWithinMs };
    const plan = { name, clientUrl, peerUrl, initialCluster: initialCluster.join(",") };
    await announce(peerUrl);
    const server = new ServerUnderTest(kind, program, programArgs, options, plan);
    this.#servers.push(server);
    await server.start();
  }

  async #logIn(): Promise<void> {
    this.#token = await enableAuth(this.target);
  }

  async #findLeader(): Promise<void> {
    const deadlineMs = Date.now() + 10_000;
    for (;;) {
      for (const server of this.#servers) {
        if (!(await isLeader(server.endpoint))) continue;
        this.#leader = server;
        return;
      }
      if (Date.now() > deadlineMs) throw new Error(`${this.contender.name}: no leader after 10 s`);
      await sleep(100);
    }
  }

  /** Stops the servers gracefully. Their data is kept until disposal. */
  async stop(): Promise<void> {
    await Promise.all(this.#servers.map((server) => server.stop()));
  }

  /** Kills the servers and removes their data. */
  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#servers.map((server) => server.kill()));
    rmSync(this.#folder, { recursive: true, force: true });
  }
}

async function isLeader(endpoint: string): Promise<boolean> {
  const client = await H2Client.open(targetOf(endpoint), () => undefined);
  try {
    const answer = unaryCall(client, paths.status, Buffer.alloc(0));
    client.flush();
    const { header, leader } = StatusResponse.decode(await answer);
    return leader !== 0n && leader === header?.memberId;
  } finally {
    client.close();
  }
}
