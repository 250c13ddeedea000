// Replaces the default action of a signal with the shutdown of the services. If the application handles the signal, it
// gets the signal after the drain and owns the exit, and the services close when it has finished.

import { once } from "node:events";
import { constants } from "node:os";
import { nextTurn, sleep, systemClock } from "../../sdk/internal/clock.ts";
import { sharedState } from "../../sdk/internal/copies.ts";
import { runningWork } from "../../sdk/internal/guarded-work.ts";
import { unrefStandingWaits } from "../../sdk/internal/standing-waits.ts";
import { pm2SendsMessage } from "./pm2.ts";
import { processGuard } from "./process-guard.ts";
import type { Shutdown } from "./shutdown.ts";
import { SignalInterceptor } from "./signal-interceptor.ts";

/** npm forwards a signal that its child has also received from a terminal or a process manager. */
const repeatedSignalMs = 500;
/** How long a signal that is raised again gets to end the process. It has no effect on process 1. */
const raisedSignalMs = 100;
/** nodemon restarts a process with it. An application that listens for it may mean something else, such as log rotation. */
const restartSignal = "SIGUSR2";
export const defaultSignals = ["SIGTERM", "SIGINT", restartSignal] as const;
const finishedReason = "the application has finished";

export interface SignaledService {
  readonly shutdown: Shutdown;
  readonly signals: readonly NodeJS.Signals[];
  /** Whether it exits the process even if there are other listeners. */
  ownsExit: boolean;
  /** Whether a signal interrupts the process, instead of being its regular end. */
  isScript(): boolean;
}

/** There is one for the process, which can have several services, also from different copies of this package. */
export const signalHandler = (): SignalHandler => sharedState(globalThis, "signal handler", () => new SignalHandler());

class SignalHandler {
  readonly #services = new Set<SignaledService>();
  readonly #interceptors = new Map<NodeJS.Signals, SignalInterceptor>();
  /** What the last signal has started. */
  #stop: { readonly signal: NodeJS.Signals; readonly isExiting: boolean; readonly atMs: number } | undefined;
  /** Set until a signal that a listener has raised synchronously must have arrived. */
  #isDelivering = false;

