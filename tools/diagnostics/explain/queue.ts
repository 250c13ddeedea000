// Explains a work queue: item counts, active consumers and dead letters.

import { shellQuotePositional } from "../../../lib/text/shell-quote.ts";
import { Queue, readQueueState } from "../../../recipes/for-tools.ts";
import { type Finding, finding } from "../finding.ts";
import {
  type ExplainContext,
  type Explanation,
  maxListed,
  type Participant,
  participantOf,
  secondsSince,
} from "./explanation.ts";

const waitMs = 10_000;

/** `undefined` where the queue has no items. */
export async function explainQueue(context: ExplainContext): Promise<Explanation | undefined> {
  const { client, name, signal, nowMs } = context;
  const queue = new Queue(client, name);
  const items = await queue.inspect({ signal, timeout: waitMs });
  const { ready, claimed, delayed, deadLetters } = items;
  if (ready + claimed + delayed + deadLetters === 0) return undefined;
  const state = await readQueueState(client, name, maxListed, { signal, timeout: waitMs });
  const workers = state.claims.map((claim) => participantOf("present", claim));
  const dueSeconds = state.firstDueMs === undefined ? undefined : Math.max(0, state.firstDueMs - nowMs) / 1000;
  const unlisted = deadLetters - state.deadLetters.length;
  const findings = [
    finding("good", "queue.items", { name, ready, claimed, delayed, deadLetters }),
    ...workers.map((worker) => workerFinding(worker, nowMs)),
    ...(ready > 0 && claimed === 0 ? [finding("warning", "queue.idle", { name })] : []),
    ...(dueSeconds === undefined ? [] : [finding("note", "queue.due", { dueSeconds })]),
    ...state.deadLetters.map(({ record: { failures }, reason, reasonKey }) =>
      finding("warning", "queue.deadLetter", { failures, reason }, `quorate get ${shellQuotePositional(reasonKey)}`),
    ),
    ...(unlisted > 0 ? [finding("note", "queue.moreDeadLetters", { count: unlisted })] : []),
  ];
  return { kind: "queue", name, isThere: true, findings, parties: workers, items };
}

function workerFinding({ who, since }: Participant, nowMs: number): Finding {
  const workedSeconds = secondsSince(since, nowMs);
  return workedSeconds === undefined
    ? finding("note", "queue.anonymousWorker", { who })
    : finding("note", "queue.worker", { who, workedSeconds });
}
