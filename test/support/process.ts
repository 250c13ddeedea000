// The process launcher for tests. It captures output, bounds every wait for output, and kills any child that is still
// running when this process exits. Short blocking commands may use spawnSync or execFileSync instead.
import { type ChildProcess, spawn } from "node:child_process";
import { EventEmitter } from "node:events";
import { createInterface } from "node:readline";
import { quorateExecutable, quorateProgram } from "./paths.ts";
import { suspend } from "./suspend.ts";

export interface LaunchOptions {
  readonly cwd?: string | undefined;
  /** The complete environment. Default: `process.env`. */
  readonly env?: NodeJS.ProcessEnv;
  readonly shell?: boolean;
  /** Starts a new process group. Signals then go to the whole group. */
  readonly detached?: boolean;
  /** Opens an IPC channel for `child.send()` and the `message` event, like `fork`. */
  readonly ipc?: boolean;
  /** Written to stdin, which is then closed. */
  readonly input?: string | Uint8Array;
  /** Keeps stdin open for writes to `child.stdin`. */
  readonly stdin?: "pipe";
  /** Where the stream goes; a number is a file descriptor. Default: captured. */
  readonly stdout?: "inherit" | "ignore" | number;
  readonly stderr?: "inherit" | "ignore" | number;
  /** Discards older output beyond roughly this size. Default: unlimited. */
  readonly maxOutputBytes?: number;
  /** Sends SIGKILL after this long. Default: never. */
  readonly timeoutMs?: number;
  /** The signal that `stop()` sends first. Default: SIGTERM. */
  readonly stopSignal?: NodeJS.Signals;
  /** How long `stop()` waits before it sends SIGKILL. Default: 10 seconds. */
  readonly stopTimeoutMs?: number;
  /** The signal that the child gets if it outlives this process. Default: SIGKILL. */
  readonly cleanupSignal?: NodeJS.Signals;
}

/** The arguments of Node's `exit` event. Both are null if the program could not be started. */
export type Exit = readonly [status: number | null, signal: NodeJS.Signals | null];

export const describeExit = ([status, signal]: Exit): string => signal ?? `status ${status}`;

const cleanups = new Set<() => void>();
process.on("exit", () => {
  for (const cleanup of cleanups) cleanup();
});

class OutputBuffer {
  readonly #chunks: Buffer[] = [];
  readonly #maxBytes: number;
  #size = 0;

  constructor(maxBytes = Number.POSITIVE_INFINITY) {
    this.#maxBytes = maxBytes;
  }

