// A program as somebody sees it who started it in a terminal: all that it writes, in one stream, and how it ended.
import { closeSync, openSync, readFileSync } from "node:fs";
import { launch, type TestProcess } from "../../support/process.ts";

const stopTimeoutMs = 30_000;

/** A pattern for text in which `…` stands for anything within a line. */
function patternOf(text: string): RegExp {
  const parts = text.trimEnd().split("…");
  return new RegExp(`^\\s*${parts.map((part) => part.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&")).join(".*")}[^\\S\\n]*\\n`);
}

export class Terminal {
  readonly #output: string;
  readonly #child: TestProcess;
  /** Characters of the output that have been accounted for. */
  #seen = 0;

  /** `output`: a file for what the program writes. Standard output and standard error keep their order there. */
  constructor(output: string, command: string, args: readonly string[], env: NodeJS.ProcessEnv, cwd: string) {
    this.#output = output;
    const file = openSync(output, "w");
    // A process group of its own, so that what a shell has started ends with it.
    this.#child = launch(command, args, { stdout: file, stderr: file, env, cwd, detached: true, stopTimeoutMs });
    closeSync(file);
  }

  get isRunning(): boolean {
    return this.#child.isRunning;
  }

  /** What it wrote and nobody has accounted for yet. */
  get rest(): string {
    return readFileSync(this.#output, "utf8").slice(this.#seen);
  }

  /** Whether any of it was. */
  get isSeen(): boolean {
    return this.#seen > 0;
  }

  /** Whether what it wrote next is `text`, in which `…` stands for anything within a line. If so, that is accounted for. */
  shows(text: string): boolean {
    const found = patternOf(text).exec(this.rest);
    this.#seen += found?.[0].length ?? 0;
    return found !== null;
  }

  /** Ends it as a service manager does, unless it has ended. Resolves with what is wrong with its end, if something is. */
  async stop(): Promise<string | undefined> {
    const isAsked = this.isRunning;
    const [exitCode, signalCode] = await this.#child.stop();
    if (this.#child.spawnError !== undefined) throw this.#child.spawnError;
    if (exitCode === 0 || (isAsked && signalCode === "SIGTERM")) return undefined;
    return `ended with ${signalCode ?? `status ${exitCode}`}`;
  }
}
