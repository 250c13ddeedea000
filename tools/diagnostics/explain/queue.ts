// Explains a work queue: item counts, active consumers and dead letters.

import { Queue } from "../../../recipes/index.ts";
import { waitForCluster } from "../../../recipes/internal/waiting.ts";
import { readDeadLetters } from "../../../recipes/queue/dead-letter-queue.ts";
import { StoredLayout } from "../../../recipes/queue/stored-layout.ts";
import { bytesCodec } from "../../../sdk/index.ts";
import { shellQuotePositional } from "../../../server/lib/shell-quote.ts";
import { type Finding, finding } from "../finding.ts";
import {
  type ExplainContext,
  type Explanation,
  holderOf,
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
  const { claims, failed, dueMs } = await readState(context);
  const workers = claims.map(({ key, leaseId, createRevision: token, value }) => {
    // A claim's label is only a unique ID, so it is not displayed.
    const { label: _, ...info } = holderOf(value) ?? { host: undefined };
    return participantOf("present", { key, leaseId, token, info: info.host === undefined ? undefined : info });
  });
  const dueSeconds = dueMs === undefined ? undefined : Math.max(0, dueMs - nowMs) / 1000;
  const findings = [
    finding("good", "queue.items", { name, ready, claimed, delayed, deadLetters }),
    ...workers.map((worker) => workerFinding(worker, nowMs)),
    ...(ready > 0 && claimed === 0 ? [finding("warning", "queue.idle", { name })] : []),
    ...(dueSeconds === undefined ? [] : [finding("note", "queue.due", { dueSeconds })]),
    ...failed.map(({ record: { failures }, reason, reasonKey }) =>
      finding("warning", "queue.deadLetter", { failures, reason }, `quorate get ${shellQuotePositional(reasonKey)}`),
    ),
  ];
  return { kind: "queue", name, isThere: true, findings, parties: workers, items };
}

/** Reads the claims, the dead letters and the first due time. */
function readState({ client, name, signal }: ExplainContext) {
  return waitForCluster(client, `queue ${name}`, { signal, timeout: waitMs }, async (deadline) => {
    const layout = await new StoredLayout(client, name).get("read", deadline);
    const call = { signal: deadline.signal };
    const claims = await client.kv.list({ prefix: layout.claims }, { limit: maxListed, codec: bytesCodec, ...call });
    const [next] = await client.kv.keys({ prefix: layout.delayed }, { limit: 1, ...call });
    const failed = await readDeadLetters(client, layout, maxListed, deadline.signal);
    return { claims: claims.items, failed, dueMs: next && layout.dueMsOf(next.key) };
  });
}

function workerFinding({ who, since }: Participant, nowMs: number): Finding {
  const workedSeconds = secondsSince(since, nowMs);
  return workedSeconds === undefined
    ? finding("note", "queue.anonymousWorker", { who })
    : finding("note", "queue.worker", { who, workedSeconds });
}
