// The demo's members: the production CLI on free ports, with temporary data directories.
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { freePorts } from "../../support/free-ports.ts";
import { quorateProgram } from "../../support/paths.ts";
import { launchNode, type TestProcess } from "../../support/process.ts";
import { readyText } from "../../support/server-under-test.ts";

const startLimitMs = 60_000;
const stopTimeoutMs = 5000;
const startAttempts = 3;

interface Plan {
  readonly name: string;
  readonly endpoint: string;
  readonly peerUrl: string;
}

async function planOf(names: readonly string[]): Promise<readonly Plan[]> {
  const urls = (await freePorts(names.length * 2)).map((port) => `http://127.0.0.1:${port}`);
  return names.map((name, at) => ({ name, endpoint: urls[at * 2] as string, peerUrl: urls[at * 2 + 1] as string }));
}

export class Member implements AsyncDisposable {
  readonly name: string;
  readonly endpoint: string;
  readonly #dataDir = mkdtempSync(join(tmpdir(), "quorate-demo-"));
  readonly #flags: readonly string[];
  #process: TestProcess;

  private constructor({ name, endpoint, peerUrl }: Plan, initialCluster: string) {
    this.name = name;
    this.endpoint = endpoint;
    this.#flags = [
      ...["--name", name, "--data-dir", this.#dataDir],
      ...["--listen-client-urls", endpoint, "--advertise-client-urls", endpoint],
      ...["--listen-peer-urls", peerUrl, "--initial-advertise-peer-urls", peerUrl],
      ...["--initial-cluster", initialCluster],
    ];
    this.#process = this.#launch();
  }

  #launch(): TestProcess {
    return launchNode([quorateProgram, ...this.#flags], { stopTimeoutMs, maxOutputBytes: 8192 });
  }

  /** Starts a single member and resolves when it is ready. */
  static async start(): Promise<Member> {
    return (await Member.startCluster(["demo"]))[0] as Member;
  }

  /** Starts a cluster and resolves when all members are ready. */
  static async startCluster(names: readonly string[]): Promise<readonly Member[]> {
    for (let attempt = 1; ; attempt++) {
      const plans = await planOf(names);
      const initialCluster = plans.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join(",");
      const members = plans.map((plan) => new Member(plan, initialCluster));
      try {
        await Promise.all(members.map((member) => member.#untilReady()));
        return members;
      } catch (error) {
        await Promise.all(members.map((member) => member[Symbol.asyncDispose]()));
        // Another process may have taken the port since it was found free.
        const isPortTaken = members.some((member) => /EADDRINUSE|address already in use/.test(member.#process.output));
        if (attempt === startAttempts || !isPortTaken) throw error;
      }
    }
  }

  async kill(): Promise<void> {
    await this.#process.kill();
  }

  /** Restarts a killed member with its data. */
  async restart(): Promise<void> {
    this.#process = this.#launch();
    await this.#untilReady();
  }

  get pid(): number {
    return this.#process.pid;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#process.stop();
    rmSync(this.#dataDir, { recursive: true, force: true });
  }

  #untilReady(): Promise<void> {
    return this.#process.waitForOutput(readyText, startLimitMs);
  }
}
