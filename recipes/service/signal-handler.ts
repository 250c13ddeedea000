// Starts the shutdown on a signal, shares it with the framework or host that owns the server, and exits the process.

import { constants } from "node:os";
import { InvalidArgumentError } from "../../sdk/index.ts";
import { nextTurn, systemClock } from "../../sdk/internal/clock.ts";
import { runningWork } from "../../sdk/internal/guarded-work.ts";
import { pm2SendsMessage } from "./pm2.ts";
import { processGuard } from "./process-guard.ts";
import type { Shutdown } from "./shutdown.ts";

/** npm forwards a signal that its child has also received from a terminal or a process manager. */
const repeatedSignalMs = 500;

/** Stops the application after the drain. */
export type StopApplication = (signal: NodeJS.Signals) => Promise<unknown>;

export class SignalHandler {
  /** Set by a framework's adapter, or by {@link takeOverHost}. */
  stopApplication: StopApplication | undefined;
  readonly #isScript: () => boolean;
  readonly #shutdown: Shutdown;
  readonly #signals: readonly NodeJS.Signals[];
  readonly #hostListeners = new Map<NodeJS.Signals, readonly NodeJS.SignalsListener[]>();
  #received: { readonly signal: NodeJS.Signals; readonly atMs: number } | undefined;

  /** `isScript` tells whether a signal interrupts the process, instead of being its regular end. */
  constructor(shutdown: Shutdown, signals: readonly NodeJS.Signals[], isScript: () => boolean) {
    this.#shutdown = shutdown;
    this.#signals = signals;
    this.#isScript = isScript;
    processGuard().listeners.add(this.#onSignal).add(this.#standIn);
    // An earlier listener could exit before the shutdown is watched.
    for (const signal of signals) process.prependListener(signal, this.#onSignal);
    if (signals.length > 0 && pm2SendsMessage()) process.on("message", this.#onMessage);
  }

  /** Removes the listeners, and gives the host's listeners back unless the shutdown calls them. */
  remove(): void {
    process.off("message", this.#onMessage);
    for (const signal of this.#signals) process.off(signal, this.#onSignal);
    if (this.#received !== undefined) {
      // `enableShutdownHooks` of NestJS ends the process by raising the signal again, which would hide a failure.
      if (this.#shutdown.failures.length > 0 || runningWork().length > 0)
        process.once(this.#received.signal, () => processGuard().exit(1));
      return;
    }
    processGuard().unwatch(this.#shutdown);
    for (const [signal, listeners] of this.#hostListeners) {
      for (const listener of listeners) process.on(signal, listener).off(signal, this.#standIn);
    }
  }

  /**
   * Holds back the signal listeners of a host such as Next.js, which would stop its server before the drain. Returns a
   * function that calls them if a signal has arrived, and resolves when the host has finished.
   *
   * @throws {InvalidArgumentError} Nothing else listens for a signal, so nothing would finish the requests.
   */
  takeOverHost(): () => Promise<unknown> {
    const { listeners: own } = processGuard();
    const othersOf = (signal: NodeJS.Signals) => process.listeners(signal).filter((listener) => !own.has(listener));
    const unhandled = this.#signals.find((signal) => othersOf(signal).length === 0);
    if (unhandled !== undefined) {
      throw new InvalidArgumentError(
        `failed to share the shutdown with the host: it does not handle ${unhandled}; ` +
          "pass its server as `server`, or with Next.js, unset NEXT_MANUAL_SIG_HANDLE",
      );
    }
    for (const signal of this.#signals) {
      const listeners = othersOf(signal);
      this.#hostListeners.set(signal, listeners);
      for (const listener of listeners) process.off(signal, listener).on(signal, this.#standIn);
    }
    let stopping: Promise<unknown> | undefined;
    const stopHost: StopApplication = async (signal) => {
      const exited = processGuard().deferExit();
      for (const listener of this.#hostListeners.get(signal)!) listener(signal);
      await exited;
    };
    const stop: StopApplication = (signal) => (stopping ??= stopHost(signal));
    this.stopApplication = stop;
    return async () => this.#received && stop(this.#received.signal);
  }

  /** Replaces a listener that is held back. `signal-exit` counts listeners, and raises the signal again if it seems alone. */
  readonly #standIn = (): void => undefined;

  readonly #onMessage = (message: unknown): void => {
    if (message === "shutdown" && this.#received === undefined) this.#onSignal(this.#signals[0]!);
  };

  readonly #onSignal = (signal: NodeJS.Signals): void => {
    if (this.#received === undefined) {
      this.#received = { signal, atMs: systemClock.nowMs() };
      void this.#shutDownAndExit(signal);
    } else if (systemClock.nowMs() - this.#received.atMs > repeatedSignalMs) processGuard().exit(1);
  };

  async #shutDownAndExit(signal: NodeJS.Signals): Promise<void> {
    const guard = processGuard();
    guard.watch(this.#shutdown);
    guard.signaledCount += 1;
    if (this.#isScript()) guard.interruptedCode ??= 128 + constants.signals[signal];
    else guard.interruptedCode = 0;
    await this.#shutdown.drain();
    await this.#shutdown.step("the application", async () => this.stopApplication?.(signal));
    await this.#shutdown.close();
    // Node.js prints warnings on a later tick, so exiting now would discard them.
    await nextTurn(systemClock);
    if (--guard.signaledCount === 0) guard.exit(process.exitCode);
  }
}
