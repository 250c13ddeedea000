// Three member processes under a supervisor, with a client that writes and two that compete for a lock.
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { Mutex } from "../../../recipes/index.ts";
import { type Client, connect, QuorateError } from "../../../sdk/index.ts";
import { type MemberSpec, memberFlags, planMembers } from "../../support/members.ts";
import { quorateProgram } from "../../support/paths.ts";
import { launchNode, type TestProcess } from "../../support/process.ts";
import { readyText } from "../../support/server-under-test.ts";
import { sleep, waitFor } from "../../support/wait.ts";
import { cleanEnvironment, runInProcess } from "../../tools/cli/run-program.ts";

export const sampleKeys = Array.from({ length: 300 }, (_, index) => `sample/key-${1000 + index}`);
export const sampleValueOf = (key: string): string => `value of ${key.slice(-4)} `.repeat(4);

export class RepairCluster implements AsyncDisposable {
  readonly specs: readonly MemberSpec[];
  /** Every process of each member, the latest last. */
  readonly processes: TestProcess[][] = [[], [], []];
  /** The longest time between two acknowledged writes. */
  maxWriteGapMs = 0;
  readonly #dir: string;
  /** With auth and a WAL directory. */
  readonly #isElaborate: boolean;
  readonly #acknowledged: string[] = [];
  readonly #clients: Client[] = [];
  readonly #loops: Promise<void>[] = [];
  readonly #held = new Set<number>();
  #lockCount = 0;
  #isStopped = false;

  private constructor(dir: string, specs: readonly MemberSpec[], isElaborate: boolean) {
    this.#dir = dir;
    this.specs = specs;
    this.#isElaborate = isElaborate;
  }

