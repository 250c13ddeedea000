// The machines of a cluster, as an operator sees them. The cluster is built once, and each case starts from a copy.
import assert from "node:assert/strict";
import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { type Client, type ClientOptions, clientOptionsFromEnv, connect } from "../../../sdk/index.ts";
import { freeUrls, type MemberUrls, memberFlags } from "../../support/members.ts";
import { quorateProgram } from "../../support/paths.ts";
import { launchNode, mustRun, type RunResult, run, type TestProcess } from "../../support/process.ts";
import { joinFlagsOf } from "../../support/secure-cluster.ts";
import { readyText } from "../../support/server-under-test.ts";
import { succeeds } from "../../support/succeeds.ts";
import { waitFor } from "../../support/wait.ts";
import { cleanEnvironment, longTimeouts } from "../../tools/cli/run-program.ts";
import { lastAdviceIn } from "./reading.ts";

export interface Shape {
  readonly kind: "init" | "join" | "static";
  readonly size: 1 | 3;
  /** Whether members have a `--wal-dir`. Unless they manage certificates, clients then also need a password. */
  readonly hasWalDir: boolean;
}

export const timeoutMs = 90_000;
const commonFlags = ["--heartbeat-interval=70", "--election-timeout=700", "--max-session-ttl=0", "--bcrypt-cost=4"];

/** The keys that every copy of the data and the backup have. */
export const oldKeys = Array.from({ length: 20 }, (_, index) => `data/old-${100 + index}`);
export const valueOfKey = (key: string): string => `the value of ${key}`;

/** WAL segments are mostly zeros. */
export const copyTree = (from: string, to: string): Promise<RunResult> =>
  mustRun("cp", ["-a", "--sparse=always", from, to]);

/** Resolves to false if the cluster fails the call. */

export class Machine {
  readonly name: string;
  readonly home: string;
  readonly urls: MemberUrls;
  readonly dataDir: string;
  readonly memberDir: string;
  readonly walDir: string | undefined;
  readonly pkiDir: string | undefined;
  /** What the usual command has besides addresses and directories: `init`, `--join` or `--initial-cluster`. */
  role: readonly string[] = [];
  process: TestProcess | undefined;
  /** The machine is gone, with all its files. An empty one has its address. */
  isLost = false;
  hasLostEntries = false;
  /** An address that fails without a proxy, so that the leader cannot reach the member. */
  readonly unadvertisedUrl: string;
  readonly #metricsUrl: string;

  constructor(name: string, home: string, shape: Shape, urls: MemberUrls, spare: MemberUrls) {
    this.name = name;
    this.home = home;
    this.urls = urls;
    this.dataDir = join(home, "data");
    this.memberDir = join(this.dataDir, "member");
    this.walDir = shape.hasWalDir ? join(home, "wal") : undefined;
    this.pkiDir = shape.kind === "init" ? join(home, "pki") : undefined;
    this.unadvertisedUrl = spare.peerUrl;
    this.#metricsUrl = spare.clientUrl.replace("https", "http");
  }

  get dirs(): string[] {
    return [this.dataDir, ...(this.walDir === undefined ? [] : [this.walDir])];
  }

  /** The flags that `snapshot restore` shares with the member. */
  get dirFlags(): string[] {
    return [...(this.walDir ? [`--wal-dir=${this.walDir}`] : []), ...(this.pkiDir ? [`--pki-dir=${this.pkiDir}`] : [])];
  }

  get isRunning(): boolean {
    return this.process?.isRunning === true;
  }

  get output(): string {
    return this.process?.output ?? "";
  }

  get lastAdvice(): string {
    return lastAdviceIn(this.output);
  }

  has(name: string): boolean {
    return existsSync(join(this.memberDir, name));
  }

  start(flags: readonly string[] = [], listenPeerUrl = this.urls.peerUrl): TestProcess {
    assert(!this.isRunning, `${this.name} is running`);
    const own = memberFlags({ ...this.urls, name: this.name, dataDir: this.dataDir, listenPeerUrl });
    const args = [...this.role, ...own, ...this.dirFlags, `--listen-metrics-urls=${this.#metricsUrl}`, ...commonFlags];
    const env = { ...cleanEnvironment(), XDG_CONFIG_HOME: this.home, XDG_STATE_HOME: join(this.home, "state") };
    this.process = launchNode([quorateProgram, ...args, ...flags], { env });
    return this.process;
  }

