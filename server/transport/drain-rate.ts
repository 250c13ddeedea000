// Detects a client that reads a buffered response too slowly to keep its memory while other clients need it. A stall
// timeout alone is not enough, because a client that reads one byte now and then never stalls.

/** The rate is measured over this many samples. Samples are counted instead of time, in case the server itself stalls. */
const windowSamples = 2;
/** A response is too slow if it needs more than this many further samples. */
const maxRemainingSamples = 10;

export class DrainRate {
  /** The result of the last complete measurement. */
  isTooSlow = false;
  #samples = 0;
  #sentBytes = 0;

  /**
   * Call about once a second.
   * @param sentBytes The total sent so far.
   */
  sample(sentBytes: number, remainingBytes: number): void {
    if (this.#samples++ % windowSamples !== 0) return;
    const rate = (sentBytes - this.#sentBytes) / windowSamples;
    this.isTooSlow = this.#samples > 1 && rate * maxRemainingSamples < remainingBytes;
    this.#sentBytes = sentBytes;
  }
}
