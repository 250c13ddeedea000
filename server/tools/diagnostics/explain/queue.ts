// Explains a work queue: item counts, active consumers and dead letters.
import { Queue } from "../../../../recipes/index.ts";
import { waitForCluster } from "../../../../recipes/internal/waiting.ts";
import { readDeadLetters } from "../../../../recipes/queue/dead-letter-queue.ts";
import { detectLayout } from "../../../../recipes/queue/layout-marker.ts";
import { bytesCodec } from "../../../../sdk/index.ts";
import { shellQuotePositional } from "../../../lib/shell-quote.ts";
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
  const call = { signal, timeout: waitMs };
  const layout = await detectLayout(client, name, call);
  const items = await new Queue(client, name, { keyLayout: layout.kind }).inspect(call);
  const { ready, claimed, delayed, deadLetters } = items;
  if (ready + claimed + delayed + deadLetters === 0) return undefined;
  const [claims, [firstDelayed], failed] = await waitForCluster(client, `queue ${name}`, call, ({ signal }) =>
    Promise.all([
      client.kv.list({ prefix: layout.claims }, { limit: maxListed, codec: bytesCodec, signal }),
      client.kv.keys({ prefix: layout.delayed }, { limit: 1, signal }),
      readDeadLetters(client, layout, maxListed, signal),
    ]),
  );
  const workers = claims.items.map(({ key, leaseId, createRevision: token, value }) => {
    // A claim's label is only a unique ID, so it is not displayed.
    const { label: _, ...info } = holderOf(value) ?? { host: undefined };
    return participantOf("present", { key, leaseId, token, info: info.host === undefined ? undefined : info });
  });
  const dueSeconds = firstDelayed && Math.max(0, layout.dueMsOf(firstDelayed.key) - nowMs) / 1000;
  const findings = [
    finding("good", "queue.items", { name, ready, claimed, delayed, deadLetters }),
    ...workers.map((worker) => workerFinding(worker, nowMs)),
    ...(ready > 0 && claimed === 0 ? [finding("warning", "queue.idle", {})] : []),
    ...(dueSeconds === undefined ? [] : [finding("note", "queue.due", { dueSeconds })]),
    ...failed.map(({ record: { failures }, reason, reasonKey }) =>
      finding("warning", "queue.deadLetter", { failures, reason }, `quorate get ${shellQuotePositional(reasonKey)}`),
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
