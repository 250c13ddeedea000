// What a member counts, out of its page of metrics. etcd and our own members use the same names.

/** How often something took how long. Counts grow for as long as the member runs. */
export interface Histogram {
  readonly count: number;
  readonly sumSeconds: number;
  /** How many took at most so long, shortest first. What took longer than the last is in `count` alone. */
  readonly buckets: readonly { readonly seconds: number; readonly count: number }[];
}

/** Counters are as the member has them, since its start; `ratesBetween` makes rates of two reports. */
export interface MemberMetrics {
  /** When they were read, in milliseconds on a clock that never jumps; for comparing two of one process. */
  readonly readAtMs: number;
  readonly startedAtMs: number | undefined;
  /** Whether it is a member of ours rather than etcd. */
  readonly isQuorate: boolean;
  /** Product version and commit, such as `0.2.0+1a2b3c4`. `undefined` for etcd. */
  readonly productVersion: string | undefined;
  /** `undefined` for etcd and Quorate 0.1. */
  readonly featureVersions: FeatureVersions | undefined;
  /** gRPC calls that have ended, whatever their outcome. */
  readonly requestsHandled: number | undefined;
  /** Calls with one answer; etcd tells only with `--metrics=extensive`. */
  readonly latency: Histogram | undefined;
  /** Writing the log to the disk: what each write waits for. */
  readonly diskSync: Histogram | undefined;
  /** Whether it says that it knows of no leader. */
  readonly isLeaderless: boolean;
  readonly leaderChanges: number | undefined;
  readonly descriptorsOpen: number | undefined;
  readonly descriptorsMax: number | undefined;
  readonly keys: number | undefined;
  readonly watchers: number | undefined;
  readonly memoryBytes: number | undefined;
  readonly quotaBytes: number | undefined;
  readonly receivedBytes: number | undefined;
  readonly sentBytes: number | undefined;
}

export interface FeatureVersions {
  /** The cluster feature version that the member has applied. */
  readonly current: number;
  /** The highest that its build supports. */
  readonly supported: number;
  /** The highest that it accepts, after `--max-feature-version`. */
  readonly max: number;
}

interface Sample {
  readonly labels: string;
  readonly value: number;
}

type Samples = ReadonlyMap<string, readonly Sample[]>;

/** Reads a page in Prometheus' text format. */
export function readMemberMetrics(page: string, readAtMs: number): MemberMetrics {
  const samples = samplesOf(page);
  const first = (...names: readonly string[]): number | undefined => {
    for (const name of names) {
      const found = samples.get(name);
      if (found !== undefined) return found.reduce((sum, { value }) => sum + value, 0);
    }
    return undefined;
  };
  const startedAtSeconds = first("process_start_time_seconds");
  const isQuorate = [...samples.keys()].some((name) => name.startsWith("quorate_"));
  const [current, supported, max] = ["cluster", "supported", "max"].map((name) =>
    first(`quorate_${name}_feature_version`),
  );
  return {
    readAtMs,
    startedAtMs: startedAtSeconds === undefined ? undefined : startedAtSeconds * 1000,
    isQuorate,
    productVersion: isQuorate ? productVersionOf(samples) : undefined,
    featureVersions:
      current === undefined || supported === undefined || max === undefined ? undefined : { current, supported, max },
    requestsHandled: first("grpc_server_handled_total"),
    latency: histogramOf(samples, "grpc_server_handling_seconds", 'grpc_type="unary"'),
    diskSync: histogramOf(samples, "etcd_disk_wal_fsync_duration_seconds", ""),
    isLeaderless: first("etcd_server_has_leader") === 0,
    leaderChanges: first("etcd_server_leader_changes_seen_total"),
    descriptorsOpen: first("os_fd_used", "process_open_fds"),
    descriptorsMax: first("os_fd_limit", "process_max_fds"),
    keys: first("etcd_debugging_mvcc_keys_total"),
    watchers: first("etcd_debugging_mvcc_watcher_total"),
    memoryBytes: first("process_resident_memory_bytes"),
    quotaBytes: first("etcd_server_quota_backend_bytes"),
    receivedBytes: first("etcd_network_client_grpc_received_bytes_total"),
    sentBytes: first("etcd_network_client_grpc_sent_bytes_total"),
  };
}

function productVersionOf(samples: Samples): string | undefined {
  const labels = samples.get("quorate_build_info")?.[0]?.labels;
  // The metric is newer than 0.1.0. A proxy has neither it nor a member ID.
  if (labels === undefined) return samples.has("etcd_server_id") ? "0.1.0" : undefined;
  const [version, revision] = ["version", "revision"].map((name) => labelOf(labels, name));
  return revision === "unknown" ? version : `${version}+${revision}`;
}

const labelOf = (labels: string, name: string): string | undefined =>
  new RegExp(`(?:^|,)${name}="([^"]+)"`).exec(labels)?.[1];

function samplesOf(page: string): Samples {
  const samples = new Map<string, Sample[]>();
  for (const match of page.matchAll(/^([a-zA-Z_:][\w:]*)(?:\{(.*)\})?[ \t]+(\S+)/gm)) {
    const [, name = "", labels = "", text] = match;
    const value = Number(text);
    if (!Number.isFinite(value)) continue;
    const list = samples.get(name);
    if (list === undefined) samples.set(name, [{ labels, value }]);
    else list.push({ labels, value });
  }
  return samples;
}

/** The series of a histogram whose labels have `label`, added up; `undefined` where there are none. */
function histogramOf(samples: Samples, name: string, label: string): Histogram | undefined {
  const seriesOf = (part: string): readonly Sample[] =>
    (samples.get(`${name}_${part}`) ?? []).filter(({ labels }) => labels.includes(label));
  const sumOf = (series: readonly Sample[]): number => series.reduce((sum, { value }) => sum + value, 0);
  const counts = seriesOf("count");
  if (counts.length === 0) return undefined;
  const buckets = new Map<number, number>();
  for (const { labels, value } of seriesOf("bucket")) {
    const seconds = Number(labelOf(labels, "le"));
    if (Number.isFinite(seconds)) buckets.set(seconds, (buckets.get(seconds) ?? 0) + value);
  }
  return {
    count: sumOf(counts),
    sumSeconds: sumOf(seriesOf("sum")),
    buckets: [...buckets].sort(([a], [b]) => a - b).map(([seconds, count]) => ({ seconds, count })),
  };
}

/**
 * The time that a share of all took at most, in seconds: 0.99 for the slowest in a hundred. As exact as the buckets are
 * narrow. `undefined` where nothing was counted; the longest bucket's time where it lies beyond.
 */
export function quantile({ count, buckets }: Histogram, share: number): number | undefined {
  const rank = count * share;
  const longest = buckets.at(-1);
  if (count === 0 || longest === undefined) return undefined;
  let below = { seconds: 0, count: 0 };
  for (const bucket of buckets) {
    if (bucket.count >= rank) {
      const part = (rank - below.count) / Math.max(bucket.count - below.count, Number.MIN_VALUE);
      return below.seconds + (bucket.seconds - below.seconds) * part;
    }
    below = bucket;
  }
  return longest.seconds;
}
