// Parses a member's `/metrics` response. Quorate and etcd use the same metric names.

/** A Prometheus histogram of durations, cumulative since the member started. */
export interface Histogram {
  readonly count: number;
  /** Cumulative buckets in ascending order, without the `+Inf` bucket. */
  readonly buckets: readonly { readonly seconds: number; readonly count: number }[];
}

/** Counters are cumulative since the member started. `ratesBetween` computes rates from two reports. */
export interface MemberMetrics {
  /** Sample time in milliseconds on a monotonic clock. Comparable only within one process. */
  readonly readAtMs: number;
  readonly startedAtMs: number | undefined;
  /** Whether the member runs Quorate rather than etcd. */
  readonly isQuorate: boolean;
  /** Product version and commit, such as `1.0.0+1a2b3c4`. `undefined` for etcd. */
  readonly productVersion: string | undefined;
  /** `undefined` for etcd. */
  readonly featureVersions: FeatureVersions | undefined;
  /** Completed gRPC calls with any status. */
  readonly requestsHandled: number | undefined;
  /** Latency of unary calls. etcd reports it only with `--metrics=extensive`. */
  readonly latency: Histogram | undefined;
  /** WAL fsync latency. */
  readonly diskSync: Histogram | undefined;
  /** Whether the member reports that it has no leader. */
  readonly isLeaderless: boolean;
  readonly leaderChanges: number | undefined;
  readonly descriptorsOpen: number | undefined;
  readonly maxDescriptors: number | undefined;
  readonly keys: number | undefined;
  readonly quotaBytes: number | undefined;
  readonly memberId: string | undefined;
  readonly isLearner: boolean;
  readonly committedIndex: number | undefined;
  readonly appliedIndex: number | undefined;
  readonly compactRevision: number | undefined;
  /** Superseded versions and tombstones. `undefined` for etcd. */
  readonly historyEvents: number | undefined;
  /** Automatic compactions that quota pressure has caused. */
  readonly earlyCompactions: number | undefined;
  /** IDs of the other members, and of those to which this member is connected. `undefined` for etcd. */
  readonly peers: { readonly known: readonly string[]; readonly active: readonly string[] } | undefined;
  /** Members that seem to run at other peer URLs than the registered ones. The URLs are comma-separated. */
  readonly moves: readonly { readonly id: string; readonly peerUrls: string }[];
  /** The latest automatic repair of each member, by its name. */
  readonly repairs?: readonly { readonly name: string; readonly atMs: number }[];
  /** The data volume and the WAL volume. Empty for etcd. */
  readonly volumes: readonly { readonly freeBytes: number; readonly totalBytes: number }[];
  readonly isDiskFull: boolean;
  /** The earliest expiry in each TLS file. `use` is `client`, `peer`, `peer-client`, `client-ca` or `peer-ca`. */
  readonly certificates: readonly { readonly use: string; readonly endsAtMs: number }[];
  /** The certificates that clients need and that expire soon. `address` is empty if no client is known. */
  readonly clientCertificates: readonly {
    readonly user: string;
    readonly address: string;
    readonly endsAtMs: number;
  }[];
  /** The certificates that expire soon, but whose clients have stored renewals. */
  readonly originalCertificates: readonly { readonly user: string; readonly endsAtMs: number }[];
  /** The member's last step of a CA rotation, or `none`, and its newest CA. `undefined` without managed certificates. */
  readonly caRotation: { readonly step: string; readonly ca: string } | undefined;
  /** `missing` is `trust` or `certificate`. */
  readonly clientsOnOldCa: readonly { readonly user: string; readonly address: string; readonly missing: string }[];
  /** The clients whose context file names no working endpoint. */
  readonly outdatedContexts: readonly { readonly user: string; readonly address: string; readonly path: string }[];
  /** Whether the member manages its certificates, but snapshots do not contain the CAs. */
  readonly lacksRecoveryKey: boolean;
  /** `undefined` if the member has no backup location. */
  readonly backups: BackupMetrics | undefined;
  readonly prefixQuotas: readonly PrefixQuotaMetrics[];
  /** The prefixes whose quota has made this member reject a write. */
  readonly rejectedPrefixes: readonly string[];
  readonly userShares: readonly UserShareMetrics[];
}

export interface UserShareMetrics {
  /** Empty for unauthenticated connections. */
  readonly user: string;
  readonly resource: string;
  /** The part of the share that is in use. 1 if it has recently caused a rejection. */
  readonly saturation: number;
}

/** A limit of 0 means none. */
export interface PrefixQuotaMetrics {
  readonly prefix: string;
  readonly keys: number;
  readonly maxKeys: number;
  readonly bytes: number;
  readonly maxBytes: number;
}

export interface BackupMetrics {
  /** Time since the cluster's last backup, or since the member's start if there is none. */
  readonly ageSeconds: number;
  readonly intervalSeconds: number;
  /** Backups of other clusters in the location. Only the leader reports them. */
  readonly foreignFiles: number;
  /** Failed attempts since this member's last success. */
  readonly failures: number;
  /** Whether the backups are in the member's data directory. */
  readonly isLocal: boolean;
}

