// Tests of the two key layouts of a queue: least-privilege roles, existing data, and mismatches.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Queue, Topic } from "../../../recipes/index.ts";
import { type Client, op } from "../../../sdk/index.ts";
import { checkQueueProgress } from "../../../tools/diagnostics/doctor/queues.ts";
import { waitFor } from "../../support/wait.ts";
import { eachTarget, keysBelow } from "../support.ts";
import { assertDelivers, emptyCounts } from "./queue-support.ts";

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
  // The marker stays in an empty queue with a Go producer. Otherwise its tail key would select the `go` layout, which
  // some roles cannot read.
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

  for (const keyLayout of [undefined, "go"] as const) {
    test(`every item in the go layout is delivered once with keyLayout ${keyLayout}`, async () => {
      const client = await world.connect();
      const name = `${world.prefix()}mails`;
      const leaseId = await writeGoQueue(client, name);
      const queue = new Queue(client, name, { keyLayout });
      assert.deepEqual(await queue.inspect(), { ready: 2, delayed: 1, claimed: 2, deadLetters: 1 });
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
      // The queue stays usable for Go consumers, which take any key under the name.
      assert.deepEqual(await keysBelow(client, `${name}/`), []);
    });
  }

  for (const [keyLayout, other] of [
    ["go", "prefix"],
    ["prefix", "go"],
  ] as const) {
    const stateOf = (name: string, layout: string): string => (layout === "go" ? `__${name}//` : `${name}//`);

    test(`a queue that was created in the ${keyLayout} layout rejects the other one`, async () => {
      const client = await world.connect();
      const name = `${world.prefix()}mails`;
      const follower = new Queue(await world.connect(), name);
      const wrong = new Queue(client, name, { keyLayout: other });
      // A read does not fix the layout.
      for (const queue of [follower, wrong]) assert.deepEqual(await queue.inspect(), emptyCounts);
      await new Queue(client, name, { keyLayout }).add("a", { delay: "1h" });
      const error = { code: "FAILED_PRECONDITION", message: new RegExp(`layout is "${keyLayout}", not "${other}"`) };
      await assert.rejects(wrong.add("b"), error);
      await assert.rejects(wrong.take(), error);
      await assert.rejects(wrong.inspect(), error);
      assert.deepEqual(await keysBelow(client, stateOf(name, other)), []);
      assert.deepEqual(await follower.inspect(), { ...emptyCounts, delayed: 1 });
    });

    test(`items outside the ${keyLayout} layout of a queue are reported, and delivered once they are moved`, async () => {
      const client = await world.connect();
      for (const state of ["delayed/000000000000001", "claimed", "poison"]) {
        const name = `${world.prefix()}mails`;
        const item = `${state}/00100-1-5.0a1b2c3d`;
        // A switch of the layout used to leave the marker of the `go` layout in both directions.
        for (const layout of ["go", keyLayout]) await client.kv.put(`${stateOf(name, layout)}queue`, "");
        await client.kv.put(stateOf(name, other) + item, "left");
        for (const option of [undefined, keyLayout, other]) {
          await assert.rejects(new Queue(client, name, { keyLayout: option }).take(), { code: "FAILED_PRECONDITION" });
        }
        const findings = await checkQueueProgress({ client, name, signal: undefined, nowMs: 0 });
        assert.match(
          JSON.stringify(findings),
          new RegExp(`from ${stateOf(name, other)} to ${stateOf(name, keyLayout)}`),
        );
        await client.kv.put(stateOf(name, keyLayout) + item, "left");
        await client.kv.delete(stateOf(name, other) + item);
        const queue = new Queue(client, name);
        await queue.deadLetters.retryAll();
        await assertDelivers(queue, ["left"]);
      }
    });

    test(`a process that loses the race to create a queue in the ${keyLayout} layout adds nothing`, async () => {
      const name = `${world.prefix()}mails`;
      const winner = new Queue(await world.connect(), name, { keyLayout: other });
      const client = await world.connect({
        middleware: [
          async function* (call, options) {
            const { success = [] } = call.request as { success?: { request?: { $case: string } }[] };
            if (success.some(({ request }) => request?.$case === "requestPut")) await winner.add("first");
            return yield* call.next(call.request, options);
          },
        ],
      });
      await assert.rejects(new Queue(client, name, { keyLayout }).add("second"), { code: "FAILED_PRECONDITION" });
      assert.deepEqual(await winner.inspect(), { ...emptyCounts, ready: 1 });
    });
  }

  test("a running process notices items that appear in the other layout", async (t) => {
    const client = await world.connect();
    const queue = new Queue(client, `${world.prefix()}mails`);
    await queue.add("a");
    await client.kv.put(`__${queue.name}//poison/00100-1-5.0a1b2c3d`, "left");
    const laterMs = client.clock.nowMs() + 60_000;
    const clock = t.mock.method(client.clock, "nowMs", () => laterMs);
    const inspecting = queue.inspect();
    clock.mock.restore();
    await assert.rejects(inspecting, /has items in the other layout/);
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

    test("the error names the marker of a producer whose role hides the go layout", async () => {
      const { root, client } = await connectAs("producer", ["shared/"]);
      await new Queue(root, "shared/q", { keyLayout: "go" }).add("later", { delay: "1h" });
      await new Queue(client, "shared/q").add("now");
      await using restarted = root.clone();
      const queues = [undefined, "go" as const].map((keyLayout) => new Queue(restarted, "shared/q", { keyLayout }));
      for (const queue of queues) await assert.rejects(queue.inspect(), /delete shared\/q\/\/queue/);
      await root.kv.delete("shared/q//queue");
      for (const queue of queues) assert.deepEqual(await queue.inspect(), { ...emptyCounts, ready: 1, delayed: 1 });
    });

    test("a denial names go-queues for a queue that has found that layout by its marker", async () => {
      const { root, client } = await connectAs("reader", ["found/"]);
      await root.auth.roles.grantPermission("reader", "read", { prefix: "__found/" });
      await new Queue(root, "found/q", { keyLayout: "go" }).add("a");
      await assert.rejects(new Queue(client, "found/q").add("b"), /add `go-queues: \["found\/q"\]`/);
    });

    test("a queue in the prefix layout keeps running when its role loses the second prefix", async () => {
      const { root, client } = await connectAs("old", ["old/", "__old/"]);
      await root.kv.put("__old/q/00100", "");
      const queue = new Queue(client, "old/q", { keyLayout: "prefix" });
      const [seen, warnings]: [string[], unknown[]] = [[], []];
      await using _ = queue.consume(({ value }) => seen.push(value)).on("warning", (error) => warnings.push(error));
      await queue.add("before");
      await waitFor("the first item is delivered", () => seen.length === 1);
      await root.auth.roles.revokePermission("old", { prefix: "__old/" });
      await queue.add("after", { id: "a" });
      // A producer that may write anywhere uses the same layout.
      await new Queue(root, "old/q").add("from root", { delay: 1 });
      await waitFor("all items are delivered", () => seen.length === 3);
      assert.deepEqual(warnings, []);
    });
  },
  { isAlone: true },
);
