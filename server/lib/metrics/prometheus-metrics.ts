// The Prometheus implementation of the Metrics interface. Metrics use etcd's names where it has an equivalent, so that
// etcd dashboards and alerts work. Every metric must be declared in metric-descriptions.ts.
import { type ELDHistogram, monitorEventLoopDelay } from "node:perf_hooks";
import prometheus from "prom-client";
import type { Counter, Gauge, Histogram, MetricLabels, Metrics } from "../../../lib/metrics.ts";
import { BucketCounts } from "./bucket-counts.ts";
import { type Description, descriptions } from "./metric-descriptions.ts";

/** Each sample wakes an idle process. A stall is measured as up to this much shorter than it was. */
const loopDelayResolutionMs = 50;

/** Default cardinality limit per metric. Further label combinations are aggregated into one series labelled "other". */
const defaultMaxSeries = 1000;

type Series = Counter | Gauge | Histogram;
type AnyMetric = prometheus.Counter | prometheus.Gauge | HistogramMetric;

interface HistogramMetric {
  readonly name: string;
  readonly help: string;
  readonly buckets: readonly number[];
  readonly series: BucketCounts[];
}

export interface PrometheusMetricsOptions {
  readonly hasOwnProcess?: boolean;
  readonly described?: typeof descriptions;
}

export class PrometheusMetrics implements Metrics {
  readonly #registry = new prometheus.Registry();
  readonly #metrics = new Map<string, AnyMetric>();
  readonly #histograms: HistogramMetric[] = [];
  readonly #known = new Map<string, Series>();
  /** Number of series of each metric. */
  readonly #series = new Map<string, number>();
  readonly #described: typeof descriptions;
  readonly #refreshers: (() => void)[] = [];
  /**
   * Pass pending values to prom-client. It hashes a series' labels on every update, which took 5 to 10% of the CPU time of a
   * single put. Counters and gauges are therefore updated once per scrape.
   */
  readonly #flushers: (() => void)[] = [];
  readonly #loopDelay: ELDHistogram | undefined;

  /**
   * @param options.hasOwnProcess Also export process and Node.js metrics. Their collectors cannot be stopped. Default:
   *   true.
   * @param options.described The metrics to declare. Default: those of a member.
   */
  constructor({ hasOwnProcess = true, described = descriptions }: PrometheusMetricsOptions = {}) {
    this.#described = described;
    for (const [name, description] of Object.entries(described)) {
      this.#metrics.set(name, this.#create(name, description));
      // Like a counter or gauge, a histogram without labels is exported before its first use.
      if (description.kind === "histogram" && !description.labels?.length) this.histogram(name);
    }
    if (!hasOwnProcess) return;
    prometheus.collectDefaultMetrics({ register: this.#registry, eventLoopMonitoringPrecision: loopDelayResolutionMs });
    const loopDelay = monitorEventLoopDelay({ resolution: loopDelayResolutionMs });
    loopDelay.enable();
    this.beforeScrape(() => this.#refreshLoopDelay(loopDelay));
    this.#loopDelay = loopDelay;
  }

  #create(name: string, { kind, help, labels = [], buckets = [] }: Description): AnyMetric {
    const base = { name, help, labelNames: [...labels], registers: [this.#registry] };
    if (kind === "counter") return new prometheus.Counter(base);
    if (kind === "gauge") return new prometheus.Gauge(base);
    const histogram = { name, help, buckets, series: [] };
    this.#histograms.push(histogram);
    return histogram;
  }

  counter(name: string, labels?: MetricLabels): Counter {
    return this.#seriesOf(name, labels, (metric: prometheus.Counter, shown) => {
      const child = shown === undefined ? metric : metric.labels(shown);
      // Export 0 from the start, so that `rate()` detects the first increment.
      child.inc(0);
      let pending = 0;
      this.#flushers.push(() => {
        // Reset first, so that a value that prom-client rejects fails only one scrape.
        const amount = pending;
        pending = 0;
        child.inc(amount);
      });
      return { add: (amount: number) => void (pending += amount) };
    });
  }

