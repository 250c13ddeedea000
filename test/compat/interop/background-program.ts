// Somebody's program that runs until it is told to end.
import { type ChildProcess, spawn } from "node:child_process";
import type { Launch } from "./outcomes.ts";

const stopTimeoutMs = 60_000;
const logCharactersMax = 20_000;

export class BackgroundProgram implements AsyncDisposable {
  readonly #child: ChildProcess;
  readonly #ended: Promise<void>;
  #log = "";

  constructor({ program, args, env }: Launch) {
    const child = spawn(program, args, { stdio: ["ignore", "pipe", "pipe"], env: { ...process.env, ...env } });
    // A friendly end also when we end early: it may have programs of its own to stop.
    const endWithUs = (): void => void child.kill("SIGTERM");
    process.on("exit", endWithUs);
    this.#ended = new Promise((resolve) => {
      const end = (): void => {
        process.removeListener("exit", endWithUs);
        resolve();
      };
      child.once("error", (error) => {
        this.#log += error.message;
        end();
      });
      child.once("exit", end);
    });
    for (const stream of [child.stdout, child.stderr]) {
      stream.setEncoding("utf8").on("data", (text: string) => {
        this.#log = (this.#log + text).slice(-logCharactersMax);
      });
    }
    this.#child = child;
  }

  /** The end of what it wrote so far. */
  get log(): string {
    return this.#log;
  }

  get isRunning(): boolean {
    return this.#child.pid !== undefined && this.#child.exitCode === null && this.#child.signalCode === null;
  }

  /** Asks it to end and waits until it has; by force if it takes too long. */
  async stop(signal: "SIGTERM" | "SIGKILL" = "SIGTERM"): Promise<void> {
    if (this.isRunning) this.#child.kill(signal);
    const timer = setTimeout(() => this.#child.kill("SIGKILL"), stopTimeoutMs);
    await this.#ended;
    clearTimeout(timer);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }
}