  async stop(signal: NodeJS.Signals = "SIGKILL"): Promise<void> {
    this.process?.signal(signal);
    await this.process?.closed;
  }

  /** Resolves to the body, or to undefined unless the status is 200. */
  async get(path: string): Promise<string | undefined> {
    if (!this.isRunning) return undefined;
    const read = async (response: Response) => ((text) => (response.ok ? text : undefined))(await response.text());
    return fetch(this.#metricsUrl + path, { signal: AbortSignal.timeout(3000) })
      .then(read)
      .catch(() => undefined);
  }

  async metric(name: string): Promise<number | undefined> {
    const found = new RegExp(`^${name} (\\S+)$`, "m").exec((await this.get("/metrics")) ?? "");
    return found === null ? undefined : Number(found[1]);
  }

  /** Whether the member votes, has a quorum and knows of no alarm. */
  async isHealthy(): Promise<boolean> {
    // Without a leader, the checks would wait for one.
    if ((await this.metric("etcd_server_has_leader")) !== 1) return false;
    return (await this.get("/readyz")) !== undefined && (await this.get("/health")) !== undefined;
  }

  /** Returns the directory that now has the data directory and the WAL directory. */
  moveDataAside(): string {
    const target = mkdtempSync(join(this.home, "aside-"));
    for (const dir of this.dirs.filter(existsSync)) renameSync(dir, join(target, basename(dir)));
    return target;
  }

  deleteData(): void {
    for (const dir of this.dirs) rmSync(dir, { recursive: true, force: true });
  }

  async lose(): Promise<void> {
    await this.stop();
    rmSync(this.home, { recursive: true });
    mkdirSync(this.home);
    this.isLost = true;
    this.process = undefined;
  }
}

export class Cluster implements AsyncDisposable {
  readonly shape: Shape;
  readonly machines: Machine[] = [];
  readonly #root = mkdtempSync(join(tmpdir(), "quorate-advice-"));
  /** Everything that a case changes. */
  readonly dir = join(this.#root, "live");
  readonly backup = join(this.#root, "backup.db");
  readonly recoveryKeyFile = join(this.#root, "key.txt");
  /** The keys that were acknowledged after the backup. */
  newKeys: string[] = [];
  #roles: (readonly string[])[] = [];
  #client: Client | undefined;

  constructor(shape: Shape) {
    this.shape = shape;
  }

  /** An application's client, which is connected before the damage and never told of the recovery. */
  get client(): Client {
    return this.#client!;
  }

  get hasPassword(): boolean {
    return this.shape.kind !== "init" && this.shape.hasWalDir;
  }

  /** Where a machine's files are as they were before the case. */
  olderCopyOf({ name }: Machine): string {
    return join(this.#root, "template", name);
  }

  async build(): Promise<void> {
    const { shape, machines } = this;
    const scheme = shape.kind === "init" ? "https" : "http";
    for (const name of ["m1", "m2", "m3"].slice(0, shape.size)) {
      mkdirSync(join(this.dir, name), { recursive: true });
      machines.push(new Machine(name, join(this.dir, name), shape, await freeUrls(scheme), await freeUrls(scheme)));
    }
    const [founder, ...others] = machines as [Machine, ...Machine[]];
    if (shape.kind === "static") {
      for (const machine of machines) {
        machine.role = [`--initial-cluster=${machines.map(({ name, urls }) => `${name}=${urls.peerUrl}`).join()}`];
        machine.start();
      }
    } else {
      founder.role = shape.kind === "init" ? ["init"] : [];
      await founder.start().waitForOutput(shape.kind === "init" ? "recovery key" : readyText, timeoutMs);
      for (const machine of others) {
        machine.role =
          shape.kind === "init"
            ? joinFlagsOf(await this.must("quorate token create", [founder]))
            : ["--join", founder.urls.peerUrl];
        machine.start();
      }
    }
    await this.#waitUntilComplete();
    const auth = ["user add root:secret", "role add root", "user grant-role root root", "auth enable"];
    for (const command of this.hasPassword ? auth : []) await this.must(`quorate ${command}`, machines, false);
    if (shape.kind === "init") {
      await this.must(`quorate app create shop --keys data --output ${this.#root}/shop.json`);
      await this.must(`umask 077; quorate cert create-recovery-key >${this.recoveryKeyFile}`);
    }
    await using client = await this.connect();
    for (const key of oldKeys) await client.kv.put(key, valueOfKey(key));
    await this.must(`quorate snapshot save ${this.backup}`, [founder]);
    await this.#waitUntilApplied();
    // A graceful shutdown flushes the store.
    await Promise.all(machines.map((machine) => machine.stop("SIGTERM")));
    this.#roles = machines.map(({ role }) => role);
    renameSync(this.dir, join(this.#root, "template"));
  }

  /** Starts the members from their copies, connects the client and writes more keys. */
  async reset(): Promise<void> {
    await this.halt();
    await copyTree(join(this.#root, "template"), this.dir);
    for (const [index, machine] of this.machines.entries()) {
      Object.assign(machine, { role: this.#roles[index], isLost: false, hasLostEntries: false });
      machine.start();
    }
    await this.#waitUntilComplete();
    this.#client = await this.connect();
    this.newKeys = [];
    for (let count = 0; count < 5; count++) await waitFor("a write succeeds", () => this.write(), timeoutMs, 100);
    await this.#waitUntilApplied();
  }

  async halt(): Promise<void> {
    await this.#client?.close();
    await Promise.all(this.machines.map((machine) => machine.stop()));
    rmSync(this.dir, { recursive: true, force: true });
  }

  /** Resolves to whether a write of the application was acknowledged. */
  async write(): Promise<boolean> {
    const key = `data/new-${this.newKeys.length}`;
    const isAcknowledged = await succeeds(this.client.kv.put(key, valueOfKey(key), { timeout: 2000 }));
    if (isAcknowledged) this.newKeys.push(key);
    return isAcknowledged;
  }

  connect(machines = this.machines): Promise<Client> {
    const credentials: Partial<ClientOptions> =
      this.shape.kind === "init"
        ? clientOptionsFromEnv({}, { QUORATECTL_CONTEXT: join(this.#root, "shop.json") })
        : this.hasPassword
          ? { credentials: { username: "root", password: "secret" } }
          : {};
    const endpoints = machines.map(({ urls }) => urls.clientUrl);
    return connect({ ...credentials, endpoints, followMembership: false, lazy: true });
  }

  async healthyMachines(): Promise<Machine[]> {
    const states = await Promise.all(this.machines.map((machine) => machine.isHealthy()));
    return this.machines.filter((_, index) => states[index]);
  }

  async hasAlarm(): Promise<boolean> {
    const isQuorate = async (machine: Machine) =>
      (await machine.metric("etcd_server_has_leader")) === 1 &&
      (await machine.get("/health?exclude=CORRUPT")) !== undefined;
    const states = await Promise.all(this.machines.map(isQuorate));
    return states.includes(true) && (await this.healthyMachines()).length === 0;
  }

  /** Runs a command line as root. Its `quorate` is the program under test. */
  shell(line: string, machines = this.machines, isLoggedIn = this.hasPassword): Promise<RunResult> {
    const pkiDir = [...machines, ...this.machines]
      .map((machine) => machine.pkiDir)
      .find((dir) => dir !== undefined && existsSync(join(dir, "root.pem")));
    const env = {
      ...cleanEnvironment(),
      ...longTimeouts,
      ...(line.includes("--endpoints") ? {} : { QUORATECTL_ENDPOINTS: machines.map((m) => m.urls.clientUrl).join() }),
      ...(pkiDir !== undefined && { QUORATECTL_PKI_DIR: pkiDir }),
      ...(isLoggedIn && { QUORATECTL_USER: "root:secret" }),
    };
    const script = `quorate() { "${process.execPath}" "${quorateProgram}" "$@"; }; ${line}`;
    return run("sh", ["-c", script], { env, cwd: this.dir, timeoutMs });
  }

  async must(line: string, machines = this.machines, isLoggedIn = this.hasPassword): Promise<string> {
    const { status, stdout, stderr } = await this.shell(line, machines, isLoggedIn);
    assert.equal(status, 0, `the command failed: ${line}: ${stderr}`);
    return stdout;
  }

  #waitUntilComplete(): Promise<void> {
    const isComplete = async (): Promise<boolean> =>
      (await this.healthyMachines()).length === this.shape.size &&
      (this.shape.size === 1 || this.machines.every((machine) => machine.has("rejoin.json")));
    return waitFor("all members vote", isComplete, 2 * timeoutMs, 200);
  }

  /** A linearizable read waits until the member has applied all acknowledged writes. */
  async #waitUntilApplied(): Promise<void> {
    for (const machine of this.machines) await waitFor("a read succeeds", () => machine.isHealthy(), timeoutMs, 100);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.halt();
    rmSync(this.#root, { recursive: true, force: true });
  }
}
