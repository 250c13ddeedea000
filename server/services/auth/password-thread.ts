// A thread that runs bcrypt on one password at a time. It starts on first use, and stops when it has been idle.
import type { Worker } from "node:worker_threads";
import { startThread } from "../../../lib/process/system-thread.ts";
import type { Clock, Timer } from "../../../lib/time/clock.ts";
import type { PasswordRequest, PasswordResult } from "./password-worker.ts";

/** A thread takes about 10 MiB, and most members see logins only when clients start. */
const maxIdleMs = 5000;

export class PasswordThread {
  readonly #clock: Clock;
  #worker: Worker | undefined;
  #idleTimer: Timer | undefined;
  #onDone: ((result: PasswordResult | undefined) => void) | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get isFree(): boolean {
    return this.#onDone === undefined;
  }

  /** Call it only while the thread is free. `onDone` gets `undefined` if the thread has exited first. */
  run(request: PasswordRequest, onDone: (result: PasswordResult | undefined) => void): void {
    this.#idleTimer?.cancel();
    this.#onDone = onDone;
    (this.#worker ??= this.#start()).postMessage(request);
  }

  #start(): Worker {
    const worker = startThread(import.meta.url, "password-worker", {
      resourceLimits: { maxYoungGenerationSizeMb: 4 },
    });
    worker.unref();
    worker.on("message", (result: PasswordResult) => {
      if (this.#worker !== worker) return;
      this.#idleTimer = this.#clock.setTimer(maxIdleMs, () => void this.stop());
      this.#finish(result);
    });
    const onExit = (): void => {
      if (this.#worker !== worker) return;
      this.#worker = undefined;
      this.#finish(undefined);
    };
    return worker.on("error", onExit).on("exit", onExit);
  }

  #finish(result: PasswordResult | undefined): void {
    const onDone = this.#onDone;
    this.#onDone = undefined;
    onDone?.(result);
  }

  async stop(): Promise<void> {
    const worker = this.#worker;
    this.#worker = undefined;
    this.#idleTimer?.cancel();
    this.#finish(undefined);
    await worker?.terminate();
  }
}
