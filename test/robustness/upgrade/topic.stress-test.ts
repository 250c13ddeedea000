// Publishers and readers of release 0.3 share a topic with current ones, and hand a reader's position back and forth.
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import * as current from "../../../recipes/everything.ts";
import { startTestServer } from "../../../server/testing/index.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { release03Commit, transpileCommit } from "./old-build.ts";

test("a topic works across an upgrade from 0.3 and a rollback, without false reports of loss", async (t) => {
  const dir = tempDir(t);
  transpileCommit(release03Commit, dir);
  const old: typeof current = await import(pathToFileURL(join(dir, "dist", "recipes", "everything.js")).href);
  await using server = await startTestServer();
  await using oldClient = await old.connect(server.endpoint);
  await using client = await current.connect(server.endpoint);
  const [oldTopic, topic] = [new old.Topic(oldClient, "prices"), new current.Topic(client, "prices")];
  const missed: number[] = [];
  /** Reads `count` messages. The last one is not acknowledged. */
  const read = async (from: current.Topic, count: number): Promise<string> => {
    const onMissed = (number: number) => missed.push(number);
    await using reader = from.read({ name: "index", from: "oldest", ...(from === topic ? { onMissed } : {}) });
    let values = "";
    while (values.length < count) values += (await reader.next({ timeout: "60s" })).value!.value;
    return values;
  };
  const expire = async (values: string): Promise<void> => {
    const { items } = await client.kv.list({ prefix: "prices/messages/" });
    for (const { key, value } of items) if (values.includes(value)) await client.kv.delete(key);
  };
  for (const [index, value] of [..."abcdefghijkl"].entries()) await (index % 2 === 0 ? oldTopic : topic).publish(value);

  assert.equal(await read(oldTopic, 3), "abc");
  await expire("ab");
  assert.equal(await read(topic, 3), "cde");
  assert.equal(await read(oldTopic, 3), "efg");
  await expire("cdef");
  assert.deepEqual([await read(topic, 2), missed], ["gh", []]);
  // Of these, "h" and "j" are from the current publisher.
  await expire("ghij");
  assert.deepEqual([await read(topic, 2), missed], ["kl", [2]]);
});
