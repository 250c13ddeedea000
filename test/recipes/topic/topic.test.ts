// Tests of topic ordering, named readers and retention.

import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { Topic, type TopicReader } from "../../../recipes/index.ts";
import { InvalidArgumentError, jsonCodec } from "../../../sdk/index.ts";
import { rejection } from "../../sdk/harness.ts";
import { Faults } from "../../support/faults.ts";
import { waitFor } from "../../support/wait.ts";
import { connectThroughProxy, eachTarget, keysBelow } from "../support.ts";

async function take<T>(reader: TopicReader<T>, count: number): Promise<readonly T[]> {
  const values: T[] = [];
  while (values.length < count) {
    const { done, value } = await reader.next();
    if (done === true) break;
    values.push(value.value);
  }
  return values;
}

eachTarget((world) => {
  test("a reader rejects a position that was copied from another cluster", async () => {
    const client = await world.connect();
    const { revision } = await client.kv.put(`${world.prefix()}start`, "");
    // The position is ahead of this cluster until its revision catches up, or it is behind from the start.
    for (const position of [revision + 10n, 1n]) {
      const name = `${world.prefix()}copy`;
      await client.kv.put(`${name}/counts/index`, `${position} 57`);
      await client.kv.put(`${name}/published/count`, "");
      await client.kv.put(`${name}/readers/index`, String(position));
      const topic = new Topic(client, name);
      for (let index = 0; index < 20; index++) await topic.publish(String(index));
      const message = /copied from another cluster.*quorate del \S*copy\/readers\/index/;
      await assert.rejects(topic.read({ name: "index" }).next(), { code: "FUTURE_REVISION", message });

      await client.kv.delete(`${name}/readers/index`);
      await using reader = topic.read({ name: "index", from: "oldest" });
      assert.deepEqual(await take(reader, 2), ["0", "1"]);
    }
  });

  test("a reader rejects a copied position among the messages of this cluster", async () => {
    const client = await world.connect();
    const name = `${world.prefix()}copy`;
    const topic = new Topic(client, name);
    await topic.publish("first");
    const position = await topic.publish("second");
    await client.kv.put(`${name}/counts/index`, `${position} 500`);
    await client.kv.put(`${name}/readers/index`, String(position));
    await assert.rejects(topic.read({ name: "index" }).ready, { code: "FUTURE_REVISION" });
  });

  test("a reader keeps its own position when the other keys of its topic are deleted", async () => {
    const client = await world.connect();
    for (const deleted of ["published/", ""]) {
      const name = `${world.prefix()}cleared`;
      const topic = new Topic(client, name);
      const running = topic.read({ name: "index", from: "oldest" });
      for (const value of "abc") await topic.publish(value);
      await take(running, 3);
      await client.kv.delete({ prefix: `${name}/${deleted}` });
      for (const value of "de") await topic.publish(value);
      await take(running, 2);
      await running.close();
      await using restarted = topic.read({ name: "index" });
      assert.deepEqual(await take(restarted, 1), ["e"]);
    }
  });

  test("every reader gets every message, in the same order, whoever published it", async () => {
    const clients = [await world.connect(), await world.connect(), await world.connect()];
    const name = `${world.prefix()}prices`;
    const readers = clients.map((client) => new Topic(client, name).read({ from: "oldest" }));
    const count = 60;
    const topics = clients.map((client) => new Topic(client, name));
    const publishing = Promise.all(
      Array.from({ length: count }, (_, index) => topics[index % topics.length]!.publish(String(index))),
    );
    const received = await Promise.all(readers.map((reader) => take(reader, count)));
    const places = await publishing;
    assert.equal(new Set(places).size, count);
    const order = places.map((place, index) => ({ place, index })).sort((a, b) => Number(a.place - b.place));
    const expected = order.map(({ index }) => String(index));
    for (const values of received) assert.deepEqual(values, expected);
    await Promise.all(readers.map((reader) => reader.close()));
  });

  test("a named reader resumes from its position, and an unnamed one starts with new messages", async () => {
    const client = await world.connect();
    const topic = new Topic(client, `${world.prefix()}prices`);
    await topic.publish("too early");
    const first = topic.read({ name: "index" });
    const begun = first.next();
    await waitFor("it has begun", () =>
      client.inspect().watches.some(({ keys }) => keys.startsWith(`${topic.name}/m`)),
    );
    for (const value of ["a", "b", "c"]) await topic.publish(value);
    assert.equal((await begun).value?.value, "a");
    assert.deepEqual(await take(first, 1), ["b"]);
    await first.close();
    await topic.publish("d");
    // The last unacknowledged message is redelivered.
    const second = topic.read({ name: "index" });
    assert.deepEqual(await take(second, 1), ["b"]);
    assert.deepEqual(await take(second, 2), ["c", "d"]);
    await second.close();
    const ending = new AbortController();
    const fresh = topic.read({ signal: ending.signal });
    const next = fresh.next();
    ending.abort();
    assert.equal((await next).done, true);
  });

  test("broken connections neither drop nor duplicate messages", async () => {
    using faults = new Faults();
    await using cut = await connectThroughProxy(world, { dial: faults.dial });
    const direct = await world.connect();
    const name = `${world.prefix()}prices`;
    const reader = new Topic(cut.client, name).read({ from: "oldest" });
    const topic = new Topic(cut.client, name);
    const other = new Topic(direct, name);
    const expected: string[] = [];
    const values: string[] = [];
    for (let round = 0; round < 4; round++) {
      faults.holdResponse("KV/Txn").drop();
      await topic.publish(`mine ${round}`);
      await cut.proxy.refuse();
      await other.publish(`theirs ${round}`);
      await cut.proxy.accept();
      expected.push(`mine ${round}`, `theirs ${round}`);
      values.push(...(await take(reader, 2)));
    }
    assert.deepEqual(values, expected);
    assert.equal((await keysBelow(direct, `${name}/messages/`)).length, expected.length);
    await reader.close();
  });

  test("messages expire, and undecodable ones are reported and skipped", async () => {
    const client = await world.connect();
    const name = `${world.prefix()}prices`;
    const topic = new Topic(client, name, { codec: jsonCodec(z.object({ article: z.number() })), retention: "10s" });
    const place = await topic.publish({ article: 1 });
    const [message] = (await client.kv.list({ prefix: `${name}/messages/` })).items;
    assert.equal(message?.createRevision, place);
    const lease = await client.lease.timeToLive(message!.leaseId);
    assert.equal(lease?.grantedTtlMs, 13_000);
    await client.lease.revoke(message!.leaseId);
    assert.deepEqual(await keysBelow(client, `${name}/messages/`), []);
    // A message that the codec cannot decode.
    await new Topic(client, name).publish("not json");
    await topic.publish({ article: 2 });
    const invalid: bigint[] = [];
    const reader = topic.read({ from: "oldest", onInvalid: (_error, at) => invalid.push(at) });
    assert.deepEqual(await take(reader, 1), [{ article: 2 }]);
    assert.equal(invalid.length, 1);
    await reader.close();
    assert((await rejection(topic.publish({ article: 1n as unknown as number }))) instanceof Error);
    assert.throws(() => new Topic(client, name, { retention: "1s" }), InvalidArgumentError);
  });

  test("a named reader that restarts before its first next() misses nothing", async () => {
    const topic = new Topic(await world.connect(), `${world.prefix()}prices`);
    const first = topic.read({ name: "index" });
    await first.ready;
    await first.close();
    await topic.publish("a");
    await using second = topic.read({ name: "index" });
    await second.ready;
    await topic.publish("b");
    assert.deepEqual(await take(second, 1), ["a"]);
  });

  test("a next() that times out skips no message", async () => {
    const topic = new Topic(await world.connect(), `${world.prefix()}prices`);
    await using reader = topic.read();
    await reader.ready;
    await assert.rejects(reader.next({ timeout: 10 }), { code: "TIMEOUT" });
    await assert.rejects(reader.next({ signal: AbortSignal.abort() }), { name: "AbortError" });
    for (const value of ["a", "b"]) await topic.publish(value);
    assert.deepEqual(await take(reader, 2), ["a", "b"]);
  });

  test("a position is saved after an outage, and close is bounded", async () => {
    await using proxied = await connectThroughProxy(world);
    const direct = await world.connect();
    const name = `${world.prefix()}prices`;
    const positions = [await new Topic(direct, name).publish("a"), await new Topic(direct, name).publish("b")];
    const reader = new Topic(proxied.client, name).read({ name: "index", from: "oldest" });
    await reader.next();
    await proxied.proxy.refuse();
    await reader.next();
    await proxied.proxy.accept();
    const saved = async () => (await direct.kv.get(`${name}/readers/index`))?.value;
    await waitFor("the position is saved", async () => (await saved()) === String(positions[0]));
    await proxied.proxy.refuse();
    const pending = reader.next();
    await reader.close({ timeout: 20 });
    assert.equal((await pending).done, true);
    assert.equal(await saved(), String(positions[0]));
  });

  test("reading starts at read(), not at the first next()", async () => {
    const client = await world.connect();
    const topic = new Topic(client, `${world.prefix()}prices`);
    await using reader = topic.read();
    await reader.ready;
    await topic.publish("a");
    assert.deepEqual(await take(reader, 1), ["a"]);
  });

  /** Returns a topic, and a function that expires its oldest messages. */
  async function expiringTopic() {
    const client = await world.connect();
    const topic = new Topic(client, `${world.prefix()}prices`);
    const expire = async (count: number): Promise<void> => {
      const range = { prefix: `${topic.name}/messages/` };
      const keys = await client.kv.keys(range, { sort: { by: "createRevision" }, limit: count });
      await Promise.all(keys.map(({ key }) => client.kv.delete(key)));
    };
    const publish = async (...values: string[]): Promise<void> => {
      for (const value of values) await topic.publish(value);
    };
    return { topic, expire, publish };
  }

  // This is why a topic's count is permanent, even when all its messages have expired.
  test("a named reader is told once how many messages expired while it was offline", async () => {
    const { topic, expire, publish } = await expiringTopic();
    await publish("expired before the start");
    await expire(1);
    const missed: number[] = [];
    const options = { name: "index", from: "oldest", onMissed: (count: number) => missed.push(count) } as const;
    await publish("a", "b", "c", "d");
    const first = topic.read(options);
    assert.deepEqual([await take(first, 2), missed], [["a", "b"], []]);
    await first.close();
    // Only "a" was acknowledged.
    await expire(3);
    const second = topic.read(options);
    assert.deepEqual([await take(second, 1), missed], [["d"], [2]]);
    await second.close();
    await expire(1);
    const third = topic.read(options);
    const waiting = third.next();
    await waitFor("the loss is reported although no message follows", () => missed.length === 2);
    await third.close();
    await waiting;
    await publish("e");
    await using fourth = topic.read(options);
    assert.deepEqual([await take(fourth, 1), missed], [["e"], [2, 1]]);
  });

  test("a slow reader stops at messages that expire after it has listed them", async () => {
    const { topic, expire, publish } = await expiringTopic();
    await Promise.all(Array.from({ length: 103 }, () => publish("old")));
    await publish("last");
    await using reader = topic.read({ from: "oldest" });
    await take(reader, 100);
    await expire(103);
    for (let attempt = 0; attempt < 2; attempt++) {
      await assert.rejects(reader.next(), { code: "MESSAGES_MISSED", message: /3 message\(s\) expired .* onMissed/ });
    }
  });

  for (const at of [0, 1, 2]) {
    test(`a named reader stays before a gap at message ${at} until onMissed is passed`, async () => {
      const { topic, expire, publish } = await expiringTopic();
      await publish("0", "1", "2");
      const first = topic.read({ name: "index", from: "oldest" });
      // The last message is not acknowledged.
      await take(first, at + 1);
      await first.close();
      await expire(at + 1);
      for (let restart = 0; restart < 2; restart++) {
        await using reader = topic.read({ name: "index" });
        await assert.rejects(reader.next(), { code: "MESSAGES_MISSED", message: /quorate topic skip \S+ index$/ });
      }
      await publish("3");
      const missed: number[] = [];
      await using reader = topic.read({ name: "index", onMissed: (count) => missed.push(count) });
      assert.deepEqual([await take(reader, 1), missed], [[`${at + 1}`], [1]]);
    });

    test(`a named reader stays before an invalid message ${at} until its codec accepts it`, async () => {
      const { topic, publish } = await expiringTopic();
      await publish(...["0", "1", "2"].with(at, "{"));
      const strict = new Topic(await world.connect(), topic.name, { codec: jsonCodec() });
      for (let restart = 0; restart < 2; restart++) {
        await using reader = strict.read({ name: "index", from: "oldest" });
        if (restart === 0) await take(reader, at);
        const expected = { code: "CODEC", message: /onInvalid.* quorate topic skip --message=\d+ \S+ index$/ };
        await assert.rejects(reader.next(), expected);
        await assert.rejects(reader.next(), expected);
      }
      await using reader = topic.read({ name: "index" });
      assert.deepEqual(await take(reader, 1), ["{"]);
    });
  }

  test("an error of onMissed rejects next(), and the loss is reported again", async () => {
    const { topic, expire, publish } = await expiringTopic();
    let calls = 0;
    await using reader = topic.read({ onMissed: async () => assert(++calls > 1, "not rebuilt") });
    await reader.ready;
    await publish("a", "b");
    await expire(1);
    await assert.rejects(reader.next(), /not rebuilt/);
    assert.deepEqual([await take(reader, 1), calls], [["b"], 2]);
  });
});
