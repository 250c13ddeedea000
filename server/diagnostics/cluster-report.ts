// Collects the status of every member concurrently. An unreachable member is reported with the cause. The report is
// JSON-serializable, and IDs are hexadecimal, as in etcdctl.

import {
  type CallOptions,
  type Client,
  ClientError,
  type Member,
  type MemberStatus,
  readTls,
  type TlsOptions,
  type TlsSource,
} from "../../sdk/index.ts";
import { httpGet } from "../lib/system-http-get.ts";
import { type MemberMetrics, readMemberMetrics } from "./member-metrics.ts";
import type { Failure } from "./port.ts";
import { connectFailureOf } from "./port.ts";

export interface ReportOptions {
  readonly signal?: AbortSignal | undefined;
  /** The client's TLS options, used for the members' HTTP endpoints. */
  readonly tls?: TlsSource | undefined;
  /**
   * Returns a client for an address. The caller owns it, so a poller can reuse connections. Default: a new client per
   * report.
   */
  readonly clientOf?: ((url: string) => Promise<Client>) | undefined;
  /** Members from an earlier report, which are contacted if the member list is unavailable. */
  readonly knownMembers?: readonly MemberReport[] | undefined;
  /** Timeout of each request to a member. Default: 3 s. */
  readonly timeoutMs?: number;
}

export interface ClusterReport {
  /** Creation time of the report, by the local wall clock. */
  readonly atMs: number;
  /** `undefined` if no member responded. */
  readonly clusterId: string | undefined;
  /** The leader reported by most of the members that responded. */
  readonly leaderId: string | undefined;
  /** Sorted by name. If the member list is unavailable, these are the members found at the client's endpoints. */
  readonly members: readonly MemberReport[];
  readonly alarms: readonly AlarmReport[];
  /** Client endpoints that do not belong to any identified member. */
  readonly deadEndpoints: readonly AddressReport[];
  /** The error of the member list request, if it failed. */
  readonly failure: Failure | undefined;
}

export interface AlarmReport {
  readonly memberId: string;
  readonly alarm: "NOSPACE" | "CORRUPT";
}

export interface AddressReport {
  readonly url: string;
  /** `undefined` if the member responds at this URL. */
  readonly failure: Failure | undefined;
  /** Whether the endpoint's metrics report no leader. Login is impossible in that state. */
  readonly isLeaderless?: boolean;
}

export interface MemberReport {
  readonly id: string;
  /** Empty until the member has started for the first time. */
  readonly name: string;
  readonly clientUrls: readonly string[];
  readonly peerUrls: readonly string[];
  readonly isLearner: boolean;
  readonly isLeader: boolean;
  /** The URL at which the member responded. If `undefined`, `failure` gives the cause. */
  readonly endpoint: string | undefined;
  /** Why the member is unreachable or rejected the status request. */
  readonly failure: Failure | undefined;
  /** Every URL that was tried: the advertised ones, and client endpoints that reach this member. */
  readonly addresses: readonly AddressReport[];
  /** The product version. For a Quorate member whose metrics cannot be read, the etcd API version instead. */
  readonly version: string | undefined;
  readonly status: StatusReport | undefined;
  /** `undefined` if `/metrics` could not be read. */
  readonly metrics: MemberMetrics | undefined;
  readonly clock: ClockReport | undefined;
}

export interface StatusReport {
  /** Round-trip time of the status request on an established connection. */
  readonly tookMs: number;
  /** Current revision of the member's store. */
  readonly revision: number;
  /** The leader according to this member. `undefined` during a partition or an election. */
  readonly leaderId: string | undefined;
  readonly raftTerm: number;
  readonly raftIndex: number;
  readonly appliedIndex: number;
  /**
   * Entries that the leader has committed and this member has not applied. Approximate, because members are sampled at
   * slightly different times.
   */
  readonly lag: number;
  readonly dbSizeBytes: number;
  readonly dbSizeInUseBytes: number;
  /** Bytes that count against the quota: the used pages on Quorate, the whole file on etcd. */
  readonly usedBytes: number;
  /** `undefined` if neither the status nor the metrics report it. */
  readonly quotaBytes: number | undefined;
  /** Alarms and other errors from the member's status response. */
  readonly errors: readonly string[];
}

