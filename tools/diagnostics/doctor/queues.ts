// Finds the items of a queue that make no progress.

import { overdueAfterMs } from "../../../recipes/internal/run-monitor.ts";
import { waitForCluster } from "../../../recipes/internal/waiting.ts";
import { longWaitMs, readWaitingItems } from "../../../recipes/queue/backlog-monitor.ts";
import type { QueueLayout } from "../../../recipes/queue/layout.ts";
import { StoredLayout } from "../../../recipes/queue/stored-layout.ts";
import { bytesCodec, type KeyValue, QuorateError } from "../../../sdk/index.ts";
import { shellQuotePositional } from "../../../server/lib/shell-quote.ts";
import { readAttributions } from "../attribution.ts";
import { describeHolder, type ExplainContext, holderOf, textOf } from "../explain/explanation.ts";
import { type Finding, finding } from "../finding.ts";

/** Reports the item that has been processed for longest, the one that has waited for longest, and dead letters. */
export function checkQueueProgress(context: ExplainContext): Promise<readonly Finding[]> {
  const { client, name, signal } = context;
  return waitForCluster(client, `queue ${name}`, { signal }, async (deadline) => {
    const layout = await new StoredLayout(client, name).get("read", deadline);
    const limited = { ...context, signal: deadline.signal };
    const claims = await readOldestClaims(limited, layout);
    return [
      ...slowFindings(context, claims),
      ...(await waitingFindings(limited, layout, claims.length > 0)),
      ...(await deadLetterFindings(limited, layout)),
    ];
  }).catch((error) => {
    if (!(error instanceof QuorateError) || error.code !== "FAILED_PRECONDITION") throw error;
    return [finding("warning", "queue.unusable", { name, reason: error.message })];
  });
}

async function readOldestClaims({ client, signal }: ExplainContext, layout: QueueLayout) {
  const first = { sort: { by: "createRevision" }, limit: 1, codec: bytesCodec } as const;
  return (await client.kv.list({ prefix: layout.claims }, { ...first, signal })).items;
}

function slowFindings({ name, nowMs }: ExplainContext, claims: readonly KeyValue<Uint8Array>[]): readonly Finding[] {
  return claims.flatMap(({ value, leaseId }) => {
    const holder = holderOf(value);
    const workedMs = nowMs - (holder?.requestedAt.getTime() ?? nowMs);
    if (holder === undefined || workedMs < overdueAfterMs(runTimeoutMsOf(value))) return [];
    // A claim's label is only a unique ID, so it is not displayed.
    const { label: _, ...info } = holder;
    return [
      finding("warning", "queue.slow", { name, who: describeHolder(info, leaseId), workedSeconds: workedMs / 1000 }),
    ];
  });
}

/** `claim` must be a JSON object, as every value that has a holder is. */
function runTimeoutMsOf(claim: Uint8Array): number | undefined {
  const { runTimeoutMs } = JSON.parse(textOf(claim)) as { readonly runTimeoutMs?: unknown };
  return typeof runTimeoutMs === "number" ? runTimeoutMs : undefined;
}

async function waitingFindings(
  { client, name, signal, nowMs }: ExplainContext,
  layout: QueueLayout,
  hasWorkers: boolean,
): Promise<readonly Finding[]> {
  const { oldest, dueMs } = await readWaitingItems(client, layout, signal);
  const changes = oldest === undefined ? [] : [{ key: oldest.keyBytes, revision: Number(oldest.createRevision) }];
  const [stored] = (await readAttributions(client, changes, signal)).values();
  const waitedMs = nowMs - Math.min(dueMs, stored === undefined ? nowMs : Date.parse(stored.time));
  if (waitedMs >= longWaitMs) return [finding("warning", "queue.waiting", { name, waitedSeconds: waitedMs / 1000 })];
  // etcd does not record when a key was written, and compaction removes that record.
  const isAgeUnknown = oldest !== undefined && stored === undefined;
  return isAgeUnknown && !hasWorkers ? [finding("warning", "queue.idle", { name })] : [];
}

async function deadLetterFindings({ client, name, signal }: ExplainContext, layout: QueueLayout) {
  const count = await client.kv.count({ prefix: layout.deadLetters }, { signal });
  const advice = `quorate explain queue ${shellQuotePositional(name)}`;
  return count === 0 ? [] : [finding("warning", "queue.deadLetters", { name, count }, advice)];
}
