// Timers that support any delay. Node fires a timer longer than 2^31 - 1 ms immediately, which makes a periodic timer
// spin. Long delays are therefore split into stages.
import type { Timer } from "../clock.ts";

// Captured at load time, so that fake timers do not affect the server; see microtask.ts.
const { clearTimeout, setTimeout } = globalThis;

const maxStageMs = 2 ** 31 - 1;

/** Calls `callback` once, after at least `delayMs`. */
export class SystemTimer implements Timer {
  readonly #callback: () => void;
  readonly #keepsProcessAlive: boolean;
  #leftMs: number;
  #handle: NodeJS.Timeout;

  constructor(delayMs: number, callback: () => void, { keepsProcessAlive }: { readonly keepsProcessAlive: boolean }) {
    this.#callback = callback;
    this.#keepsProcessAlive = keepsProcessAlive;
    // A deadline may have passed, and Node.js 22 and later warn about a negative delay.
    this.#leftMs = Math.max(0, delayMs);
    this.#handle = this.#startStage();
  }

  #startStage(): NodeJS.Timeout {
    const stageMs = Math.min(this.#leftMs, maxStageMs);
    this.#leftMs -= stageMs;
    const handle = setTimeout(this.#leftMs > 0 ? () => this.#onStage() : this.#callback, stageMs);
    return this.#keepsProcessAlive ? handle : handle.unref();
  }

  #onStage(): void {
    this.#handle = this.#startStage();
  }

  cancel(): void {
    clearTimeout(this.#handle);
  }
}
