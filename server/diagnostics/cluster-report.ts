// One look at a whole cluster: every member is asked by itself, beside the others, and one that does not answer is an
// entry with its reason. Plain data that JSON can hold; ids are hexadecimal, as etcdctl shows them.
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
import { connectFailureOf } from "./port.ts";

export interface ReportOptions {
  readonly signal?: AbortSignal | undefined;
  /** What the client was given, for the pages that members show over HTTP. */
  readonly tls?: TlsSource | undefined;
  /** A client for this address, which stays the caller's: for those who look often. Default: a new one for each look. */
  readonly clientOf?: ((url: string) => Promise<Client>) | undefined;
  /** Members of an earlier report: they are looked for when nobody tells who belongs to the cluster. */
  readonly knownMembers?: readonly MemberReport[] | undefined;
  /** Time that each step with one member may take. Default 3 s. */
  readonly timeoutMs?: number;
}

export interface ClusterReport {
  /** When it was made, by this machine's clock. */
  readonly atMs: number;
  /** `undefined` while no member has answered. */
  readonly clusterId: string | undefined;
  /** The leader that most of those who answered know of. */
  readonly leaderId: string | undefined;
  /** By name. Where no list of them could be had, what answers at the client's endpoints. */
  readonly members: readonly MemberReport[];
  readonly alarms: readonly AlarmReport[];
  /** Endpoints of the client that led to no member. */
  readonly deadEndpoints: readonly AddressReport[];
  /** Why there is no list of the members. */
  readonly failure: Failure | undefined;
}

export interface AlarmReport {
  readonly memberId: string;
  readonly alarm: "NOSPACE" | "CORRUPT";
}

export interface Failure {
  /** Stable: of {@link ClientError}, or Node's name for what failed. */
  readonly code: string;
  readonly reason: string;
}

export interface AddressReport {
  readonly url: string;
  /** `undefined`: the member answers there. */
  readonly failure: Failure | undefined;
  /** Of an endpoint: a member runs there whose metrics say that it has no leader, without which nobody can log in. */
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
  /** Where it answered. `undefined`: nowhere, and `failure` says why. */
  readonly endpoint: string | undefined;
  /** Why it did not answer, or would not tell its status. */
  readonly failure: Failure | undefined;
  /** Every address that was tried: those that it advertises, and endpoints of the client that lead to it. */
  readonly addresses: readonly AddressReport[];
  /** The product version. For a Quorate member whose metrics cannot be read, the etcd API version instead. */
  readonly version: string | undefined;
  readonly status: StatusReport | undefined;
  /** `undefined` where the page of metrics could not be had. */
  readonly metrics: MemberMetrics | undefined;
  readonly clock: ClockReport | undefined;
}

export interface StatusReport {
  /** Time from the question to the answer, over a connection that stood. */
  readonly tookMs: number;
  /** Revision of its store. */
  readonly revision: number;
  /** The leader that it knows of. `undefined`: none, so it is cut off or an election is under way. */
  readonly leaderId: string | undefined;
  readonly raftTerm: number;
  readonly raftIndex: number;
  readonly appliedIndex: number;
  /** Entries that the leader has committed and this member has not applied yet. The looks are some milliseconds apart. */
  readonly lag: number;
  readonly dbSizeBytes: number;
  readonly dbSizeInUseBytes: number;
  /** What counts against the quota: the data with us, the whole file with etcd. */
  readonly usedBytes: number;
  /** `undefined` where neither status nor metrics tell. */
  readonly quotaBytes: number | undefined;
  /** Alarms and other trouble, in the member's words. */
  readonly errors: readonly string[];
}

/**
 * The member's clock minus this machine's, in milliseconds: somewhere between the two. Members tell their time in whole
 * seconds, so nothing below a second can be seen.
 */
export interface ClockReport {
  readonly aheadMinMs: number;
  readonly aheadMaxMs: number;
}

/** What one address said. */
interface Visit {
  readonly url: string;
  readonly memberId: bigint | undefined;
  readonly failure: Failure | undefined;
  readonly status: (MemberStatus & { readonly tookMs: number }) | undefined;
  readonly version: string | undefined;
  readonly metrics: MemberMetrics | undefined;
  readonly clock: ClockReport | undefined;
}

