// A member with little memory accounts for client requests in bytes, rejects those over its budget, and keeps serving.
import assert from "node:assert/strict";
import { test } from "node:test";
import { createChannel, createClient } from "nice-grpc";
import { KVDefinition, WatchDefinition, type WatchRequest } from "../../../proto/gen/etcdserverpb/rpc.ts";
import { quorateTarget } from "../../support/server-under-test.ts";

const heapMegabytes = 400;
/** Each read request is 1.8 MB, and each watch request half that. */
const reads = 240;
const watchers = 200;
const longKey = Buffer.alloc(900_000, "k");
const numbered = (index: number): Buffer => Buffer.concat([longKey, Buffer.from(String(index).padStart(6, "0"))]);

test("a member survives many reads and watches of very long, absent keys", { timeout: 300_000 }, async (t) => {
  await using server = await quorateTarget().start({ env: { NODE_OPTIONS: `--max-old-space-size=${heapMegabytes}` } });
  const channel = createChannel(server.endpoint);
  t.after(() => channel.close());
  const kv = createClient(KVDefinition, channel);

  const end = Buffer.concat([longKey, Buffer.from("x")]);
  for (let index = 0; index < reads; index++) {
    const { count } = await kv.range({ key: numbered(index), rangeEnd: end });
    assert.equal(count, 0n);
  }

  const watch = createClient(WatchDefinition, channel);
  const ending = new AbortController();
  async function* creations(): AsyncIterable<WatchRequest> {
    for (let index = 0; index < watchers; index++) {
      yield { requestUnion: { $case: "createRequest", value: { key: numbered(index) } } } as unknown as WatchRequest;
    }
    await new Promise((resolve) => ending.signal.addEventListener("abort", resolve));
  }
  let made = 0;
  let refused = 0;
  try {
    for await (const { canceled } of watch.watch(creations(), { signal: ending.signal })) {
      if (canceled) refused++;
      else made++;
      if (made + refused === watchers) ending.abort();
    }
  } catch (error) {
    assert(ending.signal.aborted, String(error));
  }
  t.diagnostic(`${made} watchers of 900 kB were made, ${refused} refused`);
  assert(made > 50 && refused > 10);

  await kv.put({ key: Buffer.from("a"), value: Buffer.from("still here") });
  assert.equal((await kv.range({ key: Buffer.from("a") })).count, 1n);
});