export interface FeatureVersions {
  /** The cluster feature version that the member has applied. */
  readonly current: number;
  /** The highest feature version that the member's build supports. */
  readonly supported: number;
  /** The highest feature version that the member accepts, after `--max-feature-version`. */
  readonly max: number;
}

interface Sample {
  readonly labels: string;
  readonly value: number;
}

type Samples = ReadonlyMap<string, readonly Sample[]>;

const sumOf = (series: readonly Sample[]): number => series.reduce((sum, { value }) => sum + value, 0);

/** Parses the Prometheus text exposition format. */
export function readMemberMetrics(page: string, readAtMs: number): MemberMetrics {
  const samples = samplesOf(page);
  const total = (...names: readonly string[]): number | undefined => {
    const series = names.map((name) => samples.get(name)).find((found) => found !== undefined);
    return series && sumOf(series);
  };
  const startedAtSeconds = total("process_start_time_seconds");
  const isQuorate = samples.keys().some((name) => name.startsWith("quorate_"));
  const [current, supported, max] = ["cluster", "supported", "max"].map((name) =>
    total(`quorate_${name}_feature_version`),
  );
  const memberId = labelOf(samples.get("etcd_server_id")?.[0]?.labels ?? "", "server_id");
  const remotesOf = (name: string): readonly string[] =>
    (samples.get(name) ?? [])
      .flatMap(({ labels, value }) => (value > 0 ? (labelOf(labels, "Remote") ?? []) : []))
      .filter((id) => id !== memberId);
  const known = remotesOf("etcd_network_known_peers");
  const active = remotesOf("etcd_network_active_peers").filter((id) => known.includes(id));
  const [ageSeconds = 0, intervalSeconds = 0, failures = 0, foreignFiles = 0, local = 0] = [
    "age_seconds",
    "interval_seconds",
    "consecutive_failures",
    "foreign_files",
    "local",
  ].map((name) => total(`quorate_backup_${name}`));
  return {
    readAtMs,
    startedAtMs: startedAtSeconds === undefined ? undefined : startedAtSeconds * 1000,
    isQuorate,
    productVersion: isQuorate ? productVersionOf(samples) : undefined,
    featureVersions:
      current === undefined || supported === undefined || max === undefined ? undefined : { current, supported, max },
    requestsHandled: total("grpc_server_handled_total"),
    latency: histogramOf(samples, "grpc_server_handling_seconds", isPromptCall),
    diskSync: histogramOf(samples, "etcd_disk_wal_fsync_duration_seconds", () => true),
    isLeaderless: total("etcd_server_has_leader") === 0,
    leaderChanges: total("etcd_server_leader_changes_seen_total"),
    descriptorsOpen: total("os_fd_used", "process_open_fds"),
    maxDescriptors: total("os_fd_limit", "process_max_fds"),
    keys: total("etcd_debugging_mvcc_keys_total"),
    quotaBytes: total("etcd_server_quota_backend_bytes"),
    memberId,
    isLearner: total("etcd_server_is_learner") === 1,
    committedIndex: total("etcd_server_proposals_committed_total"),
    appliedIndex: total("etcd_server_proposals_applied_total"),
    compactRevision: total("etcd_debugging_mvcc_compact_revision"),
    historyEvents: total("quorate_mvcc_history_events"),
    earlyCompactions: total("quorate_early_compactions_total"),
    peers: samples.has("etcd_network_known_peers") ? { known, active } : undefined,
    moves: (samples.get("quorate_member_moved") ?? [])
      .filter(({ value }) => value > 0)
      .map(({ labels }) => ({ id: labelOf(labels, "server_id") ?? "", peerUrls: labelOf(labels, "peer_urls") ?? "" })),
    repairs: (samples.get("quorate_member_repair_timestamp_seconds") ?? []).map(({ labels, value }) => ({
      name: labelOf(labels, "member") ?? "",
      atMs: value * 1000,
    })),
    volumes: ["quorate_disk", "quorate_wal_disk"].flatMap((volume) => {
      const [freeBytes, totalBytes] = [total(`${volume}_free_bytes`), total(`${volume}_total_bytes`)];
      return freeBytes === undefined || !totalBytes ? [] : [{ freeBytes, totalBytes }];
    }),
    isDiskFull: total("quorate_disk_full") === 1,
    ...certificatesOf(samples),
    lacksRecoveryKey: total("quorate_snapshot_has_cas") === 0,
    backups:
      intervalSeconds > 0 ? { ageSeconds, intervalSeconds, failures, foreignFiles, isLocal: local > 0 } : undefined,
    prefixQuotas: prefixQuotasOf(samples),
    rejectedPrefixes: [...byPrefix(samples, "rejections_total").keys()],
    userShares: (samples.get("quorate_user_share_saturation") ?? []).map(({ labels, value }) => ({
      user: labelOf(labels, "user") ?? "",
      resource: labelOf(labels, "resource") ?? "",
      saturation: value,
    })),
  };
}

