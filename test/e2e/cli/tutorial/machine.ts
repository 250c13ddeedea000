// A member as a tutorial runs it: from a configuration file, with its data, its log and its words in files of its own.
import { type ChildProcess, spawn } from "node:child_process";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { sleep } from "../../../support/wait.ts";
import { cleanEnvironment } from "../run-program.ts";

/** What differs between our server and etcd. */
export interface ServerProgram {
  /** The program, and what stands before its flags. */
  readonly command: readonly [string, ...string[]];
  readonly env: { readonly [name: string]: string };
  /** More lines for each configuration file. */
  readonly moreConfig: string;
}

export interface MachineOptions {
  readonly name: string;
  readonly folder: string;
  readonly clientUrl: string;
  readonly peerUrl: string;
  readonly initialCluster: string;
  readonly initialClusterState: "new" | "existing";
  readonly initialClusterToken: string;
}

const startTimeoutMs = 60_000;
const stopTimeoutMs = 15_000;

export class Machine {
  readonly options: MachineOptions;
  readonly #program: ServerProgram;
  readonly #logFile: string;
  #child: ChildProcess | undefined;
  #ended: Promise<void> = Promise.resolve();

  constructor(program: ServerProgram, options: MachineOptions) {
    this.#program = program;
    this.options = options;
    this.#logFile = join(options.folder, `${options.name}.log`);
  }

  /** Resolves when its log says that it serves clients. */
  async start(): Promise<void> {
    const { folder, name } = this.options;
    const file = join(folder, `${name}.yaml`);
    writeFileSync(file, this.#config());
    const { command, env } = this.#program;
    const child = spawn(command[0], [...command.slice(1), "--config-file", file], {
      stdio: ["ignore", "ignore", "pipe"],
      env: { ...cleanEnvironment(), ...env },
    });
    this.#child = child;
    let words = "";
    child.stderr!.on("data", (chunk: Buffer) => {
      words += chunk.toString();
    });
    const killWithUs = (): boolean => child.kill("SIGKILL");
    process.on("exit", killWithUs);
    let hasEnded = false;
    this.#ended = new Promise((resolve) => {
      child.once("close", () => {
        hasEnded = true;
        process.removeListener("exit", killWithUs);
        resolve();
      });
    });
    const deadline = performance.now() + startTimeoutMs;
    while (!this.#log().includes("ready to serve client requests")) {
      if (hasEnded || performance.now() > deadline) throw new Error(`${name} does not serve: ${words}${this.#log()}`);
      await sleep(20);
    }
  }

  async stop(): Promise<void> {
    this.#child?.kill("SIGTERM");
    const timer = setTimeout(() => this.#child?.kill("SIGKILL"), stopTimeoutMs);
    await this.#ended;
    clearTimeout(timer);
  }

  /** Ends it at once; nothing in its data matters any more. */
  async kill(): Promise<void> {
    this.#child?.kill("SIGKILL");
    await this.#ended;
  }

  #log(): string {
    return existsSync(this.#logFile) ? readFileSync(this.#logFile, "utf8") : "";
  }

  #config(): string {
    const { name, folder, clientUrl, peerUrl, initialCluster, initialClusterState, initialClusterToken } = this.options;
    return `name: ${name}
data-dir: ${join(folder, `${name}.data`)}
wal-dir: ${join(folder, `${name}.wal`)}
listen-peer-urls: ${peerUrl}
listen-client-urls: ${clientUrl}
initial-advertise-peer-urls: ${peerUrl}
initial-cluster: ${initialCluster}
initial-cluster-state: ${initialClusterState}
initial-cluster-token: ${initialClusterToken}
advertise-client-urls: ${clientUrl}
logger: zap
log-level: info
log-outputs: [${this.#logFile}]
${this.#program.moreConfig}`;
  }
}
