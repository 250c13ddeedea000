// Runs the program of `run`, `service register` or `config exec`, and restarts it when its variables change.
import { isDeepStrictEqual } from "node:util";
import { systemClock } from "../../../lib/time/system-clock.ts";
import { waitAtMost } from "../../../lib/time/time-limit.ts";
import type { Environment } from "../client/flag-values.ts";
import { Program, type ProgramOptions, terminationSignals } from "./program.ts";

export interface SupervisorOptions
  extends Pick<ProgramOptions, "stopTimeoutMs" | "orphanTimeoutMs" | "sharesTerminal" | "warn"> {
  readonly command: readonly string[];
  /** A restarted program that exits within this time has rejected its variables. Default: 0. */
  readonly startPeriodMs?: number;
}

/** Presents successive runs of a program as one. `ended` resolves at the first exit that is not part of a restart. */
export class Supervisor {
  readonly #end = Promise.withResolvers<number>();
  readonly ended: Promise<number> = this.#end.promise;
  readonly #exiting = new AbortController();
  readonly #options: SupervisorOptions & { readonly startPeriodMs: number };
  #run: { readonly program: Program; readonly environment: Environment; readonly startedAtMs: number } | undefined;
  #isRestarting = false;
  /** Set once a termination signal was forwarded. No program is started after that. */
  #stopSignal: NodeJS.Signals | undefined;
  readonly #stopping = new AbortController();
  #hasEnded = false;

  constructor(options: SupervisorOptions) {
    this.#options = { startPeriodMs: 0, ...options };
  }

  /** Aborts when a termination signal is forwarded. */
  get stopping(): AbortSignal {
    return this.#stopping.signal;
  }

  /** Aborts when the first process of the last run has exited. Those that it has left behind may still be stopping. */
  get exiting(): AbortSignal {
    return this.#exiting.signal;
  }

  /** Whether a program has been started. */
  get hasStarted(): boolean {
    return this.#run !== undefined;
  }

  /** Whether the program may still be starting, in which case a failed health check means nothing. */
  get isStarting(): boolean {
    if (this.#run === undefined || this.#isRestarting) return true;
    return performance.now() - this.#run.startedAtMs < this.#options.startPeriodMs;
  }

  forward(name: NodeJS.Signals): void {
    if (terminationSignals.includes(name)) {
      this.#stopSignal = name;
      this.#stopping.abort();
    }
    this.#run?.program.forward(name);
  }

  /** Sends SIGTERM, and SIGKILL after `timeoutMs`, which is by default the stop timeout. */
  stop(timeoutMs?: number): void {
    this.#stopSignal ??= "SIGTERM";
    this.#stopping.abort();
    this.#run?.program.stop(timeoutMs);
  }

  /**
   * Starts the program, or restarts it if `environment` has changed. Calls must not overlap.
   *
   * @throws Error if the program did not start or exited within the start period. The previous environment is then in
   *   effect again.
   */
  async apply(environment: Environment): Promise<void> {
    const previous = this.#run;
    if (previous === undefined) return this.#endWith(await this.#start(environment));
    if (isDeepStrictEqual(environment, previous.environment)) return;
    if (this.#hasEnded || this.#stopSignal !== undefined) throw new Error("the program is shutting down");
    this.#isRestarting = true;
    try {
      await this.#restart(previous.program, environment);
    } catch (error) {
      if (this.#stopSignal === undefined) await this.#restore(previous.environment);
      throw error;
    } finally {
      this.#isRestarting = false;
      this.#endWith(this.#run!.program);
    }
  }

  async #restart(previous: Program, environment: Environment): Promise<void> {
    const { startPeriodMs, warn } = this.#options;
    warn("the configuration has changed; restarting the program");
    previous.stop();
    await previous.ended;
    if (this.#stopSignal !== undefined) throw new Error("the program is shutting down");
    const program = await this.#start(environment);
    const status = (await waitAtMost(systemClock, program.exited, startPeriodMs))?.value;
    if (status !== undefined && this.#stopSignal === undefined) {
      // Wait for the program's remaining processes, which may hold a port that the next run needs.
      await program.ended;
      throw new Error(`the program exited with status ${status} within the start period`);
    }
  }

  async #restore(environment: Environment): Promise<void> {
    this.#options.warn("starting the program with the previous configuration");
    await this.#start(environment).catch((error: Error) => {
      this.#options.warn(error.message);
      // Exit with 1: the last status is that of the run that was stopped for the restart, and may be 0.
      this.#end.resolve(1);
    });
  }

  async #start(environment: Environment): Promise<Program> {
    const program = await Program.start(this.#options.command, { ...this.#options, environment, leftovers: "stop" });
    this.#run = { program, environment, startedAtMs: performance.now() };
    // A signal that arrived during the spawn went to the previous program.
    if (this.#stopSignal !== undefined) program.forward(this.#stopSignal);
    return program;
  }

  #endWith(program: Program): void {
    const isLast = (): boolean => !this.#isRestarting && program === this.#run?.program;
    void program.exited.then(() => isLast() && this.#exiting.abort());
    void program.ended.then((status) => {
      if (!isLast()) return;
      this.#hasEnded = true;
      this.#end.resolve(status);
    });
  }
}
