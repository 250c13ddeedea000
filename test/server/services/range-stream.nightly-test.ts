// Tests that RangeStream returns the same keys as Range for every sort target, in chunks of limited size.
import assert from "node:assert/strict";
import { test } from "node:test";
import { createChannel, createClient } from "nice-grpc";
import { KVDefinition, type RangeRequest, RangeRequest_SortTarget } from "../../../proto/gen/etcdserverpb/rpc.ts";
import { startLocalMember } from "../../support/local-member.ts";
import { tempDir } from "../../support/temp-dir.ts";

const keyCount = 35;

test("a stream with a sort target and no order sorts ascending, as a range does", async (t) => {
  await using member = await startLocalMember(tempDir(t));
  const channel = createChannel(member.clientUrls[0]!);
  t.after(() => channel.close());
  const client = createClient(KVDefinition, channel);
  const text = (number: number): Uint8Array => Buffer.from(`k${String(number).padStart(3, "0")}`);
  // Make each sort target produce a different order.
  for (let i = keyCount; i > 0; i--) await client.put({ key: text(i), value: text(900 - i) });
  for (let i = 1; i <= keyCount; i += 3) await client.put({ key: text(i), value: text(400 + ((i * 7) % 100)) });
  const targets = Object.values(RangeRequest_SortTarget).filter((target) => Number(target) >= 0);
  assert.equal(targets.length, 5);
  for (const sortTarget of targets as RangeRequest["sortTarget"][]) {
    for (const limit of [0n, 1n, 12n, 34n, 35n]) {
      const request = { key: text(0), rangeEnd: text(999), sortTarget, limit };
      const whole = await client.range(request);
      const pieces = [];
      for await (const { rangeResponse } of client.rangeStream(request)) pieces.push(rangeResponse!);
      const streamed = pieces.flatMap(({ kvs }) => kvs);
      assert.deepEqual(streamed, whole.kvs, `by ${sortTarget}, limit ${limit}`);
      assert.deepEqual({ ...pieces.at(-1), kvs: [] }, { ...whole, kvs: [] });
      assert(limit === 1n || pieces.length > 1, "it came in one piece");
    }
  }
});

test("chunks stay below gRPC's default receive limit when large values follow small ones", async (t) => {
  await using member = await startLocalMember(tempDir(t));
  const channel = createChannel(member.clientUrls[0]!);
  t.after(() => channel.close());
  const client = createClient(KVDefinition, channel);
  // The second chunk may have 20 keys, which would take 6 MB. One value exceeds the size of a chunk by itself.
  const sizes = [...Array(10).fill(1), 1_400_000, ...Array(12).fill(400_000), 1] as number[];
  for (const [i, size] of sizes.entries()) {
    await client.put({ key: Buffer.from(`k${100 + i}`), value: Buffer.alloc(size) });
  }
  for (const sortTarget of [RangeRequest_SortTarget.KEY, RangeRequest_SortTarget.MOD]) {
    for (const limit of [0n, 14n]) {
      const chunks = [];
      const request = { key: Buffer.from("k"), rangeEnd: Buffer.from("l"), sortTarget, limit };
      for await (const { rangeResponse } of client.rangeStream(request)) chunks.push(rangeResponse!);
      assert.deepEqual(
        chunks.map(({ kvs }) => kvs.length),
        limit === 0n ? [10, 1, 2, 2, 2, 2, 2, 3] : [10, 1, 2, 1],
      );
      assert.deepEqual(
        chunks.flatMap(({ kvs }) => kvs.map(({ value }) => value.length)),
        sizes.slice(0, Number(limit) || undefined),
      );
      const { count, more } = chunks.at(-1)!;
      assert.deepEqual({ count, more }, { count: BigInt(sizes.length), more: limit > 0n });
    }
  }
});