  push(chunk: Buffer): void {
    // Trim first, so that text that spans two chunks can still be matched.
    while (this.#size > this.#maxBytes && this.#chunks.length > 1) this.#size -= this.#chunks.shift()!.length;
    this.#chunks.push(chunk);
    this.#size += chunk.length;
  }

  get bytes(): Buffer {
    return Buffer.concat(this.#chunks);
  }
}

/** Substitutes the single executable, if it is under test, also behind a wrapper such as `ip netns exec`. */
function withExecutable(command: string[]): string[] {
  const at = command.findIndex((word, i) => word === process.execPath && command[i + 1] === quorateProgram);
  if (quorateExecutable === undefined || at < 0) return command;
  return [...command.slice(0, at), quorateExecutable, ...command.slice(at + 2)];
}

/** A child process. Disposing of it calls `stop()`. */
export class TestProcess implements AsyncDisposable {
  readonly child: ChildProcess;
  /** Resolves when the process has exited. Output may still be in the pipes. */
  readonly exited: Promise<Exit>;
  /** Resolves when the process has exited and all output is captured. Waits for descendants that hold the pipes. */
  readonly closed: Promise<Exit>;
  /** Set if the program could not be started. The message is also appended to `stderr`. */
  spawnError: Error | undefined;
  readonly #options: LaunchOptions;
  readonly #buffers: Record<"stdout" | "stderr" | "both", OutputBuffer>;
  readonly #changes = new EventEmitter();
  #closedWith: Exit | undefined;

  constructor(program: string, args: readonly string[], options: LaunchOptions) {
    const { cwd, env, shell, detached, input, maxOutputBytes, timeoutMs } = options;
    const stdin = input === undefined ? (options.stdin ?? "ignore") : "pipe";
    const stdio = [stdin, options.stdout ?? "pipe", options.stderr ?? "pipe"] as const;
    const [file, ...words] = withExecutable([program, ...args]);
    const child = spawn(file!, words, {
      cwd,
      env,
      shell,
      detached,
      stdio: options.ipc ? [...stdio, "ipc"] : [...stdio],
    });
    this.child = child;
    this.#options = options;
    const buffer = (): OutputBuffer => new OutputBuffer(maxOutputBytes);
    this.#buffers = { stdout: buffer(), stderr: buffer(), both: buffer() };
    for (const name of ["stdout", "stderr"] as const) child[name]?.on("data", (chunk) => this.#capture(name, chunk));
    // A program may exit without reading its input.
    child.stdin?.on("error", () => undefined);
    if (input !== undefined) child.stdin?.end(input);

    const cleanup = (): void => this.signal(options.cleanupSignal ?? "SIGKILL");
    cleanups.add(cleanup);
    const timer = timeoutMs === undefined ? undefined : setTimeout(() => this.signal("SIGKILL"), timeoutMs);
    this.exited = new Promise((resolve) => {
      const finish = (...exit: Exit): void => {
        cleanups.delete(cleanup);
        clearTimeout(timer);
        resolve(exit);
      };
      child.once("exit", finish);
      child.on("error", (error) => {
        // With a pid, the error is a message or signal that lost a race with the exit.
        if (child.pid !== undefined) return;
        this.spawnError = error;
        this.#capture("stderr", Buffer.from(`${error.message}\n`));
        finish(null, null);
      });
    });
    this.closed = new Promise((resolve) => {
      child.once("close", async () => {
        this.#closedWith = await this.exited;
        this.#changes.emit("change");
        resolve(this.#closedWith);
      });
    });
  }

  #capture(name: "stdout" | "stderr", chunk: Buffer): void {
    this.#buffers[name].push(chunk);
    this.#buffers.both.push(chunk);
    this.#changes.emit("change");
  }

  /** @throws Error if the program could not be started. */
  get pid(): number {
    if (this.child.pid === undefined) throw new Error(`failed to start ${this.child.spawnfile}`);
    return this.child.pid;
  }

  get isRunning(): boolean {
    return this.child.pid !== undefined && this.child.exitCode === null && this.child.signalCode === null;
  }

  get stdoutBytes(): Buffer {
    return this.#buffers.stdout.bytes;
  }

  get stdout(): string {
    return this.stdoutBytes.toString();
  }

  get stderr(): string {
    return this.#buffers.stderr.bytes.toString();
  }

  /** Both captured streams, in order of arrival. */
  get output(): string {
    return this.#buffers.both.bytes.toString();
  }

  /** Calls `listener` with each future line of a captured stream. */
  onLine(stream: "stdout" | "stderr", listener: (line: string) => void): void {
    createInterface({ input: this.child[stream]!, crlfDelay: Number.POSITIVE_INFINITY }).on("line", listener);
  }

  /**
   * Resolves as soon as `output` contains a string or matches a pattern, or a predicate returns true.
   * @throws Error, which includes the output, on timeout or if the process exits first.
   */
  waitForOutput(expected: string | RegExp | (() => boolean), timeoutMs = 60_000): Promise<void> {
    const isMet = (): boolean => {
      if (typeof expected === "function") return expected();
      return typeof expected === "string" ? this.output.includes(expected) : expected.test(this.output);
    };
    return new Promise((resolve, reject) => {
      const settle = (failure?: string): void => {
        clearTimeout(timer);
        this.#changes.off("change", check);
        if (failure === undefined) resolve();
        else reject(new Error(`${this.child.spawnfile} ${failure} before printing ${expected}\n${this.output}`));
      };
      const check = (): void => {
        if (isMet()) settle();
        else if (this.#closedWith !== undefined) settle(`exited with ${describeExit(this.#closedWith)}`);
      };
      const timer = setTimeout(() => settle(`timed out after ${timeoutMs} ms`), timeoutMs);
      this.#changes.on("change", check);
      check();
    });
  }

  /** Sends a signal. Does nothing if the process has exited. */
  signal(signal: NodeJS.Signals): void {
    if (!this.isRunning) return;
    try {
      if (this.#options.detached) process.kill(-this.pid, signal);
      else this.child.kill(signal);
    } catch (error) {
      // Node reaps all exited children before it reports the first, so `isRunning` may be outdated.
      if ((error as NodeJS.ErrnoException).code !== "ESRCH") throw error;
    }
  }

  /** Sends a signal and waits for the exit. */
  kill(signal: NodeJS.Signals = "SIGKILL"): Promise<Exit> {
    this.signal(signal);
    return this.exited;
  }

  /** Stops the process gracefully, even if it is suspended, and waits for the exit. Escalates to SIGKILL. */
  async stop(): Promise<Exit> {
    if (process.platform !== "win32") this.resume();
    this.signal(this.#options.stopSignal ?? "SIGTERM");
    return this.waitForExit(this.#options.stopTimeoutMs ?? 10_000);
  }

  /** Waits for the exit, and sends SIGKILL if it takes longer than `timeoutMs`. */
  waitForExit(timeoutMs: number): Promise<Exit> {
    const timer = setTimeout(() => this.signal("SIGKILL"), timeoutMs);
    return this.exited.finally(() => clearTimeout(timer));
  }

  /** Sends SIGSTOP and resolves when all threads have stopped. Connections to the process stay open. */
  suspend(): Promise<void> {
    return suspend(this.child);
  }

  resume(): void {
    this.signal("SIGCONT");
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop();
  }
}

export const launch = (program: string, args: readonly string[], options: LaunchOptions = {}): TestProcess =>
  new TestProcess(program, args, options);

/** Launches the Node.js binary that runs this process. */
export const launchNode = (args: readonly string[], options: LaunchOptions = {}): TestProcess =>
  launch(process.execPath, args, options);

export interface RunResult {
  readonly status: number | null;
  readonly signal: NodeJS.Signals | null;
  readonly stdout: string;
  readonly stderr: string;
  /** Both streams, in order of arrival. */
  readonly output: string;
}

/**
 * Runs a program to completion, whatever its exit status.
 * @throws Error if it cannot be started.
 */
export async function run(program: string, args: readonly string[], options: LaunchOptions = {}): Promise<RunResult> {
  const child = launch(program, args, options);
  const [status, signal] = await child.closed;
  if (child.spawnError !== undefined) throw child.spawnError;
  return { status, signal, stdout: child.stdout, stderr: child.stderr, output: child.output };
}

/**
 * Like {@link run}, but requires exit status 0.
 * @throws Error, which includes the output, if the program fails.
 */
export async function mustRun(
  program: string,
  args: readonly string[],
  options: LaunchOptions = {},
): Promise<RunResult> {
  const result = await run(program, args, options);
  if (result.status === 0) return result;
  const exit = describeExit([result.status, result.signal]);
  throw new Error(`${[program, ...args].join(" ")} exited with ${exit}\n${result.output}`);
}

/** Whether a process with this ID exists. */
export function isAlive(pid: number): boolean {
  try {
    return process.kill(pid, 0);
  } catch {
    return false;
  }
}
