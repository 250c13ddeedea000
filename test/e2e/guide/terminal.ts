// A child process whose stdout and stderr are merged into one stream, as in a terminal.
import { closeSync, openSync, readFileSync } from "node:fs";
import { launch, type TestProcess } from "../../support/process.ts";

const stopTimeoutMs = 30_000;
/** The pages show the output on Quorate. On etcd, crash detection adds this documented warning. */
const etcdWarning = /^.*failed to enable revokeOnDisconnect;.* the endpoint is etcd .*\n(\(Use `node --trace-.*\n)?/gm;

/** Converts expected output to a regular expression. `…` matches any text within a line. */
export function patternOf(text: string, flags = ""): RegExp {
  const parts = text.trimEnd().split("…");
  return new RegExp(
    `^\\s*${parts.map((part) => part.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&")).join(".*")}[^\\S\\n]*\\n`,
    flags,
  );
}

export class Terminal {
  readonly #output: string;
  readonly #child: TestProcess;
  /** Number of output characters consumed by `consume`. */
  #consumed = 0;

  /** `output` is the file that receives both stdout and stderr, which preserves their order. */
  constructor(output: string, command: string, args: readonly string[], env: NodeJS.ProcessEnv, cwd: string) {
    this.#output = output;
    const file = openSync(output, "w");
    // Use a separate process group, so that stopping a shell also stops its children.
    this.#child = launch(command, args, { stdout: file, stderr: file, env, cwd, detached: true, stopTimeoutMs });
    closeSync(file);
  }

  get isRunning(): boolean {
    return this.#child.isRunning;
  }

  /** The output that has not been consumed yet. */
  get rest(): string {
    return readFileSync(this.#output, "utf8").replace(etcdWarning, "").slice(this.#consumed);
  }

  /** Whether any output has been consumed. */
  get hasConsumed(): boolean {
    return this.#consumed > 0;
  }

  /** Consumes `text` if it is the next output, and returns whether it was. `…` matches any text within a line. */
  consume(text: string): boolean {
    const found = patternOf(text).exec(this.rest);
    this.#consumed += found?.[0].length ?? 0;
    return found !== null;
  }

  /** Sends SIGTERM if the process is still running. Resolves with an error message if it exited abnormally. */
  async stop(): Promise<string | undefined> {
    const wasRunning = this.isRunning;
    const [exitCode, signalCode] = await this.#child.stop();
    if (this.#child.spawnError !== undefined) throw this.#child.spawnError;
    // An interrupted script exits with 128 plus the number of the signal.
    if (exitCode === 0 || (wasRunning && (signalCode === "SIGTERM" || exitCode === 143))) return undefined;
    return `exited with ${signalCode ?? `status ${exitCode}`}`;
  }
}
