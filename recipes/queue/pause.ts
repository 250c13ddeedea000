// Pauses and resumes a queue. A search finds nothing while the pause key exists. Pausing also rewrites the layout's marker,
// which fails the claims of all earlier searches, even one that arrives after the queue is resumed.

import { hostname } from "node:os";
import { parseFields } from "../../lib/text/json-fields.ts";
import { type CallOptions, compare, InvalidArgumentError, type KeyValue, op, QuorateError } from "../../sdk/index.ts";
import { checkCallOptions, checkType } from "../../sdk/internal/options.ts";
import { backoff, readTxn, type WaitDeadline, waitForCluster } from "../internal/waiting.ts";
import { lenientText, parseHolder } from "../ownership/contenders.ts";
import { cleanUpSoon } from "./cleanup.ts";
import { connectedWriter, type QueueContext } from "./context.ts";
import type { QueueLayout } from "./layout.ts";
import { checkRevisionLimit, commitRemoval, type RevisionLimit } from "./lookup.ts";

/** The pause of a {@link Queue}. */
export interface QueuePause {
  /** Who paused the queue, as stated by that caller. */
  readonly by: string;
  /** When, by that caller's clock; `undefined` if the record is malformed. */
  readonly at: Date | undefined;
  /** Why, if the caller gave a reason. */
  readonly reason: string | undefined;
  /** The revision that stored the pause. */
  readonly revision: bigint;
}

export type PauseOptions = CallOptions & { readonly by?: string | undefined; readonly reason?: string | undefined };

const maxTextLength = 200;

/** Returns whether the value of a claim shows that its consumer obeys a pause. */
export const obeysPause = (claim: string): boolean => parseFields(claim)["obeysPause"] === true;

/** Any value pauses the queue, so a malformed one is reported too. */
export function toPause({ value, modRevision }: KeyValue<string>): QueuePause {
  const { by, at, reason } = parseFields(value);
  return {
    by: typeof by === "string" ? by : "",
    at: typeof at === "string" && !Number.isNaN(Date.parse(at)) ? new Date(at) : undefined,
    reason: typeof reason === "string" ? reason : undefined,
    revision: modRevision,
  };
}

async function readPause({ client }: QueueContext, layout: QueueLayout, deadline: WaitDeadline) {
  const [stored] = (await readTxn(client, deadline, [op.get(layout.pause, { codec: lenientText })])).responses;
  return stored && toPause(stored);
}

export function getPause(context: QueueContext, options: CallOptions): Promise<QueuePause | undefined> {
  return waitForCluster(context.client, `queue ${context.name}`, options, async (deadline) =>
    readPause(context, await context.layout.get("read", deadline), deadline),
  );
}

export async function pauseQueue(context: QueueContext, options: PauseOptions): Promise<boolean> {
  const { client, name } = context;
  const call = checkCallOptions(options, ["by", "reason"]);
  const { by = `${hostname()} ${process.pid}`, reason } = options;
  checkText(by, "by");
  if (reason !== undefined) checkText(reason, "reason");
  const record = JSON.stringify({ by, at: new Date(client.clock.wallMs()), reason });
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

function checkText(text: string, option: string): void {
  checkType(text, "string", option);
  if (text.length <= maxTextLength) return;
  throw new InvalidArgumentError(`invalid ${option}: expected at most ${maxTextLength} characters, got ${text.length}`);
}
