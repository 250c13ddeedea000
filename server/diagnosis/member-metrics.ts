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
  return {
    readAtMs,
    startedAtMs: startedAtSeconds === undefined ? undefined : startedAtSeconds * 1000,
    isQuorate: [...samples.keys()].some((name) => name.startsWith("quorate_")),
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
    const seconds = Number(/(?:^|,)le="([^"]+)"/.exec(labels)?.[1]);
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
