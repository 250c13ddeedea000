// Finds the items of a queue that make no progress.

import { shellQuote } from "../../../lib/text/shell-quote.ts";
import { sleep } from "../../../lib/time/timers.ts";
import {
  describeAuthor,
  longWaitMs,
  type QueueClaim,
  type QueueState,
  readQueueState,
} from "../../../recipes/for-tools.ts";
import { readAttributions } from "../attribution.ts";
import { hasCode } from "../client-errors.ts";
import { describeHolder, type ExplainContext } from "../explain/explanation.ts";
import { type Finding, finding } from "../finding.ts";

/** A consumer that is running claims a new item well within this time. */
const pickUpMs = 500;

/** Returns `quorate queue <words>` with its arguments, which may start with a dash. */
export const queueCommand = (words: string, ...args: readonly string[]): string =>
  ["quorate queue", words, ...(args.some((arg) => arg.startsWith("-")) ? ["--"] : []), ...args.map(shellQuote)].join(
    " ",
  );

export const listDeadLetters = (name: string): string => queueCommand("items --state=dead", name);

/** Whether an item is available while no consumer holds any. */
export const isUnattended = ({ waiting, claims, pause }: QueueState, nowMs: number): boolean =>
  pause === undefined && claims.length === 0 && (waiting.oldest !== undefined || waiting.dueMs <= nowMs);

export function pauseFindings(name: string, { pause, claims }: QueueState): readonly Finding[] {
  if (pause === undefined) return [];
  const author = describeAuthor(pause, pause.by);
  const by = pause.reason === undefined ? author : `${author}: ${pause.reason}`;
  const ignoring = claims.find(({ obeysPause }) => !obeysPause);
  const who = ignoring && describeHolder(ignoring.info, ignoring.leaseId);
  return [
    finding("note", "queue.paused", { name, by }, queueCommand("resume", name)),
    ...(who === undefined ? [] : [finding("warning", "queue.pauseIgnored", { name, who })]),
  ];
}

/** Reports a pause, the item that has been processed for longest, items that wait, and dead letters. */
export async function checkQueueProgress(context: ExplainContext): Promise<readonly Finding[]> {
  const { client, name, signal } = context;
  try {
    const state = await readQueueState(client, name, 1, { signal });
    const count = state.deadLetterCount;
    return [
      ...pauseFindings(name, state),
      ...state.claims.flatMap((claim) => slowFindings(context, claim)),
      ...(await waitingFindings(context, state)),
      ...(count === 0 ? [] : [finding("warning", "queue.deadLetters", { name, count }, listDeadLetters(name))]),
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
  state: QueueState,
): Promise<readonly Finding[]> {
  if (state.pause !== undefined) return [];
  const { oldest, dueMs } = state.waiting;
  const changes = oldest === undefined ? [] : [{ key: oldest.keyBytes, revision: Number(oldest.createRevision) }];
  // etcd does not record when a key was written, and compaction removes that record.
  const [stored] = (await readAttributions(client, changes, signal)).values();
  const waitedMs = nowMs - Math.min(dueMs, stored === undefined ? nowMs : Date.parse(stored.time));
  if (isUnattended(state, nowMs)) {
    // A consumer is seen only while it holds an item, so one that is running must have had the time to claim this one.
    const isAgeKnown = oldest === undefined || stored !== undefined;
    if (isAgeKnown && waitedMs < pickUpMs) await sleep(client.clock, pickUpMs - Math.max(0, waitedMs), signal);
    const later = await readQueueState(client, name, 1, { signal });
    const isSame = later.waiting.oldest?.key === oldest?.key && later.waiting.dueMs === dueMs;
    if (isSame && isUnattended(later, nowMs)) return [finding("warning", "queue.idle", { name })];
  }
  return waitedMs < longWaitMs ? [] : [finding("warning", "queue.waiting", { name, waitedSeconds: waitedMs / 1000 })];
}
