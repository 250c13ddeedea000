// A member process with its data directory and log file.
import { appendFileSync, closeSync, openSync, readFileSync } from "node:fs";
import { quorateProgram } from "../../../support/paths.ts";
import { describeExit, launch, type TestProcess } from "../../../support/process.ts";
import { readyText } from "../../../support/server-under-test.ts";
import { sleep } from "../../../support/wait.ts";

export type ProcessState = "down" | "running" | "frozen";

export interface UnexpectedEnd {
  readonly name: string;
  readonly how: string;
  readonly logTail: string;
}

export class MemberProcess {
  readonly name: string;
  readonly #args: readonly string[];
  readonly #logFile: string;
  readonly #executable: string;
  readonly #program: readonly string[];
  #child: TestProcess | undefined;
  #exited: Promise<number | undefined> = Promise.resolve(undefined);
  #state: ProcessState = "down";
  #isEndExpected = true;
  #lives = 0;
  #isReady = false;
  readonly #onUnexpectedEnd: (end: UnexpectedEnd) => void;

  /**
   * @param program The Node.js arguments that run the member. Default: the production CLI.
   * @param etcd The path of an etcd binary to run instead.
   */
  constructor(options: {
    readonly name: string;
    readonly args: readonly string[];
    readonly logFile: string;
    readonly onUnexpectedEnd: (end: UnexpectedEnd) => void;
    readonly program?: readonly string[];
    readonly etcd?: string | undefined;
  }) {
    this.name = options.name;
    this.#args = options.args;
    this.#logFile = options.logFile;
    this.#executable = options.etcd ?? process.execPath;
    this.#program = options.etcd === undefined ? (options.program ?? [quorateProgram]) : [];
    this.#onUnexpectedEnd = options.onUnexpectedEnd;
  }

  get pid(): number {
    return this.#child?.pid ?? 0;
  }

  get state(): ProcessState {
    return this.#state;
  }

  /** The number of times the process has been started. */
  get lives(): number {
    return this.#lives;
  }

  /** Whether the running process has logged that it is ready. */
  get isReady(): boolean {
    return this.#state === "running" && this.#isReady;
  }

  /** Resolves with the exit status, or undefined if the process was killed by a signal. */
  get exited(): Promise<number | undefined> {
    return this.#exited;
  }

  /** The log of all starts. */
  get log(): string {
    try {
      return readFileSync(this.#logFile, "utf8");
    } catch {
      // The log file does not exist yet.
      return "";
    }
  }

  get logTail(): string {
    return this.log.split("\n").slice(-40).join("\n");
  }

  /**
   * Starts the process unless it is running. Does not wait for readiness, which requires a quorum.
   * @param more Flags for this start only. They override the regular flags.
   */
  start(more: readonly string[] = []): void {
    if (this.#state !== "down") return;
    this.#lives += 1;
    this.#isReady = false;
    this.#isEndExpected = false;
    this.#state = "running";
    appendFileSync(this.#logFile, `--- life ${this.#lives} ---\n`);
    const log = openSync(this.#logFile, "a");
    const args = [...this.#program, ...this.#args, ...more];
    const child = launch(this.#executable, args, { stdout: log, maxOutputBytes: 4096 });
    closeSync(log);
    this.#child = child;
    child.onLine("stderr", (line) => {
      appendFileSync(this.#logFile, `${line}\n`);
      if (line.includes(readyText)) this.#isReady = true;
    });
    this.#exited = child.exited.then((exit) => {
      this.#state = "down";
      if (!this.#isEndExpected) {
        void child.closed.then(() =>
          this.#onUnexpectedEnd({ name: this.name, how: describeExit(exit), logTail: this.logTail }),
        );
      }
      return exit[0] ?? undefined;
    });
  }

  /** Allows the process to exit on its own, for example after its removal or a disk failure. */
  expectEnd(): void {
    this.#isEndExpected = true;
  }

  /** Waits for readiness. Returns false on timeout or if the process exits. */
  async untilReady(timeoutMs: number): Promise<boolean> {
    const endMs = performance.now() + timeoutMs;
    const life = this.#lives;
    while (!this.#isReady) {
      if (this.#state === "down" || this.#lives !== life || performance.now() > endMs) return false;
      await sleep(20);
    }
    return true;
  }

  async kill(): Promise<void> {
    this.#isEndExpected = true;
    this.#child?.signal("SIGKILL");
    await this.#exited;
  }

  /** Shuts down gracefully with SIGTERM. */
  async stop(): Promise<void> {
    if (this.#state === "down") return;
    this.#isEndExpected = true;
    await this.#child?.stop();
    await this.#exited;
  }

  /** Suspends the process and resolves when all its threads have stopped. Connections to it stay open. */
  async freeze(): Promise<void> {
    if (this.#state !== "running") return;
    this.#state = "frozen";
    await this.#child?.suspend();
  }

  thaw(): void {
    if (this.#state !== "frozen") return;
    this.#child?.resume();
    this.#state = "running";
  }
}
