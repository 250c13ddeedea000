// Tests of the two key layouts of a queue: least-privilege roles, existing data, and switching between them.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Queue, Topic } from "../../recipes/index.ts";
import { type Client, op } from "../../sdk/index.ts";
import { waitFor } from "../support/wait.ts";
import { assertDelivers, emptyCounts } from "./queue-support.ts";
import { eachTarget, keysBelow } from "./support.ts";

const delayedId = "9.0a1b2c3d";

/** Writes an item in every state, in the `go` layout. Returns the lease of the live claim. */
async function writeGoQueue(client: Client, name: string): Promise<bigint> {
  const { id: leaseId } = await client.lease.grant({ ttl: "600s" });
  const keys = {
    [`${name}/00100/0000000000000004`]: "ready",
    [`__${name}/00100`]: "",
    [`__${name}//delayed/000000000000001/00100-1-5.0a1b2c3d`]: "due",
    [`__${name}//delayed/009999999999999/00100-0-${delayedId}`]: "later",
    [`__${name}//claimed/00100-0-6.0a1b2c3d`]: "abandoned",
    [`__${name}//claimed/00100-0-7.0a1b2c3d`]: "in flight",
    [`__${name}//poison/00100-5-8.0a1b2c3d`]: "dead",
    [`__${name}//reasons/8.0a1b2c3d`]: "Error: no",
    [`__${name}//reasons/5.0a1b2c3d`]: "Error: not yet",
  };
  const puts = Object.entries(keys).map(([key, value]) => op.put(key, value));
  const claim = op.put(`__${name}//claims/00100-0-7.0a1b2c3d`, "{}", { leaseId });
  await client
    .txn()
    .then(...puts, claim)
    .commit();
  return leaseId;
}

/** Passes items through every state. */
async function useQueue(queue: Queue): Promise<void> {
  assert.equal(await queue.cancel((await queue.add("c", { delay: "1h" })).id), "canceled");
  await queue.addAll(["a", "b"], { id: (value) => value });
  await (await queue.take()).fail("no");
  assert.equal((await queue.deadLetters.list())[0]?.value, "a");
  assert.equal(await queue.deadLetters.retry("a"), true);
  const seen: string[] = [];
  await using _ = queue.consume(({ value }) => seen.push(value));
  await waitFor("both are delivered", () => seen.length === 2);
}

eachTarget((world) => {
  test("a new queue keeps all keys under its name, and Go producers cannot overwrite its items", async () => {
    const client = await world.connect();
    const name = `${world.prefix()}mails`;
    const queue = new Queue(client, name, { retry: { maxAttempts: 1 } });
    await queue.add("ours");
    assert.deepEqual(await keysBelow(client, `__${name}`), []);
    // A Go producer that found the queue empty writes the same sequence number.
    await client
      .txn()
      .then(op.put(`__${name}/00100`, ""), op.put(`${name}/00100/0000000000000000`, "theirs"))
      .commit();
    const other = new Queue(await world.connect(), name, { retry: { maxAttempts: 1 } });
    await other.add("last");
    await assertDelivers(other, ["theirs", "ours", "last"]);
    await useQueue(other);
    assert.deepEqual(await keysBelow(client, `__${name}`), [`__${name}/00100`]);
  });

  for (const keyLayout of [undefined, "prefix"] as const) {
    test(`every item in the go layout is delivered once with keyLayout ${keyLayout}`, async () => {
      const client = await world.connect();
      const name = `${world.prefix()}mails`;
      const leaseId = await writeGoQueue(client, name);
      const queue = new Queue(client, name, { keyLayout });
      assert.deepEqual(await queue.inspect(), { ready: 1, delayed: 2, claimed: 2, deadLetters: 1 });
      const letter = { id: "8.0a1b2c3d", value: "dead", priority: 100, failures: 5, reason: "Error: no" };
      assert.deepEqual(await queue.deadLetters.list(), [letter]);
      await queue.add("new");
      await assertDelivers(queue, ["abandoned", "due", "ready", "new"]);
      const waiting = queue.take();
      await client.lease.revoke(leaseId);
      const item = await waiting;
      assert.deepEqual([item.value, item.id, item.attempt], ["in flight", "7.0a1b2c3d", 2]);
      await item.done();
      assert.equal(await queue.deadLetters.retry(letter.id), true);
      await assertDelivers(queue, ["dead"]);
      assert.equal(await queue.cancel(delayedId), "canceled");
      assert.deepEqual(await queue.inspect(), emptyCounts);
      // By default the queue stays usable for Go consumers, which take any key under the name.
      assert.deepEqual(await keysBelow(client, keyLayout === undefined ? `${name}/` : `__${name}//`), []);
    });
  }

  for (const layouts of [
    ["go", "prefix"],
    ["prefix", "go"],
  ] as const) {
    test(`items stay reachable after a switch from ${layouts.join(" to ")}`, async () => {
      for (const keyLayout of [undefined, "prefix", "go"] as const) {
        const name = `${world.prefix()}mails`;
        for (const layout of layouts) {
          const writer = new Queue(await world.connect(), name, { keyLayout: layout });
          await writer.add(`dead ${layout}`, { priority: 0 });
          await (await writer.take()).deadLetter("no");
          await writer.add(`due ${layout}`, { delay: 1, priority: layout === "go" ? 1 : 2 });
        }
        const queue = new Queue(await world.connect(), name, { keyLayout });
        assert.deepEqual(await queue.inspect(), { ready: 0, delayed: 2, claimed: 0, deadLetters: 2 });
        for (const { id } of await queue.deadLetters.list()) assert.equal(await queue.deadLetters.retry(id), true);
        const values: string[] = [];
        while (values.length < 4) {
          const item = await queue.take();
          values.push(item.value);
          await item.done();
        }
        assert.deepEqual(values.sort(), ["dead go", "dead prefix", "due go", "due prefix"]);
        assert.deepEqual(await queue.inspect(), emptyCounts);
      }
    });
  }

  test("processes with different layouts share items and IDs", async () => {
    const name = `${world.prefix()}mails`;
    const go = new Queue(await world.connect(), name, { keyLayout: "go" });
    const prefix = new Queue(await world.connect(), name, { keyLayout: "prefix" });
    for (const [producer, consumer] of [
      [go, prefix],
      [prefix, go],
    ] as const) {
      for (const delay of [0, 1]) {
        assert.equal((await producer.add("a", { id: "a", delay })).isDuplicate, false);
        assert.equal((await consumer.add("b", { id: "a" })).isDuplicate, true);
        const item = await consumer.take();
        assert.equal((await producer.add("c", { id: "a" })).isDuplicate, true);
        await item.done();
      }
    }
    assert.deepEqual(await go.inspect(), emptyCounts);
  });
});

