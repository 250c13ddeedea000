// Helpers for the queue tests.
import assert from "node:assert/strict";
import type { Queue } from "../../recipes/index.ts";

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
