// Watches over the process while services shut down: an uncaught error must not end it early, and no exit may hide work
// that is cut off.

import { writeSync } from "node:fs";
import { inspect } from "node:util";
import { ClosedError } from "../../sdk/index.ts";
import { sharedState } from "../../sdk/internal/copies.ts";
import { runningWork } from "../../sdk/internal/guarded-work.ts";
import { SessionLostError } from "../errors.ts";
import type { Shutdown } from "./shutdown.ts";

/** There is one for the process, which can have several services, also from different copies of this package. */
export const processGuard = (): ProcessGuard => sharedState(globalThis, "process guard", () => new ProcessGuard());

class ProcessGuard {
  /** Set while the application handles a signal. Its errors and its exit then have the same effect as without a service. */
  applicationOwnsExit = false;
  /** What replaces exit code 0 in an interrupted script. */
  interruptedCode: number | undefined;
  readonly #shutdowns = new Set<Shutdown>();

  /** Idempotent. */
  watch(shutdown: Shutdown): void {
    if (this.#shutdowns.size === 0) process.on("uncaughtExceptionMonitor", this.#onUncaught).on("exit", this.#onExit);
    this.#shutdowns.add(shutdown);
  }

  unwatch(shutdown: Shutdown): void {
    this.#shutdowns.delete(shutdown);
    if (this.#shutdowns.size === 0) process.off("uncaughtExceptionMonitor", this.#onUncaught).off("exit", this.#onExit);
  }

  exit(code: typeof process.exitCode): void {
    process.exit(this.#finalCode(code));
  }

  #finalCode(code: typeof process.exitCode): typeof process.exitCode {
    const hasFailed = [...this.#shutdowns].some(({ failures }) => failures.length > 0);
    const cutsOffWork = !this.applicationOwnsExit && this.#unfinished().length > 0;
    return hasFailed || cutsOffWork ? 1 : code || this.interruptedCode;
  }

  #unfinished(): readonly string[] {
    const open = [...this.#shutdowns].filter(({ isRunning }) => isRunning);
    return [...runningWork(), ...open.map((shutdown) => `the shutdown, which is ${shutdown.describePending()}`)];
  }

  /**
   * The shutdown rejects the calls that still wait, such as the `lead` of a standby instance, and interrupts callbacks.
   * If the application does not catch that, the crash would cut off the other callbacks and skip the resources.
   */
  readonly #onUncaught = (error: unknown): void => {
    const shutdown = [...this.#shutdowns][0]!;
    if (error instanceof Error && this.#isCausedByShutdown(error)) {
      shutdown.warn(`the shutdown ended a pending call: ${error.message}`);
    } else {
      if (this.applicationOwnsExit) return;
      process.exitCode = 1;
      shutdown.fail(`failed to handle an error during the shutdown: ${inspect(error)}`);
    }
    process.once("uncaughtException", () => undefined);
  };

  #isCausedByShutdown(error: Error): boolean {
    if (error instanceof ClosedError || error.cause instanceof ClosedError) return true;
    if (error instanceof SessionLostError && error.reason === "released") return true;
    return [...this.#shutdowns].some((shutdown) => shutdown.isAbort(error));
  }

  /** Another handler, or a second signal, can end the process first, and other clients may still be at work. */
  readonly #onExit = (code: number): void => {
    process.exitCode = this.#finalCode(code) ?? 0;
    // A process warning would not be printed any more.
    const failures = [...this.#shutdowns].flatMap((shutdown) => [
      ...shutdown.loggedFailures,
      ...shutdown.abandonResources(),
    ]);
    for (const text of [...failures, ...this.#unfinished().map((label) => `the process exits during ${label}`)]) {
      writeSync(process.stderr.fd, `QuorateShutdownWarning: ${text}\n`);
    }
  };
}
