// etcd applies the write that reaches its quota, and then returns an error. No error may claim that it had no effect.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Barrier, Counter, Queue, Topic } from "../../recipes/index.ts";
import { CallFailure, grpcStatus } from "../../sdk/connection/grpc-status.ts";
import { type Client, connect, type QuorateError } from "../../sdk/index.ts";
import { fastArgs } from "../sdk/harness.ts";
import { connectWithFaults } from "../support/faults.ts";
import { targets } from "../support/server-under-test.ts";
import { eachTarget } from "./support.ts";

for (const target of targets()) {
  test(`${target.name}: no put that reaches the quota is stored and reported as not applied`, async () => {
    await using server = await target.start({ args: [...fastArgs, `--quota-backend-bytes=${2 * 2 ** 20}`] });
    await using client = await connect({ endpoints: server.endpoint });
    const failures = new Map<string, QuorateError>();
    for (let round = 0; failures.size === 0; round++) {
      const keys = Array.from({ length: 8 }, (_, index) => `${round}/${index}`);
      const put = (key: string) => client.kv.put(key, "x".repeat(100_000)).catch((error) => failures.set(key, error));
      await Promise.all(keys.map(put));
    }
    for (const [key, { code, outcome, retryable }] of failures) {
      const expected = target.name === "etcd" ? "unknown" : "notApplied";
      assert.deepEqual([code, outcome, retryable], ["NO_SPACE", expected, false]);
      if (outcome === "notApplied") assert.equal(await client.kv.count(key), 0);
    }
  });
}

/** Each prepares a write, and returns it with a function that counts how often it has taken effect. */
const writes: {
  readonly [name: string]: (
    client: Client,
    name: string,
  ) => Promise<readonly [() => Promise<unknown>, () => Promise<number>]>;
} = {
  async "Counter.add"(client, name) {
    const counter = new Counter(client, name);
    await counter.add(1);
    return [() => counter.add(1), async () => Number(await counter.get()) - 1];
  },
  async "Topic.publish"(client, name) {
    const topic = new Topic(client, name);
    await topic.publish("first");
    return [() => topic.publish("second"), async () => (await client.kv.count({ prefix: `${name}/messages/` })) - 1];
  },
  async "Queue.add"(client, name) {
    const queue = new Queue(client, name);
    await queue.add("first");
    return [() => queue.add("second"), async () => (await queue.inspect()).ready - 1];
  },
  async "Queue.take"(client, name) {
    const queue = new Queue(client, name);
    await queue.addAll(["first", "second"]);
    await (await queue.take()).done();
    return [() => queue.take({ timeout: 0 }), async () => (await queue.inspect()).claimed];
  },
  async "Barrier.hold"(client, name) {
    return [() => new Barrier(client, name).hold(), () => client.kv.count(name)];
  },
};

eachTarget((world) => {
  if (world.target.name !== "etcd") return;
  const full = new CallFailure(grpcStatus.resourceExhausted, "etcdserver: mvcc: database space exceeded", "answered");
  for (const [name, prepare] of Object.entries(writes)) {
    for (const isApplied of [true, false]) {
      test(`${name} finds out that the write at the quota was ${isApplied ? "" : "not "}applied`, async () => {
        await using faulty = await connectWithFaults(world);
        const [write, count] = await prepare(faulty.client, `${world.prefix()}name`);
        const held = isApplied ? faulty.faults.holdResponse("KV/Txn") : faulty.faults.holdRequest("KV/Txn");
        const outcome = write().then(
          () => "applied",
          (error: QuorateError) => `${error.code} ${error.outcome}`,
        );
        await held.reached;
        held.fail(full);
        assert.deepEqual([await outcome, await count()], isApplied ? ["applied", 1] : ["NO_SPACE notApplied", 0]);
      });
    }
  }
});
