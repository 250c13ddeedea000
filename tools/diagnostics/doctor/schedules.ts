// Finds the schedules that do not make progress. The store has no index of schedules, so they are found through the leases
// of their candidates.

import { overdueAfterMs } from "../../../recipes/internal/run-monitor.ts";
import {
  decodeCandidate,
  decodeRecord,
  nextSlotOf,
  type ScheduleRecord,
} from "../../../recipes/jobs/schedule-record.ts";
import { contenderKey, lenientText, parseHolder } from "../../../recipes/ownership/contenders.ts";
import type { CallOptions, Client, KeyValue } from "../../../sdk/index.ts";
import { mapConcurrently } from "../../../sdk/internal/map-concurrently.ts";
import { shellQuotePositional } from "../../../server/lib/shell-quote.ts";
import { ignoreCodes } from "../client-errors.ts";
import { type Finding, finding } from "../finding.ts";

const maxLeases = 5000;
const maxNames = 5000;
const maxConcurrentRequests = 32;
/** How long a run may block the next slot. It allows for a small difference between the clocks. */
const blockedSlotMs = 10_000;
/** How late a slot may be without a run in progress. It outlasts the failover after a crash. */
const lateSlotMs = 60_000;

/** `isComplete` is `false` if the search stopped at a limit. */
export async function checkSchedules(client: Client, nowMs: number, options: CallOptions) {
  const { contenders, isComplete } = await findContenders(client, options);
  const findings = await mapConcurrently([...contenders], maxConcurrentRequests, async ([name, keys]) => {
    const schedule = await readSchedule(client, name, keys, options);
    return schedule === undefined ? [] : checkSchedule(schedule, nowMs);
  });
  return { findings: findings.flat(), isComplete };
}

/** Returns the keys of the contenders of all locks and elections, by name. */
async function findContenders(client: Client, options: CallOptions) {
  const ids = await client.lease.list(options);
  const contenders = new Map<string, string[]>();
  let isComplete = ids.length <= maxLeases;
  await mapConcurrently(ids.slice(0, maxLeases), maxConcurrentRequests, async (id) => {
    const lease = await client.lease.timeToLive(id, { ...options, keys: true });
    for (const key of lease?.keys ?? []) {
      const name = key.slice(0, key.lastIndexOf("/"));
      if (name === "" || key !== contenderKey(name, id)) continue;
      if (contenders.has(name)) contenders.get(name)!.push(key);
      else if (contenders.size < maxNames) contenders.set(name, [key]);
      else isComplete = false;
    }
  });
  return { contenders, isComplete };
}

interface StoredSchedule {
  readonly name: string;
  readonly record: ScheduleRecord;
  /** The key of the leader. */
  readonly leader: KeyValue;
}

/** Returns `undefined` if the name is not that of a schedule with a leader. */
async function readSchedule(
  client: Client,
  name: string,
  keys: readonly string[],
  options: CallOptions,
): Promise<StoredSchedule | undefined> {
  // A role on the prefix of a lock does not cover its name.
  const stored = await client.kv.get(name, { ...options, codec: lenientText }).catch(ignoreCodes("PERMISSION_DENIED"));
  const record = decodeRecord(stored?.value);
  if (record.pattern === undefined || record.since === undefined) return undefined;
  const oldest = { ...options, codec: lenientText, sort: { by: "createRevision" }, limit: 100 } as const;
  const { items } = await client.kv.list({ prefix: `${name}/` }, oldest);
  const leader = items.find(({ key }) => keys.includes(key));
  return leader && { name, record, leader };
}

function checkSchedule({ name, record, leader }: StoredSchedule, nowMs: number): readonly Finding[] {
  const { run } = record;
  const advice = `quorate explain election ${shellQuotePositional(name)}`;
  const lateMs = nowMs - (nextSlotOf(record)?.getTime() ?? Number.POSITIVE_INFINITY);
  // The record of a run that crashed also says `running`, but it is older than the leader's campaign or from another process.
  const holder = parseHolder(leader.value);
  const isRunning =
    run?.state === "running" && run.by === `${holder?.host} ${holder?.pid}` && run.startedAt >= holder!.requestedAt;
  if (isRunning) {
    const runningMs = nowMs - run.startedAt.getTime();
    const runTimeoutMs = decodeCandidate(leader.value)?.runTimeoutMs;
    const isLong = runningMs > overdueAfterMs(runTimeoutMs);
    const values = { name, who: run.by, runningSeconds: runningMs / 1000 };
    if (lateMs > blockedSlotMs) return [finding("warning", "schedule.blocked", values, advice)];
    if (isLong) return [finding("warning", "schedule.slow", values, advice)];
  } else if (lateMs > lateSlotMs) {
    return [finding("warning", "schedule.late", { name, lateSeconds: lateMs / 1000 }, advice)];
  }
  return record.timedOut ? [finding("warning", "schedule.timedOut", { name }, advice)] : [];
}
