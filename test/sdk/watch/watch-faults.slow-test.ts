// Watches across a server crash and a compaction. The simulator checks them under random faults.
import assert from "node:assert/strict";
import { test } from "node:test";
import { compare, op } from "../../../sdk/index.ts";
import { simulate } from "../../support/simulation.ts";
import { TcpProxy } from "../../support/tcp-proxy.ts";
import { sleep, waitFor } from "../../support/wait.ts";
import { eachTarget } from "../harness.ts";

eachTarget((world) => {
  test("a watch survives a crash and restart of its server", async () => {
    const client = await world.connect({ connectTimeout: "20s" });
    const prefix = world.prefix();
    await using watch = client.watch({ prefix }, { snapshot: true });
    const view = new Map<string, string>();
    let last = 0n;
    const following = (async () => {
      for await (const batch of watch) {
        assert(batch.revision > last);
        last = batch.revision;
        for (const event of batch.events) {
          assert(event.type === "put");
          // The value is a counter, so a duplicated or lost event is detected.
          if (batch.kind === "delta") assert.equal(Number(event.kv.value), Number(view.get(event.key) ?? 0) + 1);
          view.set(event.key, event.kv.value);
        }
      }
    })();
    await watch.ready;
    const count = async (): Promise<void> => {
      for (;;) {
        try {
          await client.kv.update(`${prefix}k`, (current) => String(Number(current?.value ?? 0) + 1));
          return;
        } catch (error) {
          // The outcome is unknown, but continuing to count is correct either way.
          if ((error as { outcome?: string }).outcome !== "unknown" && !(error as { retryable?: boolean }).retryable)
            throw error;
        }
      }
    };
    for (let round = 0; round < 3; round++) {
      for (let step = 0; step < 20; step++) await count();
      const counting = count();
      await world.server.kill();
      await world.server.start();
      await counting;
    }
    const { value, modRevision } = (await client.kv.get(`${prefix}k`))!;
    await waitFor("the watch has received the last event", () => last === modRevision);
    assert.equal(view.get(`${prefix}k`), value);
    await watch.close();
    await following;
  });

  test("a watch that was disconnected during a compaction resyncs to the correct state", async () => {
    const writer = await world.connect();
    await using proxy = await TcpProxy.start(world.server.endpoint);
    const client = await world.connect({ endpoints: proxy.endpoint });
    const prefix = world.prefix();
    for (const name of ["a", "b", "c"]) await writer.kv.put(prefix + name, "0");
    await using watch = client.watch({ prefix });
    await watch.ready;
    await proxy.refuse();
    await waitFor("it is known to be stale", () => watch.staleForMs() > 0);
    await writer.kv.delete(`${prefix}a`);
    await writer.kv.put(`${prefix}b`, "1");
    const { revision } = await writer
      .txn()
      .if(compare("x").missing())
      .then(op.put(`${prefix}d`, "1"))
      .commit();
    await writer.kv.compact(revision);
    await proxy.accept();
    const { value: batch } = await watch.next();
    assert.equal(batch?.kind, "resync");
    assert.deepEqual(
      batch.events.map((event) => [event.type, event.key.slice(prefix.length), event.modRevision]),
      [
        ["put", "b", revision - 1n],
        ["put", "d", revision],
        ["delete", "a", revision],
      ],
    );
  });
});

simulate("consecutive watches share a stream, which closes soon after the last one", async ({ connect, world }) => {
  const client = await connect();
  const streams = (): number =>
    [...world.members.values()].reduce((sum, { core }) => sum + core!.hub.counts.streams, 0);
  for (let i = 0; i < 3; i++) {
    await using watch = client.watch("key");
    await watch.ready;
    await watch.close();
    await sleep(600);
    assert.equal(streams(), 1);
  }
  await sleep(600);
  assert.equal(streams(), 0);
});

test("an operation with an invalid key throws when it is built", () => {
  assert.throws(() => op.put("\ud800", "value"), /lone surrogate/);
  assert.throws(() => compare("\ud800").value("==", "value"), /lone surrogate/);
});