/**
 * Bounds of the member's clock offset from the local clock, in milliseconds. The source is the HTTP `Date` header, so
 * the resolution is one second.
 */
export interface ClockReport {
  readonly aheadMinMs: number;
  readonly aheadMaxMs: number;
}

/** The result of probing one URL. */
interface Probe {
  readonly url: string;
  readonly memberId: bigint | undefined;
  readonly failure: Failure | undefined;
  readonly status: (MemberStatus & { readonly tookMs: number }) | undefined;
  readonly version: string | undefined;
  readonly metrics: MemberMetrics | undefined;
  readonly clock: ClockReport | undefined;
}

interface Prober {
  readonly signal: AbortSignal | undefined;
  readonly tls: TlsOptions | undefined;
  readonly timeoutMs: number;
  readonly clientOf: (url: string) => Promise<Client>;
  /** Whether the prober created the clients and must close them. */
  readonly isOwner: boolean;
}

const maxListTimeoutMs = 1000;

/**
 * Collects the status of every member. Unreachable members are part of the report, and can delay it by a few seconds.
 *
 * @param client A client for the cluster. It need not be connected (`lazy`).
 * @throws The reason of `signal` if it aborts, or an error if the TLS files cannot be read. An unhealthy cluster is not
 *   an error.
 */
export async function reportCluster(client: Client, options: ReportOptions = {}): Promise<ClusterReport> {
  const { signal, timeoutMs = 3000 } = options;
  signal?.throwIfAborted();
  const own = async (url: string): Promise<Client> =>
    client.clone({ endpoints: url, connectTimeout: timeoutMs, requestTimeout: timeoutMs });
  const { clientOf = own } = options;
  const prober = { signal, timeoutMs, tls: await readTls(options.tls), clientOf, isOwner: clientOf === own };
  const known = (options.knownMembers ?? []).map(({ id, name, clientUrls, peerUrls, isLearner }) => ({
    id: BigInt(`0x${id}`),
    name,
    clientUrls,
    peerUrls,
    isLearner,
  }));
  const { listed, probes } = await probeAll(client, prober, known);
  const members = listed.members.length > 0 ? listed.members : withKnownMembers(membersFromProbes(probes), known);
  // Listing alarms requires a leader; without one the request would only time out.
  const isAlarmed = probes.some(
    ({ status }) => status !== undefined && status.leaderId !== 0n && status.errors.length > 0,
  );
  const alarms = isAlarmed ? await readAlarms(client, prober) : [];
  signal?.throwIfAborted();
  const statuses = probes.flatMap(({ status }) => (status === undefined ? [] : [status]));
  const leaderId = mostKnownLeader(statuses);
  const committed = Math.max(
    0,
    ...statuses
      .filter(({ header }) => leaderId === undefined || header.memberId === leaderId)
      .map((status) => Number(status.raftIndex)),
  );
  const reports = members.map((member) => reportMember(member, probes, leaderId, committed));
  const clusterId = listed.clusterId ?? statuses[0]?.header.clusterId;
  const led = new Set(reports.flatMap(({ addresses }) => addresses.map(({ url }) => url)));
  return {
    atMs: Date.now(),
    clusterId: clusterId?.toString(16),
    leaderId: leaderId?.toString(16),
    members: reports.sort((a, b) => (a.name < b.name ? -1 : a.name > b.name ? 1 : 0)),
    alarms,
    deadEndpoints: probes
      .filter(({ url }) => !led.has(url))
      .map(({ url, failure, metrics }) => ({ url, failure, isLeaderless: metrics?.isLeaderless === true })),
    failure: listed.failure,
  };
}

interface Listed {
  readonly clusterId?: bigint;
  readonly members: readonly Member[];
  readonly failure: Failure | undefined;
}

