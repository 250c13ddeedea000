// Flow control for appends: a sliding window limited by message count and by bytes.

/** The unacknowledged appends to one follower, ordered by last index. Callers must check `full` before sending. */
export class Inflights {
  readonly #maxMessages: number;
  readonly #maxBytes: number;
  // Parallel ring buffers that grow on demand, because most followers never need the full window.
  #lastIndexes: number[] = [];
  #sizes: number[] = [];
  #head = 0;
  #count = 0;
  #bytes = 0;

  constructor(maxMessages: number, maxBytes: number) {
    this.#maxMessages = maxMessages;
    this.#maxBytes = maxBytes;
  }

  get count(): number {
    return this.#count;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** Whether the window is full. Only the last message that was added can exceed the byte limit. */
  get full(): boolean {
    return this.#count >= this.#maxMessages || this.#bytes >= this.#maxBytes;
  }

  /** Records an append that ends at `lastIndex`. The window must not be full. */
  add(lastIndex: number, sizeBytes: number): void {
    if (this.#count === this.#lastIndexes.length) this.#grow();
    const at = (this.#head + this.#count) % this.#lastIndexes.length;
    this.#lastIndexes[at] = lastIndex;
    this.#sizes[at] = sizeBytes;
    this.#count++;
    this.#bytes += sizeBytes;
  }

  /** Frees all appends that end at or before `index`. */
  freeTo(index: number): void {
    while (this.#count > 0 && (this.#lastIndexes[this.#head] as number) <= index) {
      this.#bytes -= this.#sizes[this.#head] as number;
      this.#head = (this.#head + 1) % this.#lastIndexes.length;
      this.#count--;
    }
  }

  clear(): void {
    this.#head = 0;
    this.#count = 0;
    this.#bytes = 0;
  }

  #grow(): void {
    const length = this.#lastIndexes.length;
    const ordered = Array.from({ length: this.#count }, (_, i) => (this.#head + i) % length);
    const capacity = Math.max(8, length);
    this.#lastIndexes = [
      ...ordered.map((at) => this.#lastIndexes[at] as number),
      ...new Array<number>(capacity).fill(0),
    ];
    this.#sizes = [...ordered.map((at) => this.#sizes[at] as number), ...new Array<number>(capacity).fill(0)];
    this.#head = 0;
  }
}
