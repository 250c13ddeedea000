// The warning about followers that exceed WAL retention.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { StructuredLogger } from "../../../../lib/log/logger.ts";
import { silentLogger } from "../../../../lib/log/logger.ts";
import { WalRetention } from "../../../../server/core/replica/maintenance/wal-retention.ts";
import { VirtualClock } from "../../../support/virtual-clock.ts";

/**
 * Returns the warnings for a flushed index, the WAL's first index and a follower that needs the entries after `after`.
 */
function warningsOf({ flushed, first, after }: { flushed: number; first: number; after: number }): readonly unknown[] {
  const warnings: unknown[] = [];
  const logger: StructuredLogger = {
    ...silentLogger,
    log: (level, _message, fields) => level === "warn" && warnings.push(fields),
  };
  const release = new WalRetention({
    wal: { release: async () => undefined, firstIndex: () => first, isShort: false },
    node: { straggler: { id: 2n, after } },
    clock: new VirtualClock(),
    logger,
    catchUpEntries: 5000,
    storeBytes: () => 0,
    isLowOnSpace: () => false,
    isDiskFull: () => false,
    onFailed: (error) => assert.fail(String(error)),
  });
  release.onFlushed(flushed);
  release.close();
  return warnings;
}

test("an up-to-date follower in a new cluster is not reported as lagging", () => {
  assert.deepEqual(warningsOf({ flushed: 200, first: 4, after: 200 }), []);
});

test("a follower that needs deleted entries is reported as lagging", () => {
  assert.equal(warningsOf({ flushed: 90_000, first: 80_000, after: 70_000 }).length, 1);
});
