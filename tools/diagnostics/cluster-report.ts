// Collects the status of every member concurrently. An unreachable member is reported with the cause. The report is
// JSON-serializable, and IDs are hexadecimal, as in etcdctl.

import { readTls, type TlsSource } from "../../sdk/for-recipes.ts";
import type { Client, Member, MemberStatus } from "../../sdk/index.ts";
import type { MemberMetrics } from "./member-metrics.ts";
import type { Failure } from "./port.ts";
import { type ClockReport, failureOf, type Probe, type Prober, probe, withClientOf } from "./probe.ts";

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
  /** The endpoints of the client. */
  readonly endpoints: readonly string[];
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
  /** The metrics at an endpoint that belongs to no identified member. They require neither a login nor a quorum. */
  readonly metrics?: MemberMetrics | undefined;
  /** The version at such an endpoint. It shows that a server is running there. */
  readonly version?: string | undefined;
  readonly clock?: ClockReport | undefined;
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
  readonly raftIndex: number;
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
  const known = (options.knownMembers ?? []).map((member): Member => ({ ...member, id: BigInt(`0x${member.id}`) }));
  const endpoints = client.inspect().endpoints.map(({ url }) => url.replace(/\/$/, ""));
  const { listed, probes: all } = await probeAll(client, endpoints, prober, known);
  signal?.throwIfAborted();
  const clusterId = listed.clusterId ?? all.find(({ status }) => status !== undefined)?.status?.header.clusterId;
  const probes = all.map((found) => withoutForeignStatus(found, clusterId, listed.lineageId));
  const members = listed.members.length > 0 ? listed.members : withKnownMembers(membersFromProbes(probes), known);
  const statuses = probes.flatMap(({ status }) => (status === undefined ? [] : [status]));
  const leaderId = mostReportedLeader(statuses);
  const committed = Math.max(
    0,
    ...statuses
      .filter(({ header }) => leaderId === undefined || header.memberId === leaderId)
      .map((status) => Number(status.raftIndex)),
  );
  const reports = members.map((member) => reportMember(member, probes, leaderId, committed));
  const led = new Set(reports.flatMap(({ addresses }) => addresses.map(({ url }) => url)));
  return {
    atMs: Date.now(),
    clusterId: clusterId?.toString(16),
    leaderId: leaderId?.toString(16),
    members: reports.sort((a, b) => (a.name < b.name ? -1 : a.name > b.name ? 1 : 0)),
    alarms: alarmsOf(statuses),
    endpoints,
    deadEndpoints: probes
      .filter(({ url }) => !led.has(url))
      .map(({ url, failure, metrics, version, clock }) => ({
        url,
        failure,
        // A restored member has no leader while it waits. Without peers, it cannot lack a quorum.
        isLeaderless:
          metrics?.isLeaderless === true && !(failure?.code === "STARTING" && metrics.peers?.known.length === 0),
        metrics,
        version,
        clock,
      })),
    failure: listed.failure,
  };
}

interface Listed {
  readonly clusterId?: bigint;
  readonly lineageId?: number | undefined;
  readonly members: readonly Member[];
  readonly failure: Failure | undefined;
}

/** Lists the members, and probes their advertised URLs and the client's endpoints. */
async function probeAll(
  client: Client,
  endpoints: readonly string[],
  prober: Prober,
  known: readonly Member[],
): Promise<{ listed: Listed; probes: readonly Probe[] }> {
  const context = async (listed: Listed, earlier: readonly Probe[]) => {
    const advertised = (listed.members.length > 0 ? listed.members : known).flatMap(({ clientUrls }) => clientUrls);
    const urls = [...new Set([...advertised, ...endpoints].map((url) => url.replace(/\/$/, "")))];
    const probes = urls.map((url) => earlier.find((one) => one.url === url) ?? probe(url, prober));
    return { listed, probes: await Promise.all(probes) };
  };
  const first = await context(await listMembers(client, prober, maxListTimeoutMs, maxListTimeoutMs), []);
  if (first.listed.failure === undefined) return first;
  // The first attempt has a short timeout, so that an outage is reported quickly. The cluster may only be slow, or the
  // client may have chosen a learner or a member that hangs, so retry on a voter that has responded.
  const voter = first.probes.find(({ status }) => status?.isLearner === false);
  if (voter === undefined) return first;
  // A linearizable read takes up to two round trips between members, and is worth waiting for if there is a leader.
  const maxLinearizableMs = voter.status?.leaderId ? prober.timeoutMs : maxListTimeoutMs;
  const listed = await withClientOf(voter.url, prober, (direct) =>
    listMembers(direct, prober, maxLinearizableMs, prober.timeoutMs),
  );
  return context(listed, first.probes);
}

