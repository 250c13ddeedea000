// Types and helpers shared by all explainers.
import type { HolderInfo } from "../../../recipes/for-tools.ts";
import { formatLeaseId } from "../../../sdk/for-recipes.ts";
import type { Client } from "../../../sdk/index.ts";
import { type Departures, readDepartures } from "../deleted-keys.ts";
import { type Finding, finding } from "../finding.ts";

export type Kind = "lock" | "election" | "queue" | "shards" | "service" | "lease";

export interface Explanation {
  readonly kind: Kind;
  readonly name: string;
  /** Whether an object of this kind and name exists, or existed recently. */
  readonly isThere: boolean;
  /** In display order. */
  readonly findings: readonly Finding[];
  /** Current, waiting and past participants. */
  readonly parties: readonly Participant[];
  /** Item counts. Set only if `kind` is `queue`. */
  readonly items?: {
    readonly ready: number;
    readonly claimed: number;
    readonly delayed: number;
    readonly deadLetters: number;
  };
}

/** A participant that owns a key: a lock holder or waiter, a candidate, an instance, a consumer or a member. */
export interface Participant {
  readonly role: "present" | "waiting" | "past";
  readonly key: string;
  /** Display name: the host and process ID, an instance's address, or a candidate's value. */
  readonly who: string;
  readonly host?: string;
  readonly pid?: number;
  /** When the participant created its key, by its own clock. ISO 8601. */
  readonly since?: string;
  /** Create revision of the key, which is the queue position and the fencing token of its first holder. */
  readonly token: number;
  /** Hexadecimal; absent without a lease. */
  readonly leaseId?: string;
  readonly leftMs?: number;
  readonly ttlMs?: number;
  /** For a past participant, the revision at which its key was deleted. */
  readonly untilRevision?: number;
}

/** The input of an explainer. */
export interface ExplainContext {
  readonly client: Client;
  readonly name: string;
  readonly shard?: string | undefined;
  readonly signal: AbortSignal | undefined;
  readonly nowMs: number;
}

/** Maximum number of entries that are listed individually. */
export const maxListed = 5;

export const withService = (who: string, service: string | undefined): string =>
  service === undefined ? who : `${who} [service ${service}]`;

/** Formats a holder as `vm-1 (pid 4711, nightly) [service billing]`, or by its lease ID if it has no holder record. */
export function describeHolder(info: HolderInfo | undefined, leaseId: bigint): string {
  if (info === undefined) return `lease ${formatLeaseId(leaseId)}`;
  const label = info.label === undefined ? "" : `, ${info.label}`;
  return withService(`${info.host} (pid ${info.pid}${label})`, info.service);
}

interface Standing {
  readonly key: string;
  readonly leaseId: bigint;
  readonly token: bigint;
  readonly info: HolderInfo | undefined;
}

export const participantOf = (role: Participant["role"], { key, leaseId, token, info }: Standing): Participant => ({
  role,
  key,
  who: describeHolder(info, leaseId),
  ...(info === undefined ? {} : { host: info.host, pid: info.pid, since: info.requestedAt.toISOString() }),
  token: Number(token),
  ...(leaseId === 0n ? {} : { leaseId: formatLeaseId(leaseId) }),
});

/** Returns the seconds since a remote timestamp, or `undefined` if it is missing or in the future. */
export function secondsSince(since: string | undefined, nowMs: number): number | undefined {
  const seconds = since === undefined ? Number.NaN : (nowMs - Date.parse(since)) / 1000;
  // Tolerate 5 s of clock skew.
  return seconds > -5 ? Math.max(0, seconds) : undefined;
}

/** Adds the remaining and granted TTL of the participant's lease. */
export async function withLease(participant: Participant, { client, signal }: ExplainContext): Promise<Participant> {
  if (participant.leaseId === undefined) return participant;
  const lease = await client.lease.timeToLive(BigInt(`0x${participant.leaseId}`), { signal });
  return lease === undefined ? participant : { ...participant, leftMs: lease.remainingMs, ttlMs: lease.grantedTtlMs };
}

export function leaseFinding({ leaseId = "", leftMs, ttlMs }: Participant): readonly Finding[] {
  if (leftMs === undefined || ttlMs === undefined) return [];
  const values = { lease: leaseId, leftSeconds: leftMs / 1000, ttlSeconds: ttlMs / 1000 };
  return [finding("note", "holder.lease", values, `quorate explain lease ${leaseId}`)];
}

export interface Past {
  readonly departures: Departures["departures"];
  /** Findings to show if there are no deletions because the history is compacted or unreadable. */
  readonly remarks: readonly Finding[];
}

/** Reads recent deletions under a prefix. A failure becomes a finding, so that the current state is still reported. */
export async function readPast({ client, signal }: ExplainContext, prefix: string): Promise<Past> {
  try {
    const { departures, isCompactedBefore } = await readDepartures(client, { prefix }, { signal });
    return { departures, remarks: isCompactedBefore ? [finding("note", "history.compacted", {})] : [] };
  } catch (error) {
    signal?.throwIfAborted();
    return { departures: [], remarks: [finding("note", "history.unread", { reason: (error as Error).message })] };
  }
}