/** Lists the members, and probes their advertised URLs and the client's endpoints. */
async function probeAll(
  client: Client,
  prober: Prober,
  known: readonly Member[],
): Promise<{ listed: Listed; probes: readonly Probe[] }> {
  const context = async (listed: Listed, earlier: readonly Probe[]) => {
    const advertised = (listed.members.length > 0 ? listed.members : known).flatMap(({ clientUrls }) => clientUrls);
    const given = client.inspect().endpoints.map(({ url }) => url);
    const urls = [...new Set([...advertised, ...given].map((url) => url.replace(/\/$/, "")))];
    const probes = urls.map((url) => earlier.find((one) => one.url === url) ?? probe(url, prober));
    return { listed, probes: await Promise.all(probes) };
  };
  const first = await context(await listMembers(client, prober, maxListTimeoutMs), []);
  // The first attempt has a short timeout, so that an outage is reported quickly. If the cluster is only slow, retry
  // with the full timeout.
  const isSlow = first.listed.failure !== undefined && first.probes.some(({ status }) => status?.isLearner === false);
  return isSlow ? context(await listMembers(client, prober, prober.timeoutMs), first.probes) : first;
}

/** Tries a linearizable member list first, then a serializable one, which needs no quorum. */
async function listMembers(client: Client, { signal, timeoutMs }: Prober, maxRememberedMs: number): Promise<Listed> {
  let failure: Failure | undefined;
  for (const serializable of [false, true]) {
    const timeout = Math.min(timeoutMs, serializable ? maxRememberedMs : maxListTimeoutMs);
    try {
      const { header, members } = await client.cluster.list({ serializable, signal, timeout });
      return { clusterId: header.clusterId, members, failure: undefined };
    } catch (error) {
      signal?.throwIfAborted();
      failure = failureOf(error);
    }
  }
  return { members: [], failure };
}

async function readAlarms(client: Client, { signal, timeoutMs }: Prober): Promise<readonly AlarmReport[]> {
  try {
    const { alarms } = await client.maintenance.alarms({ signal, timeout: timeoutMs });
    return alarms.map(({ memberId, alarm }) => ({ memberId: memberId.toString(16), alarm }));
  } catch {
    // Without a quorum or permission, the alarms still appear in each member's `status.errors`.
    return [];
  }
}

/** Probes one URL for reachability, identity, status and metrics. */
async function probe(url: string, prober: Prober): Promise<Probe> {
  const { signal, timeoutMs, tls } = prober;
  const nothing = { memberId: undefined, status: undefined, version: undefined, metrics: undefined, clock: undefined };
  // An HTTP request fails immediately, whereas the client would retry. A bare TCP probe would make a TLS member log a
  // handshake error.
  const page = await readVersion(url, prober);
  if ("failure" in page) return { url, ...nothing, failure: page.failure };
  const [answer, metrics] = await Promise.all([
    readStatus(url, prober),
    httpGet(url, "/metrics", { tls, signal, timeoutMs }).then(
      ({ text }) => readMemberMetrics(text, performance.timeOrigin + performance.now()),
      () => undefined,
    ),
  ]);
  const { status, failure } = answer;
  return {
    url,
    memberId: status?.header.memberId,
    status,
    failure,
    version: metrics?.productVersion ?? status?.version ?? page.version,
    metrics,
    clock: page.clock,
  };
}

async function readStatus(url: string, prober: Prober): Promise<Pick<Probe, "status" | "failure">> {
  const { signal, timeoutMs, clientOf, isOwner } = prober;
  const call: CallOptions = { signal, timeout: timeoutMs };
  let client: Client | undefined;
  try {
    client = await clientOf(url);
    // The first call may include a login, so only the second one is timed.
    await client.maintenance.status(call);
    const startMs = performance.now();
    const status = await client.maintenance.status(call);
    return { status: { ...status, tookMs: performance.now() - startMs }, failure: undefined };
  } catch (error) {
    return { status: undefined, failure: failureOf(error) };
  } finally {
    if (isOwner) await client?.close();
  }
}

/**
 * Reads `/version`, the cheapest endpoint and therefore the best clock sample. Returns a failure only for connection
 * errors.
 */
async function readVersion(
  url: string,
  { tls, signal, timeoutMs }: Prober,
): Promise<Pick<Probe, "version" | "clock"> | { readonly failure: Failure }> {
  try {
    const askedMs = Date.now();
    const { text, headers } = await httpGet(url, "/version", { tls, signal, timeoutMs });
    const answeredMs = Date.now();
    const saidMs = Date.parse(headers.date ?? "");
    // The `Date` header is truncated to seconds, and was generated between the request and the response.
    const clock = { aheadMinMs: saidMs - answeredMs, aheadMaxMs: saidMs + 1000 - askedMs };
    const { etcdserver: version } = JSON.parse(text) as { readonly etcdserver?: string };
    return { version, clock: Number.isNaN(saidMs) ? undefined : clock };
  } catch (error) {
    const failure = connectFailureOf(error);
    // The port is open, but the endpoint is missing or the certificate is untrusted. The status request will report the
    // cause.
    return failure === undefined ? { version: undefined, clock: undefined } : { failure };
  }
}

