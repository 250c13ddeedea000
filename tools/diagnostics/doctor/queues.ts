// Finds the items of a queue that make no progress.

import { shellQuotePositional } from "../../../lib/text/shell-quote.ts";
import { longWaitMs, type QueueClaim, type QueueState, readQueueState } from "../../../recipes/for-tools.ts";
import { readAttributions } from "../attribution.ts";
import { hasCode } from "../client-errors.ts";
import { describeHolder, type ExplainContext } from "../explain/explanation.ts";
import { type Finding, finding } from "../finding.ts";

/** Reports the item that has been processed for longest, the one that has waited for longest, and dead letters. */
export async function checkQueueProgress(context: ExplainContext): Promise<readonly Finding[]> {
  const { client, name, signal } = context;
  try {
    const state = await readQueueState(client, name, 1, { signal });
    const count = state.deadLetterCount;
    const advice = `quorate explain queue ${shellQuotePositional(name)}`;
    return [
      ...state.claims.flatMap((claim) => slowFindings(context, claim)),
      ...(await waitingFindings(context, state)),
      ...(count === 0 ? [] : [finding("warning", "queue.deadLetters", { name, count }, advice)]),
    ];
  } catch (error) {
    if (!hasCode(error, "FAILED_PRECONDITION")) throw error;
    return [finding("warning", "queue.unusable", { name, reason: error.message })];
  }
}

function slowFindings(
  { name, nowMs }: ExplainContext,
  { info, leaseId, overdueAfterMs }: QueueClaim,
): readonly Finding[] {
  const workedMs = nowMs - (info?.requestedAt.getTime() ?? nowMs);
  if (info === undefined || workedMs < overdueAfterMs) return [];
  return [
    finding("warning", "queue.slow", { name, who: describeHolder(info, leaseId), workedSeconds: workedMs / 1000 }),
  ];
}

async function waitingFindings(
  { client, name, signal, nowMs }: ExplainContext,
  { waiting: { oldest, dueMs }, claims }: QueueState,
): Promise<readonly Finding[]> {
  const changes = oldest === undefined ? [] : [{ key: oldest.keyBytes, revision: Number(oldest.createRevision) }];
  const [stored] = (await readAttributions(client, changes, signal)).values();
  const waitedMs = nowMs - Math.min(dueMs, stored === undefined ? nowMs : Date.parse(stored.time));
  if (waitedMs >= longWaitMs) return [finding("warning", "queue.waiting", { name, waitedSeconds: waitedMs / 1000 })];
  // etcd does not record when a key was written, and compaction removes that record.
  const isAgeUnknown = oldest !== undefined && stored === undefined;
  return isAgeUnknown && claims.length === 0 ? [finding("warning", "queue.idle", { name })] : [];
}
