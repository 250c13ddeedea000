// Explains a work queue: item counts, active consumers and dead letters.
import { Queue } from "../../../recipes/index.ts";
import { QueueLayout } from "../../../recipes/queue/layout.ts";
import { bytes } from "../../../sdk/index.ts";
import { shellQuotePositional } from "../../lib/shell-quote.ts";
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
  const layout = new QueueLayout(name);
  const claims = await client.kv.list({ prefix: layout.claims }, { limit: maxListed, codec: bytes, signal });
  const workers = claims.items.map(({ key, leaseId, createRevision: token, value }) => {
    // A claim's label is only a unique ID, so it is not displayed.
    const { label: _, ...info } = holderOf(value) ?? { host: undefined };
    return participantOf("present", { key, leaseId, token, info: info.host === undefined ? undefined : info });
  });
  const failed = await queue.deadLetters.list({ limit: maxListed, ...(signal === undefined ? {} : { signal }) });
  const [next] = await client.kv.keys({ prefix: layout.delayed }, { limit: 1, signal });
  const dueSeconds = next === undefined ? undefined : Math.max(0, layout.dueMsOf(next.key) - nowMs) / 1000;
  const findings = [
    finding("good", "queue.items", { name, ready, claimed, delayed, deadLetters }),
    ...workers.map((worker) => workerFinding(worker, nowMs)),
    ...(ready > 0 && claimed === 0 ? [finding("warning", "queue.idle", {})] : []),
    ...(dueSeconds === undefined ? [] : [finding("note", "queue.due", { dueSeconds })]),
    ...failed.map(({ id, failures, reason }) =>
      finding(
        "warning",
        "queue.deadLetter",
        { failures, reason },
        `quorate get ${shellQuotePositional(layout.reasonKey(id))}`,
      ),
    ),
  ];
  return { kind: "queue", name, isThere: true, findings, parties: workers, items };
}

function workerFinding({ who, since }: Participant, nowMs: number): Finding {
  const workedSeconds = secondsSince(since, nowMs);
  return workedSeconds === undefined
    ? finding("note", "queue.anonymousWorker", { who })
    : finding("note", "queue.worker", { who, workedSeconds });
}
