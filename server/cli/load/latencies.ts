// Streaming request statistics in constant memory: throughput, maximum latency and standard deviation.

const errorTextsMax = 20;

export class Latencies {
  /** Duration of the whole run. */
  elapsedMs = 0;
  /** Failure counts by error message. */
  readonly errors = new Map<string, number>();
  #count = 0;
  #meanMs = 0;
  /** Sum of squared deviations from the mean (Welford's algorithm). */
  #squares = 0;
  #slowestMs = 0;

  get count(): number {
    return this.#count;
  }

  get perSecond(): number {
    return this.elapsedMs === 0 ? 0 : (this.#count / this.elapsedMs) * 1000;
  }

  get slowestMs(): number {
    return this.#slowestMs;
  }

  get deviationMs(): number {
    return this.#count === 0 ? 0 : Math.sqrt(this.#squares / this.#count);
  }

  add(latencyMs: number): void {
    this.#count += 1;
    const distance = latencyMs - this.#meanMs;
    this.#meanMs += distance / this.#count;
    this.#squares += distance * (latencyMs - this.#meanMs);
    this.#slowestMs = Math.max(this.#slowestMs, latencyMs);
  }

  fail(error: Error): void {
    const text = this.errors.size < errorTextsMax || this.errors.has(error.message) ? error.message : "others";
    this.errors.set(text, (this.errors.get(text) ?? 0) + 1);
  }
}
