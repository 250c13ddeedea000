// Tests the preallocation of WAL segments on a failing disk.
import assert from "node:assert/strict";
import { test } from "node:test";
import { type StructuredLogger, silentLogger } from "../../../../lib/log/logger.ts";
import { createRandom } from "../../../../lib/seeded-random.ts";
import { SegmentPool } from "../../../../server/core/wal/segment-pool.ts";
import { MemoryDisk } from "../../../../server/testing/memory-disk.ts";
import { VirtualClock } from "../../../support/virtual-clock.ts";

test("an I/O error while preallocation waits for space does not leave the disk reported as full", async () => {
  let fault: "ENOSPC" | "EIO" | undefined = "ENOSPC";
  const disk = new MemoryDisk({
    random: createRandom(1),
    faultOf: ({ kind }) => (kind === "write" ? fault : undefined),
  });
  disk.makeDir("/log");
  const clock = new VirtualClock();
  const logged: string[] = [];
  const logger: StructuredLogger = { ...silentLogger, log: (_level, message) => logged.push(message) };
  const pool = new SegmentPool({ disk, dir: "/log", clock, logger, segmentBytes: 4096 });
  pool.prepare();
  await clock.advance(100);
  assert.equal(pool.isOutOfSpace, true);

  fault = "EIO";
  await clock.advance(1000);
  assert.equal(pool.isOutOfSpace, false);
  assert.match(logged.join("\n"), /failed to preallocate the next WAL segment: .*EIO/);
  // An error that persists is reported when the segment is needed, and one that has passed does no harm.
  await assert.rejects(pool.take(Buffer.from("header"), 2, 0), { code: "EIO" });
  fault = undefined;
  const { file } = await pool.take(Buffer.from("header"), 2, 0);
  await file.close();
  await pool.close();
});
