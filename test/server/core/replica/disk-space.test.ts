// When a volume counts as full, and when its reserve file exists.
import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLogger } from "../../../../lib/log/logger.ts";
import { createRandom } from "../../../../lib/seeded-random.ts";
import { DiskSpace } from "../../../../server/core/replica/disk-space.ts";
import { MemoryDisk } from "../../../../server/testing/memory-disk.ts";
import { VirtualClock } from "../../../support/virtual-clock.ts";

/** A volume of 64 units has a reserve of 16 and a margin of 4. */
const unit = 16 * 1024;

function scene(capacityBytes = 64 * unit) {
  const disk = new MemoryDisk({ random: createRandom(1), capacityBytes });
  disk.makeDir("/member");
  const clock = new VirtualClock();
  const backend = { memoryBytes: 0, freePageBytes: 0, sizeBytes: () => ({ total: backend.freePageBytes, inUse: 0 }) };
  const open = (): DiskSpace =>
    new DiskSpace({
      ...{ disk, dir: "/member", backend, clock, logger: silentLogger },
      isWriteFailing: () => false,
      onFull: () => undefined,
    });
  /** Lets other files occupy `units`, runs a check, and returns whether the disk is full and the size of the reserve. */
  const occupy = async (space: DiskSpace, units: number): Promise<[isFull: boolean, reserveUnits: number]> => {
    disk.remove("/other");
    await disk.open("/other", "create").write(Buffer.alloc(units * unit), 0);
    space.check();
    await clock.settle();
    return [space.isFull, disk.usedBytes / unit - units];
  };
  return { disk, backend, open, occupy };
}

test("the disk is full below the reserve plus a margin, and until twice the margin is free", async () => {
  const { open, occupy } = scene();
  const space = open();
  assert.deepEqual(await occupy(space, 0), [false, 16]);
  assert.deepEqual(await occupy(space, 44), [false, 16]);
  assert.deepEqual(await occupy(space, 45), [true, 0]);
  assert.deepEqual(await occupy(space, 41), [true, 0]);
  assert.deepEqual(await occupy(space, 40), [false, 16]);
});

test("unflushed rows count as used, and free pages of the store as free, except for the WAL", async () => {
  const { backend, open, occupy } = scene();
  const space = open();
  backend.memoryBytes = 45 * unit;
  assert.deepEqual(await occupy(space, 0), [true, 0]);
  backend.freePageBytes = 100 * unit;
  assert.deepEqual(await occupy(space, 56), [false, 0]);
  assert.deepEqual(await occupy(space, 61), [true, 0]);
});

test("a restarted member counts the reserve that it finds, and releases it on a full disk", async () => {
  const { open, occupy } = scene();
  await occupy(open(), 0);
  assert.deepEqual(await occupy(open(), 44), [false, 16]);
  assert.deepEqual(await occupy(open(), 48), [true, 0]);
});

test("a defragmentation may use the reserve", async () => {
  const { open, occupy } = scene();
  const space = open();
  await occupy(space, 0);
  await space.withReserve(async () => assert.deepEqual(await occupy(space, 0), [false, 0]));
  assert.deepEqual(await occupy(space, 0), [false, 16]);
});

test("a volume with ample free space has no reserve file", async () => {
  const { open, occupy } = scene(2 ** 40);
  assert.deepEqual(await occupy(open(), 0), [false, 0]);
});

test("a file system that reports no size is not full", async () => {
  const { disk, backend, open, occupy } = scene();
  Object.assign(disk, { totalBytes: () => 0, freeBytes: () => 0 });
  backend.memoryBytes = unit;
  assert.deepEqual(await occupy(open(), 0), [false, 0]);
});
