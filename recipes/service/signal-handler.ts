// Starts the shutdown on a signal, shares it with the framework or host that owns the server, and exits the process.

import { AsyncLocalStorage } from "node:async_hooks";
import { writeSync } from "node:fs";
import { type Client, ClosedError, InvalidArgumentError } from "../../sdk/index.ts";
import { nextTurn, systemClock } from "../../sdk/internal/clock.ts";
import { sharedState } from "../../sdk/internal/copies.ts";
import { SessionLostError } from "../errors.ts";
import { pm2SendsMessage } from "./pm2.ts";
import { type Shutdown, warnOfShutdown } from "./shutdown.ts";

/** npm forwards a signal that its child has also received from a terminal or a process manager. */
const repeatedSignalMs = 500;

/** Stops the application after the drain, and may resolve with its exit code. */
export type StopApplication = (signal: NodeJS.Signals) => Promise<unknown>;

/** The state of the process, which can have several services, also from different copies of this package. */
interface ProcessState {
  /** The signal listeners of all services. */
  readonly listeners: WeakSet<object>;
  /** The number of shutdowns in progress. The last one exits. */
  running: number;
  hasFailed: boolean;
}

const processState = (): ProcessState =>
  sharedState(globalThis, "shutdown", () => ({ listeners: new WeakSet(), running: 0, hasFailed: false }));

export class SignalHandler {
  /** Set by a framework's adapter, or by {@link takeOverHost}. */
  stopApplication: StopApplication | undefined;
  readonly #client: Client;
  readonly #shutdown: Shutdown;
  readonly #signals: readonly NodeJS.Signals[];
  readonly #hostListeners = new Map<NodeJS.Signals, readonly NodeJS.SignalsListener[]>();
  #received: { readonly signal: NodeJS.Signals; readonly atMs: number } | undefined;

  constructor(client: Client, shutdown: Shutdown, signals: readonly NodeJS.Signals[]) {
    this.#client = client;
    this.#shutdown = shutdown;
    this.#signals = signals;
    processState().listeners.add(this.#onSignal);
    for (const signal of signals) process.on(signal, this.#onSignal);
    if (signals.length > 0 && pm2SendsMessage()) process.on("message", this.#onMessage);
  }

  /** Removes the listeners, and gives the host's listeners back unless the shutdown calls them. */
  remove(): void {
    process.off("message", this.#onMessage);
    for (const signal of this.#signals) process.off(signal, this.#onSignal);
    if (this.#received !== undefined) {
      // `enableShutdownHooks` of NestJS ends the process by raising the signal again, which would hide a failure.
      if (this.#shutdown.failures.length > 0) process.once(this.#received.signal, () => process.exit(1));
      return;
    }
    for (const [signal, listeners] of this.#hostListeners)
      for (const listener of listeners) process.on(signal, listener);
  }

  /**
   * Holds back the signal listeners of a host such as Next.js, which would stop its server before the drain. Returns a
   * function that calls them if a signal has arrived, and resolves when the host has finished.
   *
   * @throws {InvalidArgumentError} Nothing else listens for a signal, so nothing would finish the requests.
   */
  takeOverHost(): () => Promise<unknown> {
    const { listeners: own } = processState();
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
      for (const listener of listeners) process.off(signal, listener);
    }
    let stopping: Promise<unknown> | undefined;
    const stop: StopApplication = (signal) =>
      (stopping ??= untilExit(() => {
        for (const listener of this.#hostListeners.get(signal)!) listener(signal);
      }));
    this.stopApplication = stop;
    return async () => this.#received && stop(this.#received.signal);
  }

  readonly #onMessage = (message: unknown): void => {
    if (message === "shutdown" && this.#received === undefined) this.#onSignal(this.#signals[0]!);
  };

  readonly #onSignal = (signal: NodeJS.Signals): void => {
    if (this.#received === undefined) {
      this.#received = { signal, atMs: systemClock.nowMs() };
      void this.#shutDownAndExit(signal);
    } else if (systemClock.nowMs() - this.#received.atMs > repeatedSignalMs) process.exit(1);
  };

  async #shutDownAndExit(signal: NodeJS.Signals): Promise<void> {
    // The host may fail to finish, and then `untilExit` leaves its replacement in place.
    const { exit } = process;
    const state = processState();
    state.running += 1;
    process.once("exit", (code) => this.#onExit(code));
    if (state.running === 1) process.on("uncaughtException", surviveClosedErrors);
    let applicationCode: unknown;
    await this.#shutdown.drain();
    await this.#shutdown.step("the application", async () => {
      applicationCode = await this.stopApplication?.(signal);
    });
    await this.#shutdown.close();
    // Node.js prints warnings on a later tick, so exiting now would discard them.
    await nextTurn(systemClock);
    state.hasFailed ||= this.#shutdown.failures.length > 0;
    if (--state.running > 0) return;
    const successCode = typeof applicationCode === "number" ? applicationCode : process.exitCode;
    exit.call(process, state.hasFailed ? 1 : successCode);
  }

  /** Another handler, or a second signal, can end the process first. That must not hide work that is cut off. */
  #onExit(code: number): void {
    const labels = this.#client.work.callbacks().map(({ label }) => label);
    if (labels.length > 0) {
      // A process warning would not be printed any more.
      const text = `the process exits during the callback of ${labels.join(", ")}, which stays held until its session ends`;
      writeSync(process.stderr.fd, `QuorateShutdownWarning: ${text}\n`);
    }
    if (code === 0 && (labels.length > 0 || this.#shutdown.failures.length > 0)) process.exitCode = 1;
  }
}

/**
 * The shutdown rejects the calls that still wait, such as the `lead` of a standby instance. If the application does not
 * catch that, the crash would cut off the callbacks that are still running, and leave the session open.
 */
function surviveClosedErrors(error: unknown): void {
  if (error instanceof ClosedError || (error instanceof SessionLostError && error.reason === "released")) {
    warnOfShutdown(`the shutdown ended a pending call: ${error.message}`);
    return;
  }
  if (process.listenerCount("uncaughtException") > 1) return;
  process.off("uncaughtException", surviveClosedErrors);
  process.nextTick(() => {
    throw error;
  });
}

/**
 * Runs a host's shutdown, and resolves with the code that it passes to `process.exit`, in place of exiting. Next.js has
 * no hook between its last request and that call. Calls from other code exit as usual.
 */
function untilExit(shutDownHost: () => void): Promise<unknown> {
  const isHost = new AsyncLocalStorage<true>();
  const { exit } = process;
  return new Promise((resolve) => {
    process.exit = ((code) => {
      if (isHost.getStore() === undefined) return exit.call(process, code);
      process.exit = exit;
      return resolve(code);
    }) as typeof process.exit;
    isHost.run(true, shutDownHost);
  });
}
