// Pauses and resumes a queue. A search finds nothing while the pause key exists. Pausing also rewrites the layout's marker,
// which fails the claims of all earlier searches, even one that arrives after the queue is resumed.

import { parseFields } from "../../lib/text/json-fields.ts";
import { type CallOptions, compare, type KeyValue, op, QuorateError } from "../../sdk/index.ts";
import { checkCallOptions } from "../../sdk/internal/options.ts";
import { type Authorship, readVerifiedUsers } from "../internal/authorship.ts";
import { decodeOrder, toOrder } from "../internal/order.ts";
import { backoff, readTxn, retryRead, type WaitDeadline, waitForCluster } from "../internal/waiting.ts";
import { lenientText, parseHolder } from "../ownership/contenders.ts";
import { cleanUpSoon } from "./cleanup.ts";
import { connectedWriter, type QueueContext } from "./context.ts";
import type { QueueLayout } from "./layout.ts";
import { checkRevisionLimit, commitRemoval, type RevisionLimit } from "./lookup.ts";

/** The pause of a {@link Queue}. */
export interface QueuePause extends Authorship {
  /** The name of who paused the queue, in their own words. It is not authenticated. */
  readonly by: string;
  /** When, by that caller's clock; `undefined` if the record is malformed. */
  readonly at: Date | undefined;
  /** Why, if the caller gave a reason. */
  readonly reason: string | undefined;
  /** The revision that stored the pause. */
  readonly revision: bigint;
}

export type PauseOptions = CallOptions & { readonly by?: string | undefined; readonly reason?: string | undefined };

/** Returns whether the value of a claim shows that its consumer obeys a pause. */
export const obeysPause = (claim: string): boolean => parseFields(claim)["obeysPause"] === true;

export const toPause = ({ value, modRevision }: KeyValue<string>): QueuePause => ({
  ...decodeOrder(value),
  revision: modRevision,
});

async function readPause({ client }: QueueContext, layout: QueueLayout, deadline: WaitDeadline) {
  const [stored] = (await readTxn(client, deadline, [op.get(layout.pause, { codec: lenientText })])).responses;
  return stored && toPause(stored);
}

export function getPause(context: QueueContext, options: CallOptions): Promise<QueuePause | undefined> {
  return waitForCluster(context.client, `queue ${context.name}`, options, async (deadline) => {
    const layout = await context.layout.get("read", deadline);
    const pause = await readPause(context, layout, deadline);
    if (pause === undefined) return undefined;
    const writes = [{ key: layout.pause, revision: pause.revision }];
    const userAt = await retryRead(deadline, (signal) => readVerifiedUsers(context.client, writes, signal));
    return { ...pause, ...userAt(pause.revision) };
  });
}

export async function pauseQueue(context: QueueContext, options: PauseOptions): Promise<boolean> {
  const { client, name } = context;
  const call = checkCallOptions(options, ["by", "reason"]);
  const record = JSON.stringify(await toOrder(client, options));
  return waitForCluster(client, `queue ${name}`, call, async (deadline) => {
    for (let attempt = 1; ; attempt++) {
      const layout = await context.layout.get("write", deadline);
      await checkConsumers(context, layout, deadline);
      const writer = await connectedWriter(context, layout, deadline);
      const conditions = [layout.ifMarked, compare(layout.pause).missing()];
      const writes = [op.put(layout.pause, record), op.put(layout.marker, "")];
      const result = await writer.write({ conditions, writes, otherwise: [op.keys(layout.pause)] }, deadline);
      if (result.kind === "written") return true;
      if (result.kind === "rejected" && result.responses.flat().length > 0) return false;
      context.layout.invalidate();
      await backoff(client, attempt, deadline.signal);
    }
  });
}

export async function resumeQueue(context: QueueContext, options: CallOptions & RevisionLimit): Promise<boolean> {
  const { client, name } = context;
  const { call, maxRevision } = checkRevisionLimit(options);
  return waitForCluster(client, `queue ${name}`, call, async (deadline) => {
    const layout = await context.layout.get("read", deadline);
    for (let attempt = 1; ; attempt++) {
      const pause = await readPause(context, layout, deadline);
      if (pause === undefined || pause.revision > maxRevision) return false;
      const conditions = [compare(layout.pause).modRevision("==", pause.revision)];
      if (await commitRemoval(context, layout, { conditions, writes: [op.delete(layout.pause)] }, deadline))
        return true;
      await backoff(client, attempt, deadline.signal);
    }
  }).finally(() => cleanUpSoon(context));
}

/** A consumer is known only while it holds an item. */
async function checkConsumers({ client, name }: QueueContext, layout: QueueLayout, deadline: WaitDeadline) {
  const read = op.list({ prefix: layout.claims }, { codec: lenientText });
  const [claims] = (await readTxn(client, deadline, [read])).responses;
  for (const { value } of claims.items) {
    const holder = obeysPause(value) ? undefined : parseHolder(value);
    if (holder === undefined) continue;
    const cause = `the consumer on ${holder.host} (pid ${holder.pid}) would ignore it; upgrade its quorate-client`;
    throw new QuorateError("FAILED_PRECONDITION", `failed to pause queue ${name}: ${cause}`);
  }
}