  add(service: SignaledService): void {
    if (service.signals.length === 0) return;
    if (this.#services.size === 0 && pm2SendsMessage()) process.on("message", this.#onMessage);
    this.#services.add(service);
    for (const signal of service.signals) {
      if (this.#interceptors.has(signal)) continue;
      const interceptor = new SignalInterceptor(signal, () => this.#onSignal(signal, interceptor));
      this.#interceptors.set(signal, interceptor);
    }
  }

  remove(service: SignaledService): void {
    const stop = this.#stop;
    this.#services.delete(service);
    if (this.#services.size === 0) {
      process.off("message", this.#onMessage);
      this.#stop = undefined;
    }
    for (const [signal, interceptor] of this.#interceptors) {
      if (this.#servicesOf(signal).length > 0) continue;
      this.#interceptors.delete(signal);
      interceptor.close();
    }
    if (stop === undefined) processGuard().unwatch(service.shutdown);
    // `enableShutdownHooks` of NestJS ends the process by raising the signal again, which would hide a failure.
    else if (service.shutdown.failures.length > 0 || (!processGuard().applicationOwnsExit && runningWork().length > 0))
      process.once(stop.signal, () => processGuard().exit(1));
  }

  #servicesOf(signal: NodeJS.Signals): SignaledService[] {
    return [...this.#services].filter(({ signals }) => signals.includes(signal));
  }

  readonly #onMessage = (message: unknown): void => {
    if (message === "shutdown" && this.#stop === undefined) void this.#exit([...this.#interceptors.keys()][0]!);
  };

  #onSignal(signal: NodeJS.Signals, interceptor: SignalInterceptor): void {
    const stop = this.#stop;
    const isRepeated = stop !== undefined && systemClock.nowMs() - stop.atMs <= repeatedSignalMs;
    const ownsExit = this.#servicesOf(signal).some((service) => service.ownsExit);
    const isRestart = signal === restartSignal && !ownsExit;
    if (interceptor.isHandled && !ownsExit) {
      if (stop === undefined && !isRestart) void this.#handOver(signal, interceptor);
      else if (!isRepeated || stop.signal !== signal) interceptor.release();
    } else if (stop?.isExiting) {
      if (!isRepeated) processGuard().exit(1);
    } else if (isRestart) void this.#restart();
    else if (stop === undefined) void this.#exit(signal);
    else void this.#closeAndRaise(signal);
  }

  /** Returns the shutdowns that `signal` concerns. */
  #begin(signal: NodeJS.Signals, { isExiting }: { isExiting: boolean }): Shutdown[] {
    this.#stop = { signal, isExiting, atMs: systemClock.nowMs() };
    processGuard().applicationOwnsExit = !isExiting;
    const shutdowns = this.#servicesOf(signal).map(({ shutdown }) => shutdown);
    for (const shutdown of shutdowns) processGuard().watch(shutdown);
    return shutdowns;
  }

  async #exit(signal: NodeJS.Signals): Promise<void> {
    const isInterrupted = this.#servicesOf(signal).every((service) => service.isScript());
    if (isInterrupted) processGuard().interruptedCode = 128 + constants.signals[signal];
    await Promise.all(this.#begin(signal, { isExiting: true }).map((shutdown) => shutdown.closeApplication(signal)));
    // Node.js prints warnings on a later tick, so exiting now would discard them.
    await nextTurn(systemClock);
    processGuard().exit(process.exitCode);
  }

  /** The signal is held back because a host closes idle connections at once, which fails the calls in flight. */
  async #handOver(signal: NodeJS.Signals, interceptor: SignalInterceptor): Promise<void> {
    interceptor.hold();
    const takingWork = this.#servicesOf(signal).filter((service) => !service.isScript());
    const shutdowns = this.#begin(signal, { isExiting: false });
    await Promise.all(shutdowns.map((shutdown) => shutdown.handOver(signal)));
    unrefStandingWaits("background");
    void this.#closeWhenIdle(signal);
    const { isOnlyFlushed } = interceptor;
    this.#isDelivering = true;
    systemClock.nextTurn(() => systemClock.nextTurn(() => (this.#isDelivering = false)));
    // The error of a listener must be an uncaught exception, not a rejection.
    const results = await new Promise<unknown[]>((resolve) => queueMicrotask(() => resolve(interceptor.release())));
    if (!isOnlyFlushed || !results.some((result) => result instanceof Promise)) return;
    await Promise.all(results);
    // The listeners have finished without stopping anything, so none of them will end the process.
    if (!this.#stop?.isExiting && takingWork.some(({ shutdown }) => shutdown.serverState !== "stopped"))
      await this.#exit(signal);
  }

  async #closeWhenIdle(signal: NodeJS.Signals): Promise<void> {
    await once(process, "beforeExit");
    // The application may use the client in its own listener, or may just have raised the signal again.
    await nextTurn(systemClock);
    await once(process, "beforeExit");
    for (const { shutdown } of this.#services) {
      shutdown.interruptCallbacks(finishedReason);
      void shutdown.closeApplication(signal);
    }
  }

  async #closeAndRaise(signal: NodeJS.Signals): Promise<void> {
    const shutdowns = this.#begin(signal, { isExiting: true });
    // A listener that has left the server open, or has taken no time, has only passed the signal on, as when-exit does.
    if (shutdowns.every(({ serverState: state }) => state === "stopped" || (state === "none" && !this.#isDelivering))) {
      processGuard().applicationOwnsExit = true;
      await Promise.all(shutdowns.map((shutdown) => shutdown.abandonWork(finishedReason)));
    }
    await Promise.all(shutdowns.map((shutdown) => shutdown.closeApplication(signal)));
    await raise(signal);
  }

  /** A developer is waiting, so nothing drains. */
  async #restart(): Promise<void> {
    await Promise.all(this.#begin(restartSignal, { isExiting: true }).map((shutdown) => shutdown.releaseLocks()));
    this.#interceptors.get(restartSignal)?.close();
    await raise(restartSignal);
  }
}

/** Ends the process by the default action of `signal`, which its sender expects. */
async function raise(signal: NodeJS.Signals): Promise<void> {
  await nextTurn(systemClock);
  process.kill(process.pid, signal);
  await sleep(systemClock, raisedSignalMs);
  // After a stall, the timer fires before signal-exit has received the signal.
  await nextTurn(systemClock);
  processGuard().exit(process.exitCode);
}
