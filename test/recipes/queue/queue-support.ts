// Helpers for the queue tests.
import assert from "node:assert/strict";
import { openSession, Queue } from "../../../recipes/index.ts";
import type { Client } from "../../../sdk/index.ts";

export const emptyCounts = { ready: 0, delayed: 0, claimed: 0, deadLetters: 0 } as const;

/** Takes and acknowledges items, and asserts that exactly `expected` are available, in that order. */
export async function assertDelivers(queue: Queue, expected: readonly string[]): Promise<void> {
  for (const value of expected) {
    const item = await queue.take({ timeout: "60s" });
    assert.equal(item.value, value);
    await item.done();
  }
  await assert.rejects(queue.take({ timeout: 0 }), { code: "TIMEOUT" });
}

/** Claims `count` items and lets their session expire. */
export async function crash(client: Client, name: string, count: number): Promise<void> {
  const session = await openSession(client, { ttl: "60s" });
  const queue = new Queue(client, name, { session });
  for (let taken = 0; taken < count; taken++) await queue.take();
  await client.lease.revoke(session.id);
}