/** Tries a linearizable member list first, then a serializable one, which needs no quorum. */
async function listMembers(
  client: Client,
  { signal, timeoutMs }: Prober,
  maxLinearizableMs: number,
  maxRememberedMs: number,
): Promise<Listed> {
  let failure: Failure | undefined;
  for (const serializable of [false, true]) {
    const timeout = Math.min(timeoutMs, serializable ? maxRememberedMs : maxLinearizableMs);
    try {
      const { header, members } = await client.cluster.list({ serializable, signal, timeout });
      return { clusterId: header.clusterId, lineageId: client.lineageId, members, failure: undefined };
    } catch (error) {
      signal?.throwIfAborted();
      failure = failureOf(error);
    }
  }
  return { members: [], failure };
}

/** Reads the alarms from the status responses. Unlike the Alarm RPC, this needs no quorum and includes full disks. */
function alarmsOf(statuses: readonly MemberStatus[]): readonly AlarmReport[] {
  const alarms = new Map<string, AlarmReport>();
  // A partitioned member may still list alarms that have been disarmed.
  const current = statuses.filter(({ leaderId }) => leaderId !== 0n);
  for (const error of current.flatMap(({ errors }) => errors)) {
    // The protobuf text format omits the ID 0, and its spacing varies.
    const match = /^(?:memberID:\s*(\d+)\s+)?alarm:\s*(NOSPACE|CORRUPT)\b/.exec(error);
    if (match === null) continue;
    const alarm = { memberId: BigInt(match[1] ?? 0).toString(16), alarm: match[2] as AlarmReport["alarm"] };
    alarms.set(`${alarm.memberId} ${alarm.alarm}`, alarm);
  }
  return [...alarms.values()];
}

/** A wiped member that bootstrapped again can have its old member ID, and even its old cluster ID, in a new cluster. */
const withoutForeignStatus = (found: Probe, clusterId: bigint | undefined, lineageId: number | undefined): Probe =>
  found.status === undefined ||
  (found.status.header.clusterId === clusterId &&
    (lineageId === undefined || (found.lineageId ?? lineageId) === lineageId))
    ? found
    : { url: found.url, failure: { code: "OTHER_CLUSTER", reason: "the URL belongs to another cluster" } };

/** Builds a member list from the status responses, for use when the real list is unavailable. */
function membersFromProbes(probes: readonly Probe[]): readonly Member[] {
  const ids = new Set(probes.flatMap(({ status }) => status?.header.memberId ?? []));
  return [...ids].map((id) => {
    const isLearner = probes.some(({ status }) => status?.header.memberId === id && status.isLearner);
    return { id, name: "", clientUrls: [], peerUrls: [], isLearner };
  });
}

/** Reuses the earlier list, which has names and unreachable members, if it contains every member that responded. */
function withKnownMembers(responding: readonly Member[], known: readonly Member[]): readonly Member[] {
  const ids = new Set(known.map(({ id }) => id));
  return responding.length > 0 && responding.every(({ id }) => ids.has(id)) ? known : responding;
}

function mostReportedLeader(statuses: readonly MemberStatus[]): bigint | undefined {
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
  const own = probes.filter(({ url, status, metrics }) => {
    const id = status?.header.memberId.toString(16) ?? metrics?.memberId;
    return id === undefined ? advertised.includes(url) : id === member.id.toString(16);
  });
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
    clock: (best ?? own[0])?.clock,
  };
}

function statusOf(
  status: NonNullable<Probe["status"]>,
  metrics: MemberMetrics | undefined,
  committed: number,
): StatusReport {
  return {
    tookMs: status.tookMs,
    revision: Number(status.header.revision),
    leaderId: status.leaderId === 0n ? undefined : status.leaderId.toString(16),
    raftIndex: Number(status.raftIndex),
    lag: Math.max(0, committed - Number(status.raftAppliedIndex)),
    dbSizeBytes: status.dbSizeBytes,
    dbSizeInUseBytes: status.dbSizeInUseBytes,
    quotaBytes: status.dbSizeQuotaBytes > 0 ? status.dbSizeQuotaBytes : metrics?.quotaBytes,
    usedBytes: metrics?.isQuorate ? status.dbSizeInUseBytes : status.dbSizeBytes,
    errors: status.errors,
  };
}