  static async start(dir: string, isElaborate: boolean): Promise<RepairCluster> {
    const cluster = new RepairCluster(dir, await planMembers(dir, 3), isElaborate);
    await cluster.#fill().catch(async (error: unknown) => {
      await cluster[Symbol.asyncDispose]();
      throw error;
    });
    return cluster;
  }

  async #fill(): Promise<void> {
    await Promise.all([0, 1, 2].map((index) => this.launch(index).waitForOutput(readyText)));
    const commands = ["user add root:secret", "role add root", "user grant-role root root", "auth enable"];
    for (const command of this.#isElaborate ? commands : []) {
      const { status, stderr } = await runInProcess([...command.split(" "), `--endpoints=${this.specs[0]!.clientUrl}`]);
      assert.equal(status, 0, stderr);
    }
    const client = await this.connect();
    await Promise.all(sampleKeys.map((key) => client.kv.put(key, sampleValueOf(key))));
    this.#loops.push(this.#write(client), this.#lock(await this.connect()), this.#lock(await this.connect()));
    for (const loop of this.#loops) loop.catch(() => undefined);
    await this.waitUntilHealed();
  }

  memberDir(index: number): string {
    return join(this.specs[index]!.dataDir, "member");
  }

  walDir(index: number): string {
    return this.#isElaborate ? join(this.#dir, `wal-${index}`) : join(this.memberDir(index), "log");
  }

  outputOf(index: number): string {
    return this.processes[index]!.map(({ output }) => output).join("");
  }

  /** Starts a member, and starts it again whenever it exits, until it is held down. */
  launch(index: number): TestProcess {
    const flags = [
      ...memberFlags(this.specs[index]!),
      ...(this.#isElaborate ? [`--wal-dir=${this.walDir(index)}`] : []),
    ];
    const member = launchNode([quorateProgram, ...flags], {
      env: { ...cleanEnvironment(), XDG_STATE_HOME: this.#dir },
    });
    this.#held.delete(index);
    this.processes[index]!.push(member);
    void member.exited.then(() => this.#isStopped || this.#held.has(index) || this.launch(index));
    return member;
  }

  async holdDown(index: number, signal: NodeJS.Signals): Promise<void> {
    this.#held.add(index);
    await this.processes[index]!.at(-1)!.kill(signal);
  }

  async connect(indexes = [0, 1, 2]): Promise<Client> {
    const endpoints = indexes.map((index) => this.specs[index]!.clientUrl);
    const credentials = this.#isElaborate ? { credentials: { username: "root", password: "secret" } } : {};
    const client = await connect({ endpoints, ...credentials });
    this.#clients.push(client);
    return client;
  }

  /** Runs a command as root, and returns its output. */
  async command(command: string): Promise<string> {
    const endpoints = `--endpoints=${this.specs.map(({ clientUrl }) => clientUrl).join()}`;
    const { stdout } = await runInProcess([
      ...command.split(" "),
      endpoints,
      ...(this.#isElaborate ? ["--user=root:secret"] : []),
    ]);
    return stdout.toString();
  }

  async #write(client: Client): Promise<void> {
    for (let [count, lastMs] = [0, performance.now()]; !this.#isStopped; count++) {
      try {
        await client.kv.put(`load/${count}`, "value");
        this.#acknowledged.push(`load/${count}`);
        this.maxWriteGapMs = Math.max(this.maxWriteGapMs, performance.now() - lastMs);
        lastMs = performance.now();
      } catch (error) {
        if (!(error instanceof QuorateError)) throw error;
      }
      await sleep(30);
    }
  }

  async #lock(client: Client): Promise<void> {
    const mutex = new Mutex(client, "locks/repair");
    while (!this.#isStopped) {
      await mutex
        .runExclusive(async ({ signal }) => {
          const count = ++this.#lockCount;
          await sleep(30);
          assert(signal.aborted || count === this.#lockCount, "two clients held the lock");
        })
        .catch((error: unknown) => {
          if (!(error instanceof QuorateError)) throw error;
          return sleep(100);
        });
    }
  }

  /** Resolves when three voters serve, each can be repaired, no old data is left, and writes and locks succeed. */
  async waitUntilHealed(): Promise<void> {
    const isHealed = async (): Promise<boolean> => {
      for (const [index, { clientUrl }] of this.specs.entries()) {
        const has = (name: string): boolean => existsSync(join(this.memberDir(index), name));
        if (has("quarantine.json") || has("previous") || !has("rejoin.json")) return false;
        if (existsSync(join(this.walDir(index), "quorate-previous-wal"))) return false;
        const response = await fetch(`${clientUrl}/metrics`).catch(() => undefined);
        if (!/^etcd_server_is_learner 0$/m.test((await response?.text()) ?? "")) return false;
        if (!(await fetch(`${clientUrl}/health`).catch(() => undefined))?.ok) return false;
      }
      return true;
    };
    await waitFor("the cluster has healed", isHealed, 180_000, 250).catch((error: Error) => {
      assert.fail(`${error.message}\n${[0, 1, 2].map((index) => this.outputOf(index).slice(-3000)).join("\n\n")}`);
    });
    const [writes, locks] = [this.#acknowledged.length + 2, this.#lockCount + 2];
    await waitFor(
      "writes and locks succeed",
      () => this.#acknowledged.length > writes && this.#lockCount > locks,
      60_000,
    );
  }

  /** Checks that each member has every acknowledged write, and that no alarm has ever blocked writes. */
  async verify(): Promise<void> {
    const acknowledged = [...this.#acknowledged];
    for (const index of [0, 1, 2]) {
      const values = new Map<string, string>();
      const client = await this.connect([index]);
      for (const prefix of ["load/", "sample/"])
        for await (const { key, value } of client.kv.scan({ prefix })) values.set(key, value);
      assert.deepEqual(
        acknowledged.filter((key) => !values.has(key)),
        [],
      );
      assert.deepEqual(
        sampleKeys.filter((key) => values.get(key) !== sampleValueOf(key)),
        [],
      );
      assert.doesNotMatch(this.outputOf(index), /alarm raised/);
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isStopped = true;
    await Promise.all(this.#clients.map((client) => client.close()));
    await Promise.all(this.processes.flat().map((member) => member.kill()));
    await Promise.all(this.#loops);
  }
}
