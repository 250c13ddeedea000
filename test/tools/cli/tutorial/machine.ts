// A tutorial member, started from a configuration file, with its own data directory and log files.
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { launch, type TestProcess } from "../../../support/process.ts";
import { waitFor } from "../../../support/wait.ts";
import { cleanEnvironment } from "../run-program.ts";

/** What differs between our server and etcd. */
export interface ServerProgram {
  /** The executable and the arguments that precede its flags. */
  readonly command: readonly [string, ...string[]];
  readonly env: { readonly [name: string]: string };
  /** More lines for each configuration file. */
  readonly moreConfig: string;
}

export interface MachineOptions {
  readonly name: string;
  readonly workDir: string;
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
  #child: TestProcess | undefined;

  constructor(program: ServerProgram, options: MachineOptions) {
    this.#program = program;
    this.options = options;
    this.#logFile = join(options.workDir, `${options.name}.log`);
  }

  /** Resolves when the member logs that it is ready. */
  async start(): Promise<void> {
    const { workDir, name } = this.options;
    const file = join(workDir, `${name}.yaml`);
    writeFileSync(file, this.#config());
    const { command, env } = this.#program;
    const args = [...command.slice(1), "--config-file", file];
    const child = launch(command[0], args, { env: { ...cleanEnvironment(), ...env }, stopTimeoutMs });
    this.#child = child;
    const isReady = (): boolean => this.#log().includes("ready to serve client requests");
    await waitFor(`${name} serves or exits`, () => isReady() || !child.isRunning, startTimeoutMs, 20);
    if (!isReady()) throw new Error(`failed to start ${name}: ${child.output}${this.#log()}`);
  }

  async stop(): Promise<void> {
    await this.#child?.stop();
  }

  /** Kills the member without a graceful shutdown. */
  async kill(): Promise<void> {
    await this.#child?.kill();
  }

  #log(): string {
    return existsSync(this.#logFile) ? readFileSync(this.#logFile, "utf8") : "";
  }

  #config(): string {
    const { name, workDir, clientUrl, peerUrl, initialCluster, initialClusterState, initialClusterToken } =
      this.options;
    return `name: ${name}
data-dir: ${join(workDir, `${name}.data`)}
wal-dir: ${join(workDir, `${name}.wal`)}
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
