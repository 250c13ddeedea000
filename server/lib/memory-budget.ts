// A limit on bytes held, with a larger limit around it: one budget per connection inside one per server. Taking is all
// or nothing, so a refusal leaves no trace.
import { assert } from "./assert.ts";

export class MemoryBudget {
  readonly #bytesMax: number;
  readonly #around: MemoryBudget | undefined;
  readonly #guaranteedBytes: number;
  readonly #tracked: (() => number)[] = [];
  #usedBytes = 0;
  #whenCalm: (() => void)[] = [];

  /**
   * @param guaranteedBytes This much, up to a sixteenth of `around`, can be taken even while that is full, until it holds
   *   twice its limit. Clients that need little are thus served while others exhaust the budget.
   */
  constructor(bytesMax: number, around?: MemoryBudget, guaranteedBytes = 0) {
    this.#guaranteedBytes = guaranteedBytes;
    this.#bytesMax = bytesMax;
    this.#around = around;
  }

  get usedBytes(): number {
    return this.#usedBytes;
  }

  get bytesMax(): number {
    return this.#bytesMax;
  }

  /** Bytes that fit in this budget and in those around it. Negative while one is over its limit. */
  get availableBytes(): number {
    let available = this.#bytesMax - this.#usedBytes;
    for (const usedBytes of this.#tracked) available -= usedBytes();
    return this.#around === undefined ? available : Math.min(available, this.#around.availableBytes);
  }

  /** Available bytes less a margin of a sixteenth, which consumers that grow in steps leave to others. */
  get spareBytes(): number {
    return this.availableBytes - this.#bytesMax / 16;
  }

  /** Reduces {@link availableBytes} by memory that its owner counts and limits itself. */
  track(usedBytes: () => number): void {
    this.#tracked.push(usedBytes);
  }

  get isFull(): boolean {
    return this.#usedBytes >= this.#bytesMax;
  }

  /** Half of it or more is taken: not the time to begin what may become large. */
  get isCrowded(): boolean {
    return this.#usedBytes * 2 >= this.#bytesMax;
  }

  /** Calls back once, when it is no longer crowded. */
  whenCalm(callback: () => void): void {
    this.#whenCalm.push(callback);
  }

  /** Whether `bytes` more fit. */
  take(bytes: number): boolean {
    if (!this.#isGuaranteed(bytes) && bytes > this.availableBytes) return false;
    this.force(bytes);
    return true;
  }

  #isGuaranteed(bytes: number): boolean {
    const around = this.#around;
    if (around === undefined || around.#usedBytes >= 2 * around.#bytesMax) return false;
    return this.#usedBytes + bytes <= Math.min(this.#guaranteedBytes, this.#bytesMax, around.#bytesMax / 16);
  }

  /** Takes even beyond the limit: for a single item that is let through because nothing else waits. */
  force(bytes: number): void {
    this.#around?.force(bytes);
    this.#usedBytes += bytes;
  }

  giveBack(bytes: number): void {
    assert(bytes <= this.#usedBytes, "budget: more was given back than had been taken");
    this.#usedBytes -= bytes;
    this.#around?.giveBack(bytes);
    if (this.#whenCalm.length === 0 || this.isCrowded) return;
    const waiting = this.#whenCalm;
    this.#whenCalm = [];
    for (const callback of waiting) callback();
  }
}