export function failureOf(error: unknown): Failure {
  const { code = "UNKNOWN", message } = error as Error & { readonly code?: string };
  return { code: error instanceof ClientError ? error.code : code, reason: message };
}

/** Builds a member list from the status responses, for use when the real list is unavailable. */
function membersFromProbes(probes: readonly Probe[]): readonly Member[] {
  const ids = new Set(probes.flatMap(({ memberId }) => (memberId === undefined ? [] : [memberId])));
  return [...ids].map((id) => {
    const isLearner = probes.some(({ memberId, status }) => memberId === id && status?.isLearner);
    return { id, name: "", clientUrls: [], peerUrls: [], isLearner };
  });
}

/** Reuses the earlier list, which has names and unreachable members, if it contains every member that responded. */
function withKnownMembers(answering: readonly Member[], known: readonly Member[]): readonly Member[] {
  const ids = new Set(known.map(({ id }) => id));
  return answering.length > 0 && answering.every(({ id }) => ids.has(id)) ? known : answering;
}

function mostKnownLeader(statuses: readonly MemberStatus[]): bigint | undefined {
  const votes = new Map<bigint, number>();
  for (const { leaderId } of statuses) if (leaderId !== 0n) votes.set(leaderId, (votes.get(leaderId) ?? 0) + 1);
  return [...votes].sort(([, a], [, b]) => b - a)[0]?.[0];
}

function reportMember(
  member: Member,
  probes: readonly Probe[],
  leaderId: bigint | undefined,
  committed: number,
): MemberReport {
  const advertised = member.clientUrls.map((url) => url.replace(/\/$/, ""));
  // Attribute a probe without a member ID to the member that advertises its URL.
  const own = probes.filter(({ url, memberId }) =>
    memberId === undefined ? advertised.includes(url) : memberId === member.id,
  );
  const best = own.find(({ status }) => status !== undefined) ?? own.find(({ version }) => version !== undefined);
  const failure = best === undefined ? own[0]?.failure : best.failure;
  // A member without a probe has either no client URL yet, or only URLs that reach other members.
  const absence =
    advertised.length === 0
      ? { code: "NOT_STARTED", reason: "the member has never started" }
      : { code: "OTHER_MEMBER", reason: "the URL belongs to another member" };
  return {
    id: member.id.toString(16),
    name: member.name,
    clientUrls: member.clientUrls,
    peerUrls: member.peerUrls,
    isLearner: member.isLearner,
    isLeader: member.id === leaderId,
    endpoint: best?.url,
    failure: failure ?? (best === undefined ? absence : undefined),
    addresses: own.map(({ url, failure: problem }) => ({ url, failure: problem })),
    version: best?.version,
    status: best?.status === undefined ? undefined : statusOf(best.status, best.metrics, committed),
    metrics: best?.metrics,
    clock: best?.clock,
  };
}

function statusOf(
  status: NonNullable<Probe["status"]>,
  metrics: MemberMetrics | undefined,
  committed: number,
): StatusReport {
  const appliedIndex = Number(status.raftAppliedIndex);
  return {
    tookMs: status.tookMs,
    revision: Number(status.header.revision),
    leaderId: status.leaderId === 0n ? undefined : status.leaderId.toString(16),
    raftTerm: Number(status.raftTerm),
    raftIndex: Number(status.raftIndex),
    appliedIndex,
    lag: Math.max(0, committed - appliedIndex),
    dbSizeBytes: status.dbSizeBytes,
    dbSizeInUseBytes: status.dbSizeInUseBytes,
    quotaBytes: status.dbSizeQuotaBytes > 0 ? status.dbSizeQuotaBytes : metrics?.quotaBytes,
    usedBytes: metrics?.isQuorate ? status.dbSizeInUseBytes : status.dbSizeBytes,
    errors: status.errors,
  };
}
