import type { Histogram, MetricLabels } from "../../../lib/metrics.ts";

/**
 * One series of a histogram. A call makes three observations, and prom-client's histogram validates and hashes the labels
 * for each, which would take 7% of the CPU time of a get.
 */
export class BucketCounts implements Histogram {
  readonly #labels: MetricLabels;
  readonly #bounds: Float64Array;
  /** Not cumulative. The last one counts the values above all bounds. */
  readonly #counts: Float64Array;
  #sum = 0;

  /** @param bounds The inclusive upper bounds of the buckets, in ascending order. */
  constructor(bounds: readonly number[], labels: MetricLabels = {}) {
    this.#labels = labels;
    this.#bounds = Float64Array.from(bounds);
    this.#counts = new Float64Array(bounds.length + 1);
  }

  observe(value: number): void {
    const bounds = this.#bounds;
    let bucket = 0;
    while (bucket < bounds.length && value > bounds[bucket]!) bucket++;
    this.#counts[bucket]! += 1;
    this.#sum += value;
  }

  /** Returns the samples of the histogram `name`, in the format of prom-client's `getMetricsAsJSON`. */
  samples(name: string): object[] {
    const labels = this.#labels;
    let count = 0;
    const buckets = [...this.#bounds, "+Inf"].map((le, bucket) => {
      count += this.#counts[bucket]!;
      return { metricName: `${name}_bucket`, labels: { le, ...labels }, value: count };
    });
    return [
      ...buckets,
      { metricName: `${name}_sum`, labels, value: this.#sum },
      { metricName: `${name}_count`, labels, value: count },
    ];
  }
}
