// Early compaction on a slow member, whose store is refilled by writes through the others during each compaction.
import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLogger } from "../../../../lib/log/logger.ts";
import { QuotaCompactor } from "../../../../server/core/replica/maintenance/quota-compactor.ts";
import { VirtualClock } from "../../../support/virtual-clock.ts";

/** The quota is 100 bytes. Resolves with the error code of a delayed write, and whether the alarm was raised. */
async function writeToFullStore(sizeAfter: (compactions: number) => number, isRefilled = true) {
  const position = { currentRevision: 10, compactRevision: 0, sweptRevision: 0, sweptSub: 0 };
  const mvcc = Object.assign(position, { position });
  let [compactions, hasAlarm] = [0, false];
  const compactor = new QuotaCompactor({
    mvcc,
    backend: { rowCount: (table) => (table === "events" ? 10 : 1) },
    clock: new VirtualClock(),
    logger: silentLogger,
    quotaBytes: 100,
    capacityBytes: () => 100,
    storeBytes: () => sizeAfter(compactions),
    hasAlarm: () => hasAlarm,
    compact: async () => {
      assert(++compactions < 100);
      if (isRefilled) mvcc.currentRevision++;
    },
    waitForFreedSpace: async () => undefined,
    raiseAlarm: async () => (hasAlarm = true),
    onFailed: (error) => assert.fail(error as Error),
  });
  assert(compactor.reclaim());
  return [await new Promise((resolve) => compactor.delay((error) => resolve(error?.code))), hasAlarm];
}

test("history that other members keep adding does not raise NOSPACE", async () => {
  assert.deepEqual(await writeToFullStore((count) => (count < 20 ? 101 : 85)), [undefined, false]);
});

test("NOSPACE is raised if the store keeps growing, or if compaction has no effect", async () => {
  assert.deepEqual(await writeToFullStore((count) => 100 + count), ["no-space", true]);
  assert.deepEqual(await writeToFullStore(() => 101, false), ["no-space", true]);
});

test("a slow member's occasional peaks do not add up to NOSPACE", async () => {
  const sizeAfter = (count: number) => (count < 20 ? 101 + 100 * (count % 2) : 85);
  assert.deepEqual(await writeToFullStore(sizeAfter), [undefined, false]);
});

/** A full store without history. Each flush returns the next of `sizes`; all but the last miss another compaction. */
async function writeAfterOtherCompactions(sizes: number[]) {
  const position = { currentRevision: 10, compactRevision: 10, sweptRevision: 10, sweptSub: 0 };
  let [sizeBytes, hasAlarm] = [110, false];
  const compactor = new QuotaCompactor({
    mvcc: Object.assign(position, { position }),
    backend: { rowCount: () => 0 },
    clock: new VirtualClock(),
    logger: silentLogger,
    quotaBytes: 100,
    capacityBytes: () => 100,
    storeBytes: () => sizeBytes,
    hasAlarm: () => hasAlarm,
    compact: async () => assert.fail("there is no history to compact"),
    waitForFreedSpace: async () => {
      sizeBytes = sizes.shift() ?? sizeBytes;
      if (sizes.length > 0) position.sweptRevision = position.compactRevision = ++position.currentRevision;
    },
    raiseAlarm: async () => (hasAlarm = true),
    onFailed: (error) => assert.fail(error as Error),
  });
  assert(compactor.reclaim());
  const code = await new Promise((resolve) => compactor.delay((error) => resolve(error?.code)));
  assert(!compactor.reclaim());
  return [code, hasAlarm];
}

test("NOSPACE is raised only once the size reflects the compactions of other members", async () => {
  assert.deepEqual(await writeAfterOtherCompactions([50]), [undefined, false]);
  assert.deepEqual(await writeAfterOtherCompactions([110, 110, 50]), [undefined, false]);
  assert.deepEqual(await writeAfterOtherCompactions([110, 105]), ["no-space", true]);
});
