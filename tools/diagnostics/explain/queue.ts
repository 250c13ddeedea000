// Explains a work queue: item counts, active consumers and dead letters.

import { Queue, readQueueState } from "../../../recipes/for-tools.ts";
import { isUnattended, listDeadLetters, pauseFindings, queueCommand } from "../doctor/queues.ts";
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

/** `undefined` where the queue has no items and is not paused. */
export async function explainQueue(context: ExplainContext): Promise<Explanation | undefined> {
  const { client, name, signal, nowMs } = context;
  const queue = new Queue(client, name);
  const items = await queue.inspect({ signal, timeout: waitMs });
  const { ready, claimed, delayed, deadLetters } = items;
  const state = await readQueueState(client, name, maxListed, { signal, timeout: waitMs });
  if (ready + claimed + delayed + deadLetters === 0 && state.pause === undefined) return undefined;
  const dead = await queue.deadLetters.list({ limit: maxListed, signal, timeout: waitMs });
  const workers = state.claims.map((claim) => participantOf("present", claim));
  const dueSeconds = state.firstDueMs === undefined ? undefined : Math.max(0, state.firstDueMs - nowMs) / 1000;
  const unlisted = deadLetters - dead.length;
  const findings = [
    finding("good", "queue.items", { name, ready, claimed, delayed, deadLetters }),
    ...workers.map((worker) => workerFinding(worker, nowMs)),
    ...pauseFindings(name, state),
    ...(isUnattended(state, nowMs) ? [finding("warning", "queue.idle", { name })] : []),
    ...(dueSeconds === undefined ? [] : [finding("note", "queue.due", { dueSeconds })]),
    ...dead.map(({ id, failures, reason }) =>
      finding("warning", "queue.deadLetter", { id, failures, reason }, queueCommand("show", name, id)),
    ),
    ...(unlisted > 0 ? [finding("note", "queue.moreDeadLetters", { count: unlisted }, listDeadLetters(name))] : []),
  ];
  return { kind: "queue", name, isThere: true, findings, parties: workers, items };
}

function workerFinding({ who, since }: Participant, nowMs: number): Finding {
  const workedSeconds = secondsSince(since, nowMs);
  return workedSeconds === undefined
    ? finding("note", "queue.anonymousWorker", { who })
    : finding("note", "queue.worker", { who, workedSeconds });
}
