// A log-linear latency histogram like HdrHistogram. With 128 buckets per power of two, percentiles are accurate to
// 1/128. Recording a value does not allocate.

/** Buckets per doubling. Values below twice this are counted exactly. */
const subBuckets = 128;
const subBucketBits = 7;
const valueMax = 0x7fff_ffff;
const bucketCount = (31 - subBucketBits) * subBuckets + subBuckets;

/** The serialized form: alternating bucket index and count, without empty buckets. */
export type HistogramData = readonly number[];

export class Histogram {
  readonly #counts = new Float64Array(bucketCount);
  #count = 0;
  #max = 0;

  /** Records a value in whole microseconds, clamped to about 35 minutes. */
  add(microseconds: number): void {
    const value = microseconds > valueMax ? valueMax : microseconds < 0 ? 0 : microseconds | 0;
    this.#counts[bucketOf(value)]! += 1;
    this.#count += 1;
    if (value > this.#max) this.#max = value;
  }

  get count(): number {
    return this.#count;
  }

  /** The maximum. Accurate to 1/128 after a merge. */
  get max(): number {
    return this.#max;
  }

  /**
   * Returns the upper bound of the bucket that contains the quantile (0 to 1), capped at the maximum. NaN if the
   * histogram is empty.
   */
  quantile(quantile: number): number {
    if (this.#count === 0) return Number.NaN;
    let remaining = Math.max(1, Math.ceil(quantile * this.#count));
    for (let bucket = 0; bucket < bucketCount; bucket++) {
      remaining -= this.#counts[bucket]!;
      if (remaining <= 0) return Math.min(upperEndOf(bucket), this.#max);
    }
    return this.#max;
  }

  toData(): HistogramData {
    const data: number[] = [];
    for (let bucket = 0; bucket < bucketCount; bucket++) {
      const count = this.#counts[bucket]!;
      if (count > 0) data.push(bucket, count);
    }
    return data;
  }

  merge(data: HistogramData): void {
    for (let i = 0; i + 1 < data.length; i += 2) {
      const bucket = data[i]!;
      const count = data[i + 1]!;
      this.#counts[bucket]! += count;
      this.#count += count;
      this.#max = Math.max(this.#max, upperEndOf(bucket));
    }
  }
}

function bucketOf(value: number): number {
  if (value < subBuckets * 2) return value;
  const exponent = 31 - Math.clz32(value) - subBucketBits;
  return exponent * subBuckets + (value >>> exponent);
}

function upperEndOf(bucket: number): number {
  if (bucket < subBuckets * 2) return bucket;
  const exponent = Math.floor(bucket / subBuckets) - 1;
  const lower = (bucket - exponent * subBuckets) * 2 ** exponent;
  return lower + 2 ** exponent - 1;
}
