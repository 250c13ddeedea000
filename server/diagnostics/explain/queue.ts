// A work queue: how many items it has and where they stand, who works, and what failed.
import { Queue } from "../../../recipes/index.ts";
import { QueueLayout } from "../../../recipes/queue/layout.ts";
import { bytes } from "../../../sdk/index.ts";
import { shellQuotePositional } from "../../lib/shell-quote.ts";
import { type Finding, finding } from "../finding.ts";
import { type Explanation, holderOf, type Look, type Party, partyOf, secondsSince, toldMax } from "./explanation.ts";

const waitMs = 10_000;

/** `undefined` where the queue has no items. */
export async function explainQueue(look: Look): Promise<Explanation | undefined> {
  const { client, name, signal, nowMs } = look;
  const queue = new Queue(client, name);
  const items = await queue.inspect({ signal, timeout: waitMs });
  const { ready, claimed, delayed, deadLetters: poison } = items;
  if (ready + claimed + delayed + poison === 0) return undefined;
  const layout = new QueueLayout(name);
  const claims = await client.kv.list({ prefix: layout.claims }, { limit: toldMax, codec: bytes, signal });
  const workers = claims.items.map(({ key, leaseId, createRevision: token, value }) => {
    // A claim's label only tells it from others.
    const { label: _, ...info } = holderOf(value) ?? { host: undefined };
    return partyOf("present", { key, leaseId, token, info: info.host === undefined ? undefined : info });
  });
  const failed = await queue.deadLetters.list({ limit: toldMax, ...(signal === undefined ? {} : { signal }) });
  const [next] = await client.kv.keys({ prefix: layout.delayed }, { limit: 1, signal });
  const dueSeconds = next === undefined ? undefined : Math.max(0, layout.dueMsOf(next.key) - nowMs) / 1000;
  const findings = [
    finding("good", "queue.items", { name, ready, claimed, delayed, poison }),
    ...workers.map((worker) => workerFinding(worker, nowMs)),
    ...(ready > 0 && claimed === 0 ? [finding("warning", "queue.nobody", {})] : []),
    ...(dueSeconds === undefined ? [] : [finding("note", "queue.due", { dueSeconds })]),
    ...failed.map(({ id, failures, reason }) =>
      finding(
        "warning",
        "queue.poison",
        { failures, reason },
        `quorate get ${shellQuotePositional(layout.reasonKey(id))}`,
      ),
    ),
  ];
  return { kind: "queue", name, isThere: true, findings, parties: workers, items };
}

function workerFinding({ who, since }: Party, nowMs: number): Finding {
  const workedSeconds = secondsSince(since, nowMs);
  return workedSeconds === undefined
    ? finding("note", "queue.silentWorker", { who })
    : finding("note", "queue.worker", { who, workedSeconds });
}
