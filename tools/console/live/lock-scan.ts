// Reads locks within the console's limits, and adds what it shows beside each contender.

import {
  findLocks,
  findLocksBelow,
  type LockEntry,
  type LockLine,
  readLeases,
  readLock,
  readServices,
} from "../../../recipes/for-tools.ts";
import { isDenied, type LeaseInfo } from "../../../sdk/for-recipes.ts";
import type { Client } from "../../../sdk/index.ts";
import { ApiError } from "../http/api-error.ts";
import { readablePrefixes } from "../rbac/readable-roots.ts";

export interface Contender extends LockEntry {
  /** `undefined` if the key has been overwritten without its lease, or if that has just expired. */
  readonly lease: LeaseInfo | undefined;
  readonly service: string | undefined;
}

export interface LockState extends LockLine {
  readonly holders: readonly Contender[];
  readonly waiters: readonly Contender[];
}

export interface LockScan {
  readonly locks: readonly LockState[];
  /** True if the scan stopped at a limit. */
  readonly isTruncated: boolean;
  /** True if permissions may have hidden some locks. */
  readonly isHidden: boolean;
}

/** Lower than the limit of `quorate explain`, because an open page repeats its scan. */
const maxKeys = 20_000;

/** Lists the locks that `user` can read. `user` is empty if auth is disabled. */
export async function scanLocks(client: Client, user: string, signal: AbortSignal): Promise<LockScan> {
  try {
    const { locks, leases, isTruncated, denial } = await findLocks(client, signal);
    return { locks: await withDetails(client, locks, signal, leases), isTruncated, isHidden: denial !== undefined };
  } catch (error) {
    if (!isDenied(error) || user === "") throw error;
    const prefixes = await readablePrefixes(client, user, signal);
    const { locks, isTruncated } = await findLocksBelow(client, prefixes, { maxKeys, signal });
    return { locks: await withDetails(client, locks, signal), isTruncated, isHidden: true };
  }
}

export async function scanName(client: Client, name: string, signal: AbortSignal): Promise<readonly LockState[]> {
  const { locks, isTruncated } = await readLock(client, name, { maxKeys, signal });
  if (!isTruncated) return withDetails(client, locks, signal);
  const cause = `more than ${maxKeys} keys have this prefix`;
  throw new ApiError("TOO_LARGE", `failed to find the holder of ${name}: ${cause}. Use "quorate explain lock" instead`);
}

async function withDetails(
  client: Client,
  locks: readonly LockLine[],
  signal: AbortSignal,
  knownLeases: ReadonlyMap<bigint, LeaseInfo> = new Map(),
): Promise<readonly LockState[]> {
  const entries = locks.flatMap(({ holders, waiters }) => [...holders, ...waiters]);
  const unknown = entries.filter(({ leaseId }) => !knownLeases.has(leaseId));
  const leases = await readLeases(client, unknown, signal);
  const services = await readServices(
    client,
    entries.filter(({ use }) => use === "election"),
    signal,
  );
  const detailed = (entry: LockEntry): Contender => ({
    ...entry,
    lease: knownLeases.get(entry.leaseId) ?? leases.get(entry.leaseId),
    service: entry.use === "election" ? services.get(entry.leaseId) : entry.info?.service,
  });
  return locks.map((line) => ({ ...line, holders: line.holders.map(detailed), waiters: line.waiters.map(detailed) }));
}
