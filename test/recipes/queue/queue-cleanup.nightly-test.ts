// An emptied queue leaves no keys, and its cleanup is harmless whenever it arrives.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Queue } from "../../../recipes/index.ts";
import { rpcMethods, type wire } from "../../../sdk/for-recipes.ts";
import { type Client, op } from "../../../sdk/index.ts";
import { simulate } from "../../support/simulation.ts";
import { sleep, waitFor } from "../../support/wait.ts";
import { eachTarget, keysBelow } from "../support.ts";
import { assertDelivers } from "./queue-support.ts";

const longTimeout = { timeout: "60s" } as const;
const open = (client: Client, name: string) => new Queue(client, name, { retry: { maxAttempts: 1 } });

const uses: Record<string, (queue: Queue) => Promise<unknown>> = {
  async done(queue) {
    for (const priority of [1, 2]) await queue.add("a", { priority });
    await assertDelivers(queue, ["a", "a"]);
  },
  async consumed(queue) {
    await queue.add("a", { id: "a", delay: 1 });
    let isSeen = false;
    await using _ = queue.consume(() => (isSeen = true));
    await waitFor("the item", () => isSeen);
  },
  canceled: async (queue) => queue.cancel((await queue.add("a")).id),
  async discarded(queue) {
    const { id } = await queue.add("a");
    await (await queue.take()).fail("no");
    await queue.deadLetters.discard(id);
  },
  polled: (queue) => assertDelivers(queue, []),
};

eachTarget((world) => {
  for (const isClosed of [true, false]) {
    test(`emptied queues leave no keys ${isClosed ? "once their client has closed" : "while their client runs"}`, async () => {
      const [client, observer, prefix] = [await world.connect(), await world.connect(), world.prefix()];
      for (const [name, use] of Object.entries(uses)) await use(open(client, prefix + name));
      if (isClosed) await client.close(longTimeout);
      else await waitFor("the cleanup", async () => (await observer.kv.count({ prefix })) === 0);
      assert.deepEqual(await keysBelow(observer, prefix), []);
    });
  }

  test("a client that closes during its first take leaves no keys", async () => {
    const [client, observer, prefix] = [await world.connect(), await world.connect(), world.prefix()];
    const taking = assert.rejects(open(client, `${prefix}q`).take());
    await waitFor("the consumer waits", () => client.inspect().watches.length > 0);
    await Promise.all([taking, client.close(longTimeout)]);
    assert.deepEqual(await keysBelow(observer, prefix), []);
  });

  /** Returns a function that sends a copy of the cleanup transaction of a queue. */
  async function recordCleanup(sender: Client, name: string): Promise<() => Promise<boolean>> {
    let last: wire.TxnRequest;
    const client = await world.connect({
      middleware: [
        async function* (call, options) {
          if (call.method.path.endsWith("/Txn")) last = call.request as wire.TxnRequest;
          return yield* call.next(call.request, options);
        },
      ],
    });
    await uses["canceled"]!(open(client, name));
    await client.close(longTimeout);
    return async () => (await sender.raw.call(rpcMethods.kv.txn, last)).succeeded;
  }

  test("a late cleanup after every step keeps the order of items and the marker of a queue in use", async () => {
    const [client, name] = [await world.connect(), `${world.prefix()}q`];
    const cleanUp = await recordCleanup(client, name);
    // Each has its own cached layout and tail.
    const queues = [open(client, name), open(await world.connect(), name)];
    const expected: string[] = [];
    // All sequences of three steps: either process adds an item, or the queue is drained.
    const steps = Array.from({ length: 27 }, (_, index) => index.toString(3).padStart(3, "0")).join("");
    for (const [index, step] of [...steps].entries()) {
      if (step === "2") await assertDelivers(queues[index % 2]!, expected.splice(0));
      else {
        expected.push(String(index));
        await queues[Number(step)]!.add(String(index));
      }
      assert.equal(await cleanUp(), expected.length === 0);
      assert.equal((await client.kv.keys(`${name}//queue`)).length, Math.min(1, expected.length));
    }
  });

  test("a late cleanup spares a queue with any item, retained ID or key of a Go client", async () => {
    const [client, name] = [await world.connect(), `${world.prefix()}q`];
    const cleanUp = await recordCleanup(client, name);
    const own = ["delayed", "claimed", "poison", "ids"].map((state) => `${name}//${state}/a`);
    for (const key of [...own, `__${name}/00100`, `__${name}//queue`]) {
      await client.kv.put(key, "");
      assert.equal(await cleanUp(), false, key);
      await client.kv.delete(key);
    }
    assert.equal(await cleanUp(), true);
  });

  for (const call of ["add", "take"]) {
    test(`${call} does not use a cached layout after the queue was created again in the other`, async () => {
      const [client, name] = [await world.connect(), `${world.prefix()}q`];
      const cleanUp = await recordCleanup(client, name);
      const stale = open(client, name);
      await uses["canceled"]!(stale);
      await cleanUp();
      await new Queue(await world.connect(), name, { keyLayout: "go" }).add("a", { id: "a" });
      await assert.rejects(call === "add" ? stale.add("a", { id: "a" }) : stale.take(), {
        code: "FAILED_PRECONDITION",
      });
    });
  }

  test("the items of an earlier client, which does not restore the marker, still fix the layout", async () => {
    const [client, name] = [await world.connect(), `${world.prefix()}q`];
    const writes = [op.put(`${name}/00100/0000000000000007-a.0a1b2c3d`, "old"), op.put(`${name}//tail/00100`, "7")];
    await client
      .txn()
      .then(...writes)
      .commit();
    await assert.rejects(new Queue(client, name, { keyLayout: "go" }).add("a"), { code: "FAILED_PRECONDITION" });
    await open(client, name).add("new");
    await assertDelivers(open(client, name), ["old", "new"]);
  });
});

simulate("a waiting consumer keeps the marker of an empty queue until its client closes", async (world) => {
  const [client, observer] = [await world.connect(), await world.connect()];
  await uses["canceled"]!(open(client, "q"));
  const taking = assert.rejects(open(client, "q").take());
  await sleep(10_000);
  assert.equal(await observer.kv.count("q//queue"), 1);
  await Promise.all([client.close(), taking]);
  assert.deepEqual(await keysBelow(observer, "q/"), []);
});
