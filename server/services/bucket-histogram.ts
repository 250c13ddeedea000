// A low-overhead histogram for the per-call hot path. prom-client's takes about a microsecond per observation, mostly
// to look up the series by its labels.
import type { Histogram, MetricLabels } from "../lib/metrics.ts";

interface Value {
  readonly metricName: string;
  readonly labels: { readonly [label: string]: string };
  readonly value: number;
}

class Series implements Histogram {
  readonly labels: MetricLabels;
  /** Non-cumulative count of each bucket. The last element counts values above the highest bound. */
  readonly counts: Float64Array;
  sum = 0;
  readonly #bounds: readonly number[];

  constructor(labels: MetricLabels, bounds: readonly number[]) {
    this.labels = labels;
    this.#bounds = bounds;
    this.counts = new Float64Array(bounds.length + 1);
  }

  observe(value: number): void {
    const bounds = this.#bounds;
    let bucket = 0;
    while (bucket < bounds.length && value > (bounds[bucket] as number)) bucket++;
    this.counts[bucket] = (this.counts[bucket] as number) + 1;
    this.sum += value;
  }
}

/** A histogram metric with all its series. Implements the interface that prom-client's registry collects. */
export class BucketHistogram {
  readonly name: string;
  readonly #help: string;
  readonly #bounds: readonly number[];
  readonly #series = new Map<string, Series>();

  /** @param bounds Inclusive upper bounds of the buckets, in ascending order. */
  constructor(name: string, help: string, bounds: readonly number[]) {
    this.name = name;
    this.#help = help;
    this.#bounds = bounds;
  }

  /** Returns the series with these labels, creating it on first use. */
  series(labels: MetricLabels = {}): Histogram {
    const id = JSON.stringify(Object.entries(labels).sort());
    let series = this.#series.get(id);
    if (series === undefined) {
      series = new Series(labels, this.#bounds);
      this.#series.set(id, series);
    }
    return series;
  }

  async get(): Promise<object> {
    return { name: this.name, help: this.#help, type: "histogram", values: this.#values(), aggregator: "sum" };
  }

  #values(): readonly Value[] {
    return [...this.#series.values()].flatMap(({ labels, counts, sum }) => {
      let count = 0;
      const buckets = [...this.#bounds, "+Inf"].map((bound, index) => {
        count += counts[index] as number;
        return { metricName: `${this.name}_bucket`, labels: { le: String(bound), ...labels }, value: count };
      });
      return [
        ...buckets,
        { metricName: `${this.name}_sum`, labels, value: sum },
        { metricName: `${this.name}_count`, labels, value: count },
      ];
    });
  }

  reset(): void {
    this.#series.clear();
  }
}
