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
  /** The signal listeners of all services. */
  readonly listeners = new WeakSet<object>();
  /** The number of shutdowns that a signal has started and that have not ended. The last one exits. */
  signaledCount = 0;
  /** What replaces exit code 0: that of an interrupted script, or 0 once any service has turned out to be no script. */
  interruptedCode: number | undefined;
  readonly #shutdowns = new Set<Shutdown>();
  /** The real `process.exit`, once {@link deferExit} has replaced it. */
  #exit: typeof process.exit | undefined;

  /** Idempotent. */
  watch(shutdown: Shutdown): void {
    if (this.#shutdowns.size === 0) process.on("uncaughtException", this.#onUncaught).on("exit", this.#onExit);
    this.#shutdowns.add(shutdown);
  }

  unwatch(shutdown: Shutdown): void {
    this.#shutdowns.delete(shutdown);
    if (this.#shutdowns.size === 0) process.off("uncaughtException", this.#onUncaught).off("exit", this.#onExit);
  }

  /**
   * Makes `process.exit` only record its code from now on, and resolves on its first call. Next.js has no hook between
   * its last request and that call. All callers are treated alike, because the host's call can come from any context.
   */
  deferExit(): Promise<void> {
    this.#exit ??= process.exit;
    const previous = process.exit === this.#exit ? undefined : process.exit;
    return new Promise((resolve) => {
      process.exit = ((code) => {
        if (code) process.exitCode = code;
        resolve();
        // The host of another service may be waiting too.
        previous?.(code);
      }) as typeof process.exit;
    });
  }

  exit(code: typeof process.exitCode): void {
    (this.#exit ?? process.exit).call(process, this.#finalCode(code));
  }

  #finalCode(code: typeof process.exitCode): typeof process.exitCode {
    const hasFailed = [...this.#shutdowns].some(({ failures }) => failures.length > 0);
    return hasFailed || this.#unfinished().length > 0 ? 1 : code || this.interruptedCode;
  }

  #unfinished(): readonly string[] {
    const open = [...this.#shutdowns].filter(({ hasEnded }) => !hasEnded);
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
      return;
    }
    process.exitCode = 1;
    shutdown.fail(`failed to handle an error during the shutdown: ${inspect(error)}`);
  };

  #isCausedByShutdown(error: Error): boolean {
    if (error instanceof ClosedError || (error instanceof SessionLostError && error.reason === "released")) return true;
    return [...this.#shutdowns].some((shutdown) => shutdown.isAbort(error));
  }

  /** Another handler, or a second signal, can end the process first, and other clients may still be at work. */
  readonly #onExit = (code: number): void => {
    process.exitCode = this.#finalCode(code) ?? 0;
    // A process warning would not be printed any more.
    const failures = [...this.#shutdowns].flatMap(({ loggedFailures }) => loggedFailures);
    for (const text of [...failures, ...this.#unfinished().map((label) => `the process exits during ${label}`)]) {
      writeSync(process.stderr.fd, `QuorateShutdownWarning: ${text}\n`);
    }
  };
}
