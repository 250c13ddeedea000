// A snapshot arrives intact however it is split, and any corruption is detected, also after a restart.
import assert from "node:assert/strict";
import { test } from "node:test";
import { createRandom } from "../../../../lib/seeded-random.ts";
import { systemClock } from "../../../../lib/time/system-clock.ts";
import { SnapshotStore } from "../../../../server/core/wal/snapshot-store.ts";
import { MemoryDisk } from "../../../../server/testing/memory-disk.ts";

const id = { index: 9, term: 2 };
const path = "/snapshots/received-9-2.snapshot";

function setUp() {
  const disk = new MemoryDisk({ random: createRandom(1) });
  return { disk, store: new SnapshotStore(disk, "/snapshots", systemClock) };
}

async function copiesOf(chunks: AsyncIterable<Uint8Array>): Promise<Buffer[]> {
  const copies: Buffer[] = [];
  for await (const chunk of chunks) copies.push(Buffer.from(chunk));
  return copies;
}

function encode(store: SnapshotStore, chunks: readonly Buffer[], maxBytes: number): Promise<Buffer[]> {
  async function* source(): AsyncIterable<Uint8Array> {
    yield* chunks;
  }
  return copiesOf(store.send({ chunks: source(), release: async () => undefined }, 0).raw(maxBytes));
}

test("the file format does not change", async () => {
  const digest = "4b4dfb90f0b53d4dc6d867451f6199d206bdeab0269c05c4030e23cd0f9d9d34";
  const bytes = Buffer.concat(await encode(setUp().store, [Buffer.from("ab")], 1000));
  assert.equal(bytes.toString("hex"), `02000000616200000000${digest}`);
});

test("chunks can be read while they arrive, wherever the digest crosses a block boundary", async () => {
  for (const overhangBytes of [0, 1, 31, 32, 33]) {
    const { store } = setUp();
    const chunks = [Buffer.from("first"), Buffer.alloc(512 * 1024 - 49 + overhangBytes, "abc")];
    const incoming = store.receive(id);
    const early = copiesOf(incoming.unverifiedChunks(new AbortController().signal));
    for (const bytes of await encode(store, chunks, 100_000)) await incoming.addRaw(bytes);
    const file = await incoming.finishRaw();
    assert.equal(file.sizeBytes, 512 * 1024 + overhangBytes);
    assert.deepEqual([await early, await copiesOf(file.chunks())], [chunks, chunks]);
  }
});

test("a changed or missing byte is detected on arrival and after a restart", async () => {
  const { disk, store } = setUp();
  const intact = Buffer.concat(await encode(store, [Buffer.from("rows")], 1000));
  for (let at = 0; at < intact.length; at++) {
    for (const bytes of [intact.subarray(0, at), intact.map((byte, i) => (i === at ? byte ^ 1 : byte))]) {
      const incoming = store.receive(id);
      await incoming.addRaw(bytes);
      await assert.rejects(incoming.finishRaw(), { code: "corrupt" });
      assert.deepEqual(disk.list("/snapshots"), []);
      disk.replaceFile(path, bytes);
      await assert.rejects(copiesOf(store.recover(id)!.chunks()), { code: "corrupt" });
    }
  }
});

test("a snapshot is fsynced every 4 MiB while it arrives, and fails if one of those fsyncs does", async (t) => {
  const { disk, store } = setUp();
  const open = disk.open.bind(disk);
  const syncedMib: number[] = [];
  t.mock.method(disk, "open", (...args: Parameters<typeof open>) => {
    const file = open(...args);
    t.mock.method(file, "sync", async () => {
      if (syncedMib.push(file.sizeBytes() / 2 ** 20) === 2) throw new Error("fsync failed");
    });
    return file;
  });
  const incoming = store.receive(id);
  await assert.rejects(incoming.addRaw(Buffer.alloc(10 * 2 ** 20)), /fsync failed/);
  assert.deepEqual(syncedMib, [4, 8]);
});