interface Visitor {
  readonly signal: AbortSignal | undefined;
  readonly tls: TlsOptions | undefined;
  readonly timeoutMs: number;
  readonly clientOf: (url: string) => Promise<Client>;
  /** Whether the clients are ours to close. */
  readonly isOwner: boolean;
}

const listTimeoutMsMax = 1000;

/**
 * Asks every member how it is. Members that cannot be reached are part of the answer; it takes some seconds then.
 *
 * @param client Any connection to the cluster, also one that has never come about (`lazy`).
 * @throws What `signal` says when it fires, and an error for TLS options that cannot be read; never for a cluster in trouble.
 */
export async function reportCluster(client: Client, options: ReportOptions = {}): Promise<ClusterReport> {
  const { signal, timeoutMs = 3000 } = options;
  signal?.throwIfAborted();
  const own = async (url: string): Promise<Client> =>
    client.clone({ endpoints: url, connectTimeout: timeoutMs, requestTimeout: timeoutMs });
  const { clientOf = own } = options;
  const visitor = { signal, timeoutMs, tls: await readTls(options.tls), clientOf, isOwner: clientOf === own };
  const known = (options.knownMembers ?? []).map(({ id, name, clientUrls, peerUrls, isLearner }) => ({
    id: BigInt(`0x${id}`),
    name,
    clientUrls,
    peerUrls,
    isLearner,
  }));
  const { listed, visits } = await visitAll(client, visitor, known);
  const members = listed.members.length > 0 ? listed.members : recognised(strangers(visits), known);
  // Only a cluster with a leader tells its alarms: without one the question would take its whole time for nothing.
  const isAlarmed = visits.some(
    ({ status }) => status !== undefined && status.leaderId !== 0n && status.errors.length > 0,
  );
  const alarms = isAlarmed ? await readAlarms(client, visitor) : [];
  signal?.throwIfAborted();
  const statuses = visits.flatMap(({ status }) => (status === undefined ? [] : [status]));
  const leaderId = mostKnownLeader(statuses);
  const committed = Math.max(
    0,
    ...statuses
      .filter(({ header }) => leaderId === undefined || header.memberId === leaderId)
      .map((status) => Number(status.raftIndex)),
  );
  const reports = members.map((member) => reportMember(member, visits, leaderId, committed));
  const clusterId = listed.clusterId ?? statuses[0]?.header.clusterId;
  const led = new Set(reports.flatMap(({ addresses }) => addresses.map(({ url }) => url)));
  return {
    atMs: Date.now(),
    clusterId: clusterId?.toString(16),
    leaderId: leaderId?.toString(16),
    members: reports.sort((a, b) => (a.name < b.name ? -1 : a.name > b.name ? 1 : 0)),
    alarms,
    deadEndpoints: visits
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

/** The list of members, and what each of their addresses and of the client's endpoints says. */
async function visitAll(
  client: Client,
  visitor: Visitor,
  known: readonly Member[],
): Promise<{ listed: Listed; visits: readonly Visit[] }> {
  const look = async (listed: Listed, earlier: readonly Visit[]) => {
    const advertised = (listed.members.length > 0 ? listed.members : known).flatMap(({ clientUrls }) => clientUrls);
    const given = client.inspect().endpoints.map(({ url }) => url);
    const urls = [...new Set([...advertised, ...given].map((url) => url.replace(/\/$/, "")))];
    const visits = urls.map((url) => earlier.find((one) => one.url === url) ?? visit(url, visitor));
    return { listed, visits: await Promise.all(visits) };
  };
  const first = await look(await listMembers(client, visitor, listTimeoutMsMax), []);
  // The list has little time, so that a cluster that is gone is told soon. One that turns out to be only slow gets all of it.
  const isSlow = first.listed.failure !== undefined && first.visits.some(({ status }) => status?.isLearner === false);
  return isSlow ? look(await listMembers(client, visitor, visitor.timeoutMs), first.visits) : first;
}

/** As the cluster has agreed on them; without a quorum, as one member remembers them. */
async function listMembers(client: Client, { signal, timeoutMs }: Visitor, rememberedMsMax: number): Promise<Listed> {
  let failure: Failure | undefined;
  for (const serializable of [false, true]) {
    const timeout = Math.min(timeoutMs, serializable ? rememberedMsMax : listTimeoutMsMax);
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

async function readAlarms(client: Client, { signal, timeoutMs }: Visitor): Promise<readonly AlarmReport[]> {
  try {
    const { alarms } = await client.maintenance.alarms({ signal, timeout: timeoutMs });
    return alarms.map(({ memberId, alarm }) => ({ memberId: memberId.toString(16), alarm }));
  } catch {
    // Without a quorum, or the right to ask, each member's own words remain: `status.errors`.
    return [];
  }
}

/** One address: does anybody listen, who is it, and what does it tell? */
async function visit(url: string, visitor: Visitor): Promise<Visit> {
  const { signal, timeoutMs, tls } = visitor;
  const nothing = { memberId: undefined, status: undefined, version: undefined, metrics: undefined, clock: undefined };
  // First, since it fails at once where a client would go on trying; and one connection that says nothing would be a fault
  // in the log of a member with TLS.
  const page = await readVersion(url, visitor);
  if ("failure" in page) return { url, ...nothing, failure: page.failure };
  const [answer, metrics] = await Promise.all([
    askStatus(url, visitor),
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

async function askStatus(url: string, visitor: Visitor): Promise<Pick<Visit, "status" | "failure">> {
  const { signal, timeoutMs, clientOf, isOwner } = visitor;
  const call: CallOptions = { signal, timeout: timeoutMs };
  let client: Client | undefined;
  try {
    client = await clientOf(url);
    // The first call may have to log in.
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

/** The page that costs least, so its time is the most exact. A failure is that of the connection. */
async function readVersion(
  url: string,
  { tls, signal, timeoutMs }: Visitor,
): Promise<Pick<Visit, "version" | "clock"> | { readonly failure: Failure }> {
  try {
    const askedMs = Date.now();
    const { text, headers } = await httpGet(url, "/version", { tls, signal, timeoutMs });
    const answeredMs = Date.now();
    const saidMs = Date.parse(headers.date ?? "");
    // It was some moment of that second there, and some moment between question and answer here.
    const clock = { aheadMinMs: saidMs - answeredMs, aheadMaxMs: saidMs + 1000 - askedMs };
    const { etcdserver: version } = JSON.parse(text) as { readonly etcdserver?: string };
    return { version, clock: Number.isNaN(saidMs) ? undefined : clock };
  } catch (error) {
    const failure = connectFailureOf(error);
    // Somebody is there who does not show this page, or whose certificate is not trusted: the client will tell.
    return failure === undefined ? { version: undefined, clock: undefined } : { failure };
  }
}

export function failureOf(error: unknown): Failure {
  const { code = "UNKNOWN", message } = error as Error & { readonly code?: string };
  return { code: error instanceof ClientError ? error.code : code, reason: message };
}

/** Members that answered, where no list of them is to be had. */
function strangers(visits: readonly Visit[]): readonly Member[] {
  const ids = new Set(visits.flatMap(({ memberId }) => (memberId === undefined ? [] : [memberId])));
  return [...ids].map((id) => {
    const isLearner = visits.some(({ memberId, status }) => memberId === id && status?.isLearner);
    return { id, name: "", clientUrls: [], peerUrls: [], isLearner };
  });
}

/** Where all who answer are known from before, the list from before still holds, with its names and with those who are silent. */
function recognised(answering: readonly Member[], known: readonly Member[]): readonly Member[] {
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
  visits: readonly Visit[],
  leaderId: bigint | undefined,
  committed: number,
): MemberReport {
  const advertised = member.clientUrls.map((url) => url.replace(/\/$/, ""));
  // Who would not say who it is, is taken for whom its address belongs to.
  const own = visits.filter(({ url, memberId }) =>
    memberId === undefined ? advertised.includes(url) : memberId === member.id,
  );
  const best = own.find(({ status }) => status !== undefined) ?? own.find(({ version }) => version !== undefined);
  const failure = best === undefined ? own[0]?.failure : best.failure;
  // Without a visit of its own it has no address yet, or only such as lead to others.
  const absence =
    advertised.length === 0
      ? { code: "NOT_STARTED", reason: "it has never started" }
      : { code: "OTHER_MEMBER", reason: "another member answers there" };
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
  status: NonNullable<Visit["status"]>,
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
