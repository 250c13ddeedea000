// Finds the schedules that have a leader. The store has no index of them, so they are found through their elections.

import type { Client } from "../../sdk/index.ts";
import { mapConcurrently } from "../../sdk/internal/map-concurrently.ts";
import { ignoreDenial } from "../../sdk/internal.ts";
import { overdueAfterMs } from "../internal/run-monitor.ts";
import { decodeCandidate, decodeRecord, nextSlotOf, type ScheduleRecord } from "../jobs/schedule-record.ts";
import { lenientText } from "../ownership/contenders.ts";
import type { LockEntry } from "./lock-line.ts";
import { type LeaseScan, readLocks, scanLeases } from "./lock-scan.ts";

export interface ScheduleState {
  readonly name: string;
  /** The first slot that has not been run. */
  readonly nextSlot: Date | undefined;
  /** Whether the last run exceeded its `runTimeout`. */
  readonly hasTimedOut: boolean;
  /** The run that the leader has in progress. */
  readonly running: { readonly by: string; readonly startedAt: Date; readonly overdueAfterMs: number } | undefined;
}

const maxNames = 5000;
const maxConcurrentRequests = 32;

export async function findSchedules(
  client: Client,
  signal: AbortSignal,
): Promise<Pick<LeaseScan, "isTruncated" | "denial"> & { readonly schedules: readonly ScheduleState[] }> {
  const { candidates, isTruncated, denial } = await scanLeases(client, signal, ["lock"]);
  // Few locks are schedules, so only those with a record are read.
  const records = new Map<string, ScheduleRecord>();
  await mapConcurrently([...candidates.keys()].slice(0, maxNames), maxConcurrentRequests, async (name) => {
    // A role on the prefix of a lock does not cover its name.
    const stored = await client.kv.get(name, { signal, codec: lenientText }).catch(ignoreDenial);
    const record = decodeRecord(stored?.value);
    if (record.pattern !== undefined && record.since !== undefined) records.set(name, record);
  });
  const locks = await readLocks(client, new Map([...candidates].filter(([name]) => records.has(name))), signal);
  const schedules = locks
    .filter(({ holders }) => holders[0]!.kind === "mutex")
    .map(({ name, holders }) => toState(name, records.get(name)!, holders[0]!));
  return { schedules, isTruncated: isTruncated || candidates.size > maxNames, denial };
}

function toState(name: string, record: ScheduleRecord, { info, value }: LockEntry): ScheduleState {
  const { run } = record;
  // The record of a run that crashed also says `running`, but it is older than the leader's campaign or from another process.
  const isRunning =
    run?.state === "running" && run.by === `${info?.host} ${info?.pid}` && run.startedAt >= info!.requestedAt;
  const running = isRunning
    ? { by: run.by, startedAt: run.startedAt, overdueAfterMs: overdueAfterMs(decodeCandidate(value)?.runTimeoutMs) }
    : undefined;
  return { name, nextSlot: nextSlotOf(record), hasTimedOut: record.timedOut === true, running };
}