function certificatesOf(samples: Samples) {
  const seriesOf = (name: string) =>
    (samples.get(name) ?? []).map(({ labels, value }) => ({
      label: (label: string): string => labelOf(labels, label) ?? "",
      value,
    }));
  const [rotation] = seriesOf("quorate_ca_rotation_step");
  return {
    certificates: seriesOf("quorate_certificate_expiry_timestamp_seconds")
      .filter(({ value }) => value > 0)
      .map(({ label, value }) => ({ use: label("use"), endsAtMs: value * 1000 })),
    clientCertificates: seriesOf("quorate_client_certificate_expiry_timestamp_seconds").map(({ label, value }) => ({
      user: label("user"),
      address: label("address"),
      endsAtMs: value * 1000,
    })),
    originalCertificates: seriesOf("quorate_client_original_certificate_expiry_timestamp_seconds").map(
      ({ label, value }) => ({ user: label("user"), endsAtMs: value * 1000 }),
    ),
    outdatedContexts: seriesOf("quorate_client_context_outdated").map(({ label }) => ({
      user: label("user"),
      address: label("address"),
      path: label("path"),
    })),
    caRotation: rotation && { step: rotation.label("step"), ca: rotation.label("ca") },
    clientsOnOldCa: seriesOf("quorate_client_on_old_ca").map(({ label }) => ({
      user: label("user"),
      address: label("address"),
      missing: label("missing"),
    })),
  };
}

const byPrefix = (samples: Samples, name: string): ReadonlyMap<string, number> =>
  new Map(
    samples.get(`quorate_prefix_quota_${name}`)?.map(({ labels, value }) => [labelOf(labels, "prefix") ?? "", value]),
  );

function prefixQuotasOf(samples: Samples): readonly PrefixQuotaMetrics[] {
  const [maxKeys, bytes, maxBytes] = ["max_keys", "used_bytes", "max_bytes"].map((name) => byPrefix(samples, name));
  return [...byPrefix(samples, "used_keys")].map(([prefix, keys]) => ({
    prefix,
    keys,
    maxKeys: maxKeys?.get(prefix) ?? 0,
    bytes: bytes?.get(prefix) ?? 0,
    maxBytes: maxBytes?.get(prefix) ?? 0,
  }));
}

function productVersionOf(samples: Samples): string | undefined {
  const labels = samples.get("quorate_build_info")?.[0]?.labels;
  if (labels === undefined) return undefined;
  const [version, revision] = ["version", "revision"].map((name) => labelOf(labels, name));
  return revision === "unknown" ? version : `${version}+${revision}`;
}

const labelOf = (labels: string, name: string): string | undefined =>
  new RegExp(`(?:^|,)${name}="((?:[^"\\\\]|\\\\.)*)"`)
    .exec(labels)?.[1]
    ?.replace(/\\(.)/g, (_, escaped) => (escaped === "n" ? "\n" : escaped));

function samplesOf(page: string): Samples {
  const samples = new Map<string, Sample[]>();
  for (const match of page.matchAll(/^([a-zA-Z_:][\w:]*)(?:\{(.*)\})?[ \t]+(\S+)/gm)) {
    const [, name = "", labels = "", text] = match;
    const value = Number(text);
    if (!Number.isFinite(value)) continue;
    samples.getOrInsert(name, []).push({ labels, value });
  }
  return samples;
}

/** Whether a series is that of a unary call that does not wait for a lock's holder. */
const isPromptCall = (labels: string): boolean =>
  labelOf(labels, "grpc_type") === "unary" &&
  labelOf(labels, "grpc_service") !== "quoratepb.Wait" &&
  !["Lock", "Campaign"].includes(labelOf(labels, "grpc_method") ?? "");

/** Sums the series of a histogram that `includes` selects. Returns `undefined` if there are none. */
function histogramOf(samples: Samples, name: string, includes: (labels: string) => boolean): Histogram | undefined {
  const seriesOf = (part: string): readonly Sample[] =>
    (samples.get(`${name}_${part}`) ?? []).filter(({ labels }) => includes(labels));
  const counts = seriesOf("count");
  if (counts.length === 0) return undefined;
  const buckets = new Map<number, number>();
  for (const { labels, value } of seriesOf("bucket")) {
    const seconds = Number(labelOf(labels, "le"));
    if (Number.isFinite(seconds)) buckets.set(seconds, (buckets.get(seconds) ?? 0) + value);
  }
  return {
    count: sumOf(counts),
    buckets: [...buckets].sort(([a], [b]) => a - b).map(([seconds, count]) => ({ seconds, count })),
  };
}

/**
 * Estimates a quantile, such as 0.99, in seconds, by linear interpolation within a bucket. Returns `undefined` for an
 * empty histogram, and the highest bucket bound if the quantile exceeds it.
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
