// A slow reader gets every chunk in order, and holds the source only for the spool delay.
import assert from "node:assert/strict";
import { test } from "node:test";
import { createRandom } from "../../../lib/seeded-random.ts";
import { Spool, spoolDelayMs } from "../../../server/lib/spool.ts";
import { MemoryDisk, type MemoryDiskOptions } from "../../../server/testing/memory-disk.ts";
import { VirtualClock } from "../../support/virtual-clock.ts";

const texts = Array.from({ length: 10 }, (_, i) => String(i).repeat(1 + ((i * 7) % 5)));

/** The source reuses one buffer, like a dump. */
function setUp(diskOptions: Partial<MemoryDiskOptions> = {}, failure?: Error) {
  const clock = new VirtualClock();
  const disk = new MemoryDisk({ random: createRandom(1), ...diskOptions });
  const source = { produced: 0, releases: 0 };
  async function* chunks(): AsyncIterable<Uint8Array> {
    const memory = Buffer.alloc(8);
    for (const text of texts) {
      source.produced++;
      yield memory.subarray(0, memory.write(text));
    }
    if (failure !== undefined) throw failure;
  }
  const release = async (): Promise<void> => void source.releases++;
  const spool = new Spool({ chunks: chunks(), release }, { disk, dir: "/", path: "/spool", clock });
  const reader = spool.chunks()[Symbol.asyncIterator]();
  const read = async (count = Number.POSITIVE_INFINITY): Promise<string[]> => {
    const found: string[] = [];
    while (found.length < count) {
      const [next] = await Promise.all([reader.next(), clock.settle()]);
      if (next.done) break;
      found.push(Buffer.from(next.value).toString());
    }
    return found;
  };
  return { clock, disk, source, spool, read };
}

test("a fast reader is served with backpressure and without a file", async () => {
  const { source, read } = setUp({ schedule: () => assert.fail("the disk was used") });
  assert.deepEqual(await read(2), texts.slice(0, 2));
  assert.deepEqual(source, { produced: 3, releases: 0 });
  assert.deepEqual(await read(), texts.slice(2));
  assert.equal(source.releases, 1);
});

test("after the delay the source is released, wherever the reader is", async () => {
  for (let count = 0; count < texts.length; count++) {
    const { clock, disk, source, spool, read } = setUp();
    const first = await read(count);
    await clock.advance(spoolDelayMs);
    assert.equal(source.releases, 1);
    assert.deepEqual(disk.list("/"), []);
    assert.deepEqual([...first, ...(await read())], texts);
    await spool.close(new Error("closed"));
    assert.equal(source.releases, 1);
  }
});

test("without disk space the reader continues from the source", async () => {
  let writes = 0;
  for (const disk of [{ capacityBytes: 1000 }, { faultOf: () => (++writes > 3 ? ("ENOSPC" as const) : undefined) }]) {
    const { clock, source, read } = setUp(disk);
    const first = await read(2);
    await clock.advance(spoolDelayMs);
    assert.equal(source.releases, 0);
    assert.deepEqual([...first, ...(await read())], texts);
    assert.equal(source.releases, 1);
  }
});

test("a failure of the source or the disk, or closing, fails the reader and releases the source", async () => {
  const [broken, faulty, closed] = [setUp({}, new Error("broken")), setUp({ faultOf: () => "EIO" }), setUp()];
  await assert.rejects(broken.read(), /broken/);
  await faulty.clock.advance(spoolDelayMs);
  await assert.rejects(faulty.read(), { code: "EIO" });
  await closed.spool.close(new Error("closed"));
  await assert.rejects(closed.read(), /closed/);
  for (const { source } of [broken, faulty, closed]) assert.equal(source.releases, 1);
});
