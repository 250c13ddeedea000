// A limit on bytes held, with a larger limit parent it: one budget per connection inside one per server. Taking is all
// or nothing, so a refusal leaves no trace.
import { assert } from "./assert.ts";

export class MemoryBudget {
  readonly #bytesMax: number;
  readonly #parent: MemoryBudget | undefined;
  readonly #guaranteedBytes: number;
  readonly #tracked: (() => number)[] = [];
  #usedBytes = 0;
  #pressureListeners: (() => void)[] = [];

  /**
   * @param guaranteedBytes This much, up to a sixteenth of `parent`, can be taken even while that is full, until it holds
   *   twice its limit. Clients that need little are thus served while others exhaust the budget.
   */
  constructor(bytesMax: number, parent?: MemoryBudget, guaranteedBytes = 0) {
    this.#guaranteedBytes = guaranteedBytes;
    this.#bytesMax = bytesMax;
    this.#parent = parent;
  }

  get usedBytes(): number {
    return this.#usedBytes;
  }

  get bytesMax(): number {
    return this.#bytesMax;
  }

  /** Bytes that fit in this budget and in those parent it. Negative while one is over its limit. */
  get availableBytes(): number {
    let available = this.#bytesMax - this.#usedBytes;
    for (const usedBytes of this.#tracked) available -= usedBytes();
    return this.#parent === undefined ? available : Math.min(available, this.#parent.availableBytes);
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
  get isUnderPressure(): boolean {
    return this.#usedBytes * 2 >= this.#bytesMax;
  }

  /** Calls back once, when it is no longer crowded. */
  onPressureRelieved(callback: () => void): void {
    this.#pressureListeners.push(callback);
  }

  /** Whether `bytes` more fit. */
  tryReserve(bytes: number): boolean {
    if (!this.#isGuaranteed(bytes) && bytes > this.availableBytes) return false;
    this.reserve(bytes);
    return true;
  }

  #isGuaranteed(bytes: number): boolean {
    const parent = this.#parent;
    if (parent === undefined || parent.#usedBytes >= 2 * parent.#bytesMax) return false;
    return this.#usedBytes + bytes <= Math.min(this.#guaranteedBytes, this.#bytesMax, parent.#bytesMax / 16);
  }

  /** Takes even beyond the limit: for a single item that is let through because nothing else waits. */
  reserve(bytes: number): void {
    this.#parent?.reserve(bytes);
    this.#usedBytes += bytes;
  }

  release(bytes: number): void {
    assert(bytes <= this.#usedBytes, "budget: more was given back than had been taken");
    this.#usedBytes -= bytes;
    this.#parent?.release(bytes);
    if (this.#pressureListeners.length === 0 || this.isUnderPressure) return;
    const waiting = this.#pressureListeners;
    this.#pressureListeners = [];
    for (const callback of waiting) callback();
  }
}