  gauge(name: string, labels?: MetricLabels): Gauge {
    return this.#seriesOf(name, labels, (metric: prometheus.Gauge, shown) => {
      const child = shown === undefined ? metric : metric.labels(shown);
      let latest: number | undefined;
      this.#flushers.push(() => {
        if (latest !== undefined) child.set(latest);
      });
      return { set: (value: number) => void (latest = value) };
    });
  }

  /** Replaces all series of a gauge whose label values come and go. The caller limits their number. */
  replaceGauges(name: string, series: readonly (readonly [labels: MetricLabels, value: number])[]): void {
    const metric = this.#metrics.get(name) as prometheus.Gauge;
    metric.reset();
    for (const [labels, value] of series) metric.set(labels, value);
  }

  #seriesOf<Metric extends AnyMetric, Created extends Series>(
    name: string,
    labels: MetricLabels | undefined,
    create: (metric: Metric, labels: MetricLabels | undefined) => Created,
  ): Created {
    const id = labels === undefined ? name : `${name} ${JSON.stringify(Object.entries(labels).sort())}`;
    const known = this.#known.get(id) as Created | undefined;
    if (known !== undefined) return known;
    const series = (this.#series.get(name) ?? 0) + 1;
    const maxSeries = this.#described[name]?.maxSeries ?? defaultMaxSeries;
    if (series > maxSeries && labels !== undefined && !isOther(labels)) {
      return this.#seriesOf(name, otherLabels(labels), create);
    }
    this.#series.set(name, series);
    const metric = this.#metrics.get(name);
    if (metric === undefined)
      throw new Error(`unknown metric ${name}; declare it in server/lib/metrics/metric-descriptions.ts`);
    const created = create(metric as Metric, labels);
    this.#known.set(id, created);
    return created;
  }

  histogram(name: string, labels?: MetricLabels): Histogram {
    return this.#seriesOf(name, labels, ({ buckets, series }: HistogramMetric, shown) => {
      const counts = new BucketCounts(buckets, shown);
      series.push(counts);
      return counts;
    });
  }

  /** Registers a callback that runs before each scrape, for gauges that are cheaper to compute than to keep updated. */
  beforeScrape(refresh: () => void): void {
    this.#refreshers.push(refresh);
  }

  #refreshLoopDelay(loopDelay: ELDHistogram): void {
    for (const [quantile, percentile] of [
      ["0.5", 50],
      ["0.99", 99],
      ["1", 100],
    ] as const) {
      const nanoseconds = percentile === 100 ? loopDelay.max : loopDelay.percentile(percentile);
      // The histogram records the time between samples, so subtract the sampling interval to get the delay.
      const delayMs = Math.max(0, nanoseconds / 1e6 - loopDelayResolutionMs);
      this.gauge("quorate_event_loop_delay_seconds", { quantile }).set(delayMs / 1e3);
    }
    loopDelay.reset();
  }

  get contentType(): string {
    return this.#registry.contentType;
  }

  async scrape(): Promise<string> {
    for (const refresh of this.#refreshers) refresh();
    for (const flush of this.#flushers) flush();
    const histograms = this.#histograms.map(({ name, help, series }) => {
      const values = series.flatMap((counts) => counts.samples(name));
      return { name, help, type: "histogram", aggregator: "sum", values };
    });
    // `aggregate` is prom-client's interface for values that were collected elsewhere.
    return prometheus.Registry.merge([this.#registry, prometheus.AggregatorRegistry.aggregate([histograms])]).metrics();
  }

  close(): void {
    this.#loopDelay?.disable();
    this.#registry.clear();
  }
}

const otherLabels = (labels: MetricLabels): MetricLabels =>
  Object.fromEntries(Object.keys(labels).map((label) => [label, "other"]));

const isOther = (labels: MetricLabels): boolean => Object.values(labels).every((value) => value === "other");
