// Gives a cluster that `--force-new-cluster` has created the guarantees of a restored one (restore-fence.ts).
//
// The member cannot know which acknowledged writes it lacks: it may have lagged, or its data may be an old copy. Those
// writes may have issued revisions and granted locks. So before it serves clients or admits members, it waits until the
// old holders have given up, revokes the sessions and bumps the revision. Raft runs meanwhile, so that old members that
// reach this one are stopped at the beginning of the wait.
//
// A file records that this is due, and with which TTL. A start that is interrupted begins again, also without the flag.
import { join } from "node:path";
import { writeCheckedJson } from "../../../lib/files/checked-json.ts";
import type { Disk } from "../../../lib/files/disk.ts";
import type { Clock } from "../../../lib/time/clock.ts";
import { nextTurn } from "../../../lib/time/timers.ts";
import { bumpOf, RevisionError } from "../../backup/restore-revision.ts";
import type { Replica } from "../../core/replica/replica.ts";
import type { Lease } from "../../core/state/lease/lease-store.ts";
import { findLockLeases } from "../../core/state/lease/lock-leases.ts";
import { dataFiles } from "../../lib/data-files.ts";
import { proposeWithRetries } from "./publish.ts";
import {
  defaultSessionTtlMs,
  type RestoreFenceOptions,
  readFenceFile,
  waitForOldSessions,
  waitMsFor,
} from "./restore-fence.ts";

export interface ForceFenceOptions extends RestoreFenceOptions {
  /** The longest session TTL in the old cluster. Default: a minute, or the longest TTL of a lock. */
  readonly maxSessionTtlMs: number | undefined;
}

const fenceFileName = dataFiles.forceFence.name;
/** Exceeds the writes of a week at 1,500 per second. */
const fallbackBump = 1_000_000_000;

/** Call it before the WAL records the new cluster. Without `maxSessionTtlMs`, it keeps that of an interrupted start. */
export async function createForceFence(disk: Disk, dir: string, maxSessionTtlMs: number | undefined): Promise<void> {
  if (maxSessionTtlMs === undefined && disk.list(dir).includes(fenceFileName)) return;
  await writeCheckedJson(disk, dir, join(dir, fenceFileName), { maxSessionTtlMs });
}

/** Call it once the member has applied its WAL, and before it serves. Rejects if the member is closed first. */
export async function passForceFence(replica: Replica, options: ForceFenceOptions): Promise<void> {
  const { disk, dir } = options;
  if (!disk.list(dir).includes(fenceFileName)) return;
  // If there are other members, the forced start ended before it had changed the WAL.
  if (replica.machine.members.list().length === 1) await takeOver(replica, options);
  disk.remove(join(dir, fenceFileName));
  await disk.syncDir(dir);
}

async function takeOver(replica: Replica, options: ForceFenceOptions): Promise<void> {
  const { disk, dir, maxSessionTtlMs, clock, logger } = options;
  const closing = new AbortController();
  options.onOpened(() => closing.abort());
  await createForceFence(disk, dir, maxSessionTtlMs);
  const remedy = "To replace the file, start with --max-session-ttl set to the longest TTL of a session";
  const stored = readFenceFile<{ readonly maxSessionTtlMs?: number }>(disk, join(dir, fenceFileName), remedy);
  // Operators shorten the wait after a long outage. Sessions with the default TTL must still be revoked.
  const sessionTtlSeconds = Math.ceil(Math.max(stored.maxSessionTtlMs ?? 0, defaultSessionTtlMs) / 1000);
  const longLocks = await findLongLocks(replica, sessionTtlSeconds, clock, closing.signal);
  const [longest] = longLocks;
  if (longest !== undefined) {
    logger.log("warn", "a lock has a TTL above --max-session-ttl", {
      lease: longest.id.toString(16),
      ttl: `${longest.ttlSeconds}s`,
      advice: "Without the flag, the member waits for this TTL. Set a shorter one only if the holder has stopped.",
    });
  }
  // The TTL of an interrupted start can lengthen the wait, but not shorten it.
  const ttlMs = maxSessionTtlMs ?? (longest?.ttlSeconds ?? sessionTtlSeconds) * 1000;
  await waitForOldSessions(waitMsFor(ttlMs), options, closing.signal);
  const { mvcc, alarms } = replica.machine;
  // The forced start has verified this member's store, and has removed every member that it could differ from.
  for (const alarm of alarms.list().filter(({ type }) => type === "corrupt"))
    await proposeWithRetries(replica, { kind: "alarm", alarm, isRaised: false }, options);
  const previous = mvcc.currentRevision;
  const revision = previous + chooseBump(previous, options);
  const lockLeaseIds = longLocks.map(({ id }) => id);
  await proposeWithRetries(replica, { kind: "revision-bump", revision, sessionTtlSeconds, lockLeaseIds }, options);
  logger.log("warn", "revoked the sessions of the old cluster, bumped the revision and compacted the history", {
    "previous-revision": previous,
    revision: mvcc.currentRevision,
  });
}

/** Returns the leases above `sessionTtlSeconds` that have held a lock, longest first. */
async function findLongLocks(
  { machine: { leases, mvcc } }: Replica,
  sessionTtlSeconds: number,
  clock: Clock,
  signal: AbortSignal,
): Promise<readonly Lease[]> {
  const long = [...leases.list()].filter(({ ttlSeconds }) => ttlSeconds > sessionTtlSeconds);
  if (long.length === 0) return [];
  const steps = findLockLeases(mvcc.backend, leases);
  for (;;) {
    const step = steps.next();
    if (step.done) return long.filter(({ id }) => step.value.has(id)).sort((a, b) => b.ttlSeconds - a.ttlSeconds);
    await nextTurn(clock);
    signal.throwIfAborted();
  }
}

function chooseBump(revision: number, { clock, logger }: ForceFenceOptions): number {
  try {
    return bumpOf(revision, "auto", clock.wallMs());
  } catch (error) {
    if (!(error instanceof RevisionError)) throw error;
    // An earlier restore may have put the revision ahead of a correct clock, and that must not prevent a recovery.
    logger.log("warn", "failed to derive a higher revision from the clock; using a fixed bump", {
      bump: fallbackBump,
      advice: "Check this machine's clock, and save a new backup: the restore of an older one could reuse revisions.",
    });
    return fallbackBump;
  }
}
