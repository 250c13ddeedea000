// Deletes the marker and the tail keys of an emptied queue. The transaction compares everything that it relies on, so it
// may arrive at any time. Adds and claims compare the marker, and a tail key is only a hint for producers.

import { type Client, compare, op } from "../../sdk/index.ts";
import { runDetached } from "../../sdk/internal/async-context.ts";
import { sharedState } from "../../sdk/internal/copies.ts";
import { reasonOf } from "../errors.ts";
import { cleanupTimeoutMs, readTxn, retry, waitForCluster } from "../internal/waiting.ts";
import type { QueueContext } from "./context.ts";
import { QueueLayout } from "./layout.ts";

/** A queue whose consumers keep up is empty after every item. */
const delayMs = 5000;

const takerCounts = (client: Client) => sharedState(client, "queue-takers", () => new Map<string, number>());

/** Records that a call has started or stopped waiting for an item, in any `Queue` object of the client. */
export function countTakers({ client, name }: QueueContext, change: 1 | -1): void {
  const counts = takerCounts(client);
  const count = (counts.get(name) ?? 0) + change;
  if (count === 0) counts.delete(name);
  else counts.set(name, count);
}

/** Checks the queue after {@link delayMs}, or when the client closes. A waiting consumer keeps its layout. */
export function cleanUpSoon(context: QueueContext): void {
  const { client, name, layout, warn } = context;
  const { cleanups } = client.work;
  const subject = `queue ${name}`;
  if (cleanups.has(subject) || client.isClosing || !layout.isRemovable) return;
  const run = async (): Promise<void> => {
    timer.cancel();
    cleanups.delete(subject);
    if (takerCounts(client).has(name) && !client.isClosing) return cleanUpSoon(context);
    await runDetached(() => deleteIfEmpty(context)).catch((error) => {
      if (!client.isClosing) warn(`failed to clean up ${subject}: ${reasonOf(error)}; no item is affected`, error);
    });
  };
  const timer = client.clock.setTimer(delayMs, run);
  cleanups.set(subject, run);
}

function deleteIfEmpty({ client, name }: QueueContext): Promise<void> {
  const own = new QueueLayout(name, "prefix", client.clock);
  const go = new QueueLayout(name, "go", client.clock);
  // Items and IDs sort before the marker. Without the marker, any key of the `go` layout would select that layout.
  const ranges = [own.ready, { from: own.state, to: own.marker }, { from: go.state, to: `${go.tails}:` }];
  const remove = client
    .txn()
    .if(...ranges.map((range) => compare(range).missing()))
    .then(op.delete(own.marker), op.delete({ prefix: own.tails }));
  return waitForCluster(client, `queue ${name}`, { timeout: cleanupTimeoutMs }, async (deadline) => {
    // A comparison would read a whole backlog on every member.
    const { responses } = await readTxn(client, deadline, ranges.map(op.count));
    if (responses.every((count) => count === 0)) await retry(deadline, (signal) => remove.commit({ signal }));
  });
}
