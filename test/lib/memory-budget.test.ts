import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryBudget } from "../../lib/memory-budget.ts";

test("a reservation succeeds exactly if its bytes are available, and sums tracked memory only above the minimum", (t) => {
  for (const minBytes of [0, 20, 60]) {
    for (const trackedBytes of [0, 70, 200]) {
      for (let bytes = 1; bytes <= 60; bytes++) {
        const total = new MemoryBudget(100);
        const tracked = t.mock.fn(() => trackedBytes);
        total.track(tracked);
        const connection = new MemoryBudget(55, new MemoryBudget(50, total, 0, minBytes));
        connection.reserve(5);
        const isAvailable = bytes <= connection.availableBytes;
        tracked.mock.resetCalls();
        assert.equal(connection.tryReserve(bytes), isAvailable);
        if (5 + bytes <= minBytes) assert.equal(tracked.mock.callCount(), 0);
      }
    }
  }
});
