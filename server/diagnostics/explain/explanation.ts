// What an explanation is made of, whatever it explains.
import { type HolderInfo, parseHolder } from "../../../recipes/internal/ownership/contenders.ts";
import { type Client, ClientError, formatLeaseId } from "../../../sdk/index.ts";
import { type Departures, readDepartures } from "../deleted-keys.ts";
import { type Finding, finding } from "../finding.ts";
import type { KeyHistory } from "../history.ts";

export type Kind = "lock" | "election" | "queue" | "service" | "lease" | "key";

export interface Explanation {
  readonly kind: Kind;
  readonly name: string;
  /** Whether there is anything of that kind under that name, or was lately. */
  readonly isThere: boolean;
  /** The whole story, in the order in which it is told. */
  readonly findings: readonly Finding[];
  /** Who is, waits or was there. */
  readonly parties: readonly Party[];
  /** Of a queue: its items. */
  readonly items?: {
    readonly ready: number;
    readonly claimed: number;
    readonly delayed: number;
    readonly deadLetters: number;
  };
  /** Of a key. */
  readonly history?: KeyHistory;
}

/** Somebody with a key of his own: the holder of a lock, a leader, an instance of a service, whoever works at an item. */
export interface Party {
  readonly role: "present" | "waiting" | "past";
  readonly key: string;
  /** Host and process, as far as it said so; an instance's address; what a leader proclaims. */
  readonly who: string;
  readonly host?: string;
  readonly pid?: number;
  /** When it asked, or registered, by the clock of its machine. ISO 8601. */
  readonly since?: string;
  /** Create revision of its key: its place in line, and its fencing token. */
  readonly token: number;
  /** Hexadecimal; absent without a lease. */
  readonly leaseId?: string;
  readonly leftMs?: number;
  readonly ttlMs?: number;
  /** Of those in the past: the revision of their going. */
  readonly untilRevision?: number;
}

/** What every explanation gets to work with. */
export interface Look {
  readonly client: Client;
  readonly name: string;
  readonly signal: AbortSignal | undefined;
  readonly nowMs: number;
}

/** How many of a kind are told one by one. */
export const toldMax = 5;

/** `billing-1 (pid 4711, nightly)`, which needs no translation; the lease of who does not say. */
export function whoIs(info: HolderInfo | undefined, leaseId: bigint): string {
  if (info === undefined) return `lease ${formatLeaseId(leaseId)}`;
  const label = info.label === undefined ? "" : `, ${info.label}`;
  return `${info.host} (pid ${info.pid}${label})`;
}

interface Standing {
  readonly key: string;
  readonly leaseId: bigint;
  readonly token: bigint;
  readonly info: HolderInfo | undefined;
}

export const partyOf = (role: Party["role"], { key, leaseId, token, info }: Standing): Party => ({
  role,
  key,
  who: whoIs(info, leaseId),
  ...(info === undefined ? {} : { host: info.host, pid: info.pid, since: info.since }),
  token: Number(token),
  leaseId: formatLeaseId(leaseId),
});

/** Seconds since a moment that another machine has written down; `undefined` for none, and for the future. */
export function secondsSince(since: string | undefined, nowMs: number): number | undefined {
  const seconds = since === undefined ? Number.NaN : (nowMs - Date.parse(since)) / 1000;
  // Clocks are a little apart.
  return seconds > -5 ? Math.max(0, seconds) : undefined;
}

/** The party with what is left of its lease. */
export async function withLease(party: Party, { client, signal }: Look): Promise<Party> {
  if (party.leaseId === undefined) return party;
  const lease = await client.lease.timeToLive(BigInt(`0x${party.leaseId}`), { signal });
  return lease === undefined ? party : { ...party, leftMs: lease.remainingMs, ttlMs: lease.grantedTtlMs };
}

export function leaseFinding({ leaseId = "", leftMs, ttlMs }: Party): readonly Finding[] {
  if (leftMs === undefined || ttlMs === undefined) return [];
  const values = { lease: leaseId, leftSeconds: leftMs / 1000, ttlSeconds: ttlMs / 1000 };
  return [finding("note", "holder.lease", values, `quorate explain lease ${leaseId}`)];
}

export interface Past {
  readonly departures: Departures["departures"];
  /** What to say where they tell nothing: that the history is short, or could not be read. */
  readonly remarks: readonly Finding[];
}

/** Who went lately below a prefix. That this cannot be told is a remark: the present matters more. */
export async function readPast({ client, signal }: Look, prefix: string): Promise<Past> {
  try {
    const { departures, isCompactedBefore } = await readDepartures(client, { prefix }, { signal });
    return { departures, remarks: isCompactedBefore ? [finding("note", "history.compacted", {})] : [] };
  } catch (error) {
    signal?.throwIfAborted();
    return { departures: [], remarks: [finding("note", "history.unread", { reason: (error as Error).message })] };
  }
}

/** Those who were there before a party and still were when it went: whoever has none of them was in. */
export const outlivedBy = ({ token, untilRevision = 0 }: Party, everybody: readonly Party[]): readonly Party[] =>
  everybody.filter(
    (other) => other.token < token && (other.untilRevision === undefined || other.untilRevision > untilRevision),
  );

const decoder = new TextDecoder();

export const textOf = (value: Uint8Array): string => decoder.decode(value);

export const holderOf = (value: Uint8Array): HolderInfo | undefined => parseHolder(textOf(value));

export const isDenied = (error: unknown): boolean => error instanceof ClientError && error.code === "PERMISSION_DENIED";
