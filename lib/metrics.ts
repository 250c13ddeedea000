// The metrics interface of the lower layers. prometheus-metrics.ts implements it with Prometheus; `noMetrics` is a no-op.

export interface Counter {
  add(amount: number): void;
}

export interface Gauge {
  set(value: number): void;
}

export interface Histogram {
  /** Records a value in the unit that the metric's name specifies, such as seconds for `*_seconds`. */
  observe(value: number): void;
}

export type MetricLabels = { readonly [label: string]: string };

/** Provides metrics by their full Prometheus name. The same name and labels always return the same metric. */
export interface Metrics {
  counter(name: string, labels?: MetricLabels): Counter;
  gauge(name: string, labels?: MetricLabels): Gauge;
  histogram(name: string, labels?: MetricLabels): Histogram;
}

const nothing = { add: () => undefined, set: () => undefined, observe: () => undefined };

export const noMetrics: Metrics = {
  counter: () => nothing,
  gauge: () => nothing,
  histogram: () => nothing,
};

/** The two series of a `*_seconds` histogram with a `success` label. Each is created on first use. */
export class OutcomeDurations {
  readonly #create: (success: string) => Histogram;
  #succeeded: Histogram | undefined;
  #failed: Histogram | undefined;

  constructor(metrics: Metrics, name: string, labels?: MetricLabels) {
    this.#create = (success) => metrics.histogram(name, { ...labels, success });
  }

  observe(isSuccess: boolean, durationMs: number): void {
    const series = isSuccess ? (this.#succeeded ??= this.#create("true")) : (this.#failed ??= this.#create("false"));
    series.observe(durationMs / 1000);
  }
}
