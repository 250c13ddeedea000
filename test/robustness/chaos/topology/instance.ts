// Runs an instance of the application as a child process, and records its reports.

import { join } from "node:path";
import { describeExit, launchNode, type TestProcess } from "../../../support/process.ts";
import { waitFor } from "../../../support/wait.ts";
import type { Command } from "./application.ts";
import type { HistoryEvent, Recorder } from "./history.ts";

const program = join(import.meta.dirname, "application.ts");
const commandTimeoutMs = 120_000;

export class Instance implements AsyncDisposable {
  readonly name: string;
  readonly process: TestProcess;
  /** The startup counts as the first command. */
  #pendingCommands = 1;
  #isExitExpected = false;
  #isShuttingDown = false;

  /** @param connection The QUORATECTL_* variables. */
  constructor(name: string, connection: NodeJS.ProcessEnv, recorder: Recorder) {
    this.name = name;
    if (!recorder.instances.includes(name)) recorder.instances.push(name);
    // Nothing is inherited, so that the developer's own context or endpoints cannot apply.
    this.process = launchNode([program, name], { env: connection, ipc: true, maxOutputBytes: 16_384 });
    this.process.child.on("message", (message) => {
      if (message === "done") this.#pendingCommands -= 1;
      else recorder.events.push(message as HistoryEvent);
    });
    void this.process.closed.then((exit) => {
      if (this.#isExitExpected || (this.#isShuttingDown && exit[0] === 0)) return;
      recorder.record({ kind: "crashed", error: `${name} exited with ${describeExit(exit)}\n${this.process.output}` });
    });
  }

  /** Resolves when the instance has executed the command. */
  async send(command: Command): Promise<void> {
    await this.#waitForCommands("starts");
    this.#pendingCommands += 1;
    this.process.child.send(command);
    await this.#waitForCommands(`executes ${command.kind}`);
  }

  /** Sends SIGTERM and waits for the exit. Any exit status but 0 is recorded as a crash. */
  async shutDown(): Promise<void> {
    this.#isShuttingDown = true;
    this.process.signal("SIGTERM");
    await this.process.waitForExit(commandTimeoutMs);
  }

  async #waitForCommands(what: string): Promise<void> {
    const isDone = (): boolean => {
      if (!this.process.isRunning) throw new Error(`${this.name} exited\n${this.process.output}`);
      return this.#pendingCommands === 0;
    };
    await waitFor(`${this.name} ${what}`, isDone, commandTimeoutMs, 20);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isExitExpected = true;
    await this.process.kill();
  }
}