// Uses a dedicated server, because auth affects all clients.
eachTarget(
  (world) => {
    let ready: Promise<Client> | undefined;
    const enableAuth = async (): Promise<Client> => {
      const { auth } = await world.connect();
      await auth.users.add("root", "secret");
      await auth.users.grantRole("root", "root");
      await auth.enable();
      return world.connect({ credentials: { username: "root", password: "secret" } });
    };
    /** Connects as a new user with `readwrite` permission on `prefixes`. */
    const connectAs = async (username: string, prefixes: readonly string[]) => {
      const root = await (ready ??= enableAuth());
      await root.auth.roles.add(username);
      for (const prefix of prefixes) await root.auth.roles.grantPermission(username, "readwrite", { prefix });
      await root.auth.users.add(username, "secret");
      await root.auth.users.grantRole(username, username);
      return { root, client: await world.connect({ credentials: { username, password: "secret" } }) };
    };

    test("a role on a parent prefix or on the name is enough for queues and topics", async () => {
      for (const [app, prefix] of [
        ["app", "app/"],
        ["narrow", "narrow/q/"],
      ] as const) {
        const { client } = await connectAs(app, [prefix]);
        const queue = new Queue(client, `${app}/q`, { retry: { maxAttempts: 1 }, idRetention: "1h" });
        await useQueue(queue);
        assert.deepEqual(await queue.inspect(), emptyCounts);
        const topic = new Topic(client, `${app}/q`);
        await using reader = topic.read({ name: "index" });
        await reader.ready;
        await topic.publish("news");
        assert.equal((await reader.next()).value?.value, "news");
        await assert.rejects(new Queue(client, "other").add("a"), { code: "PERMISSION_DENIED" });
        await assert.rejects(new Queue(client, queue.name, { keyLayout: "go" }).add("a"), new RegExp(`"__${app}/q/`));
      }
    });

    test("a switched queue keeps running when its role loses the second prefix", async () => {
      const { root, client } = await connectAs("old", ["old/", "__old/"]);
      await root.kv.put("__old/q/00100", "");
      const queue = new Queue(client, "old/q", { keyLayout: "prefix" });
      const [seen, warnings]: [string[], unknown[]] = [[], []];
      await using _ = queue.consume(({ value }) => seen.push(value)).on("warning", (error) => warnings.push(error));
      await queue.add("before");
      await waitFor("the first item is delivered", () => seen.length === 1);
      await root.auth.roles.revokePermission("old", { prefix: "__old/" });
      await queue.add("after", { id: "a" });
      // A producer that may write anywhere follows the switch.
      await new Queue(root, "old/q").add("from root", { delay: 1 });
      await waitFor("all items are delivered", () => seen.length === 3);
      assert.deepEqual(warnings, []);
    });
  },
  { isAlone: true },
);
