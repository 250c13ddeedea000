// KV reads through the Consul API.
import assert from "node:assert/strict";
import { test } from "node:test";
import { fieldOfRevision, indexOfRevision, unwrap } from "../../../tools/discovery/http/consul/indexes.ts";
import { testEachStore } from "../../support/each-store.ts";
import { VirtualClock } from "../../support/virtual-clock.ts";
import { waitFor } from "../../support/wait.ts";
import { type ConsulWorld, startConsul } from "./consul-support.ts";
import { newestModifyIndex, type Reply } from "./http-support.ts";

const prefix = "/v1/kv/config/app/?recurse";

const waitUntilBlocked = ({ discovery }: ConsulWorld, count: number): Promise<void> =>
  waitFor(`${count} queries block`, async () =>
    (await discovery.get("/metrics")).text.includes(`\nquorate_registry_http_blocking_queries ${count}\n`),
  );

testEachStore("the npm Consul client reads keys, prefixes and key names", async (store) => {
  await using world = await startConsul(store);
  const { client, consul, discovery } = world;
  const keys = { "app/color": "blue", "app/db/url": "postgres://db", "app/db/user": "", "app,dev/color": "red" };
  for (const [key, value] of Object.entries(keys)) await client.kv.put(`config/${key}`, value);
  await client.kv.put("secret", "x");
  assert.equal((await consul.kv.get("config/app/color"))?.Value, "blue");
  assert.deepEqual(
    (await discovery.get(`${prefix}=false&token=`)).json.map(({ Value }: { Value: unknown }) => Value),
    [btoa("blue"), btoa("postgres://db"), null],
  );
  assert.deepEqual(await consul.kv.keys({ key: "config/app/", separator: "/" }), [
    "config/app/color",
    "config/app/db/",
  ]);
  assert.equal((await discovery.get("/v1/kv/config/app,dev/color?raw")).text, "red");
  const missing = await discovery.get("/v1/kv/config/other/?recurse");
  assert.deepEqual([missing.status, missing.text, missing.index > 0], [404, "", true]);
});

testEachStore(
  "keys outside the served prefixes do not exist, and a wider prefix lists the served keys",
  async (store) => {
    const clock = new VirtualClock();
    await using world = await startConsul(store, {}, { clock }, ["flags/", "config/", "config/app/"]);
    const { client, discovery } = world;
    for (const key of ["config/app/a", "config-secret", "flags/a", "flags/b", "secret"]) await client.kv.put(key, "x");
    for (const path of ["secret", "config", "config-secret?raw", "s?recurse", "config-?keys"]) {
      const { status, text, index } = await discovery.get(`/v1/kv/${path}`);
      assert.deepEqual([status, text, index], [404, "", 1], path);
    }
    const missing = discovery.get("/v1/kv/secret?index=1&wait=10s");
    await waitUntilBlocked(world, 1);
    await clock.advance(11_000);
    assert.equal((await missing).status, 404);

    const keysOf = ({ json }: Reply) => json.map(({ Key }: { Key: string }) => Key);
    assert.deepEqual(keysOf(await discovery.get("/v1/kv/config?recurse")), ["config/app/a"]);
    assert.deepEqual((await discovery.get("/v1/kv/?keys&separator=/")).json, ["config/", "flags/"]);
    const all = await discovery.get("/v1/kv/?recurse");
    assert.deepEqual(keysOf(all), ["config/app/a", "flags/a", "flags/b"]);
    const blocked = discovery.get(`/v1/kv/?recurse&index=${all.index}`);
    await waitUntilBlocked(world, 1);
    await client.kv.delete("flags/a");
    assert.deepEqual(keysOf(await blocked), ["config/app/a", "flags/b"]);
  },
);

testEachStore("the index of a prefix rises with each of its changes, and only then, on any server", async (store) => {
  await using world = await startConsul(store);
  await using other = await startConsul(store);
  const { kv } = world.client;
  let last = await world.discovery.get(prefix);
  const changes = [
    () => kv.put("config/app/a", "1"),
    () => kv.put("config/app/b", "1"),
    () => kv.put("config/app/c", "1"),
    () => kv.delete("config/app/a"),
    () => kv.delete("config/app/c"),
    () => kv.put("config/app/b", "2"),
    () => kv.delete("config/app/b"),
  ];
  for (const change of changes) {
    const { revision } = (await kv.put("config/unrelated", "x")).header;
    await kv.compact(revision);
    assert.equal((await world.discovery.get(prefix)).index, last.index);
    const blocked = other.discovery.get(`${prefix}&index=${last.index}`);
    await waitUntilBlocked(other, 1);
    await change();
    const next = await world.discovery.get(prefix);
    assert(next.index > last.index, String(change));
    assert.equal((await blocked).text, next.text);
    // A client that was between two queries also sees the change.
    assert.equal((await other.discovery.get(`${prefix}&index=${last.index}`)).text, next.text);
    last = next;
  }
  // An index from before a snapshot restore does not block.
  assert.equal((await world.discovery.get(`${prefix}&index=${last.index * 1000}`)).status, 404);
});

testEachStore(
  "a prefix query blocks on the newest ModifyIndex and sees deletions, as Micronaut needs",
  async (store) => {
    const clock = new VirtualClock();
    await using world = await startConsul(store, {}, { clock });
    await using other = await startConsul(store);
    const { kv } = world.client;
    for (const key of ["a", "b", "c", "d"]) await kv.put(`config/app/${key}`, "1");
    const index = newestModifyIndex(await world.discovery.get(prefix));
    assert.equal((await world.discovery.get("/v1/kv/config/app/d")).index, index);
    const count = async ({ discovery }: ConsulWorld) => (await discovery.get(`${prefix}&index=${index}`)).json.length;
    const compact = async () => kv.compact((await kv.put("config/unrelated", "x")).header.revision);
    for (const [key, rest] of [
      ["a", 3],
      ["b", 2],
    ] as const) {
      const blocked = count(world);
      await waitUntilBlocked(world, 1);
      await kv.delete(`config/app/${key}`);
      assert.equal(await blocked, rest);
      assert.equal(await count(other), rest, "a client that was between two queries also sees the deletion");
      // As in Consul, the index blocks again when the deletion has left the history.
      await compact();
    }
    await kv.delete("config/app/c");
    for (let repeat = 2; repeat < 10; repeat++) assert.equal(await count(world), 1);
    const repeated = count(world);
    await waitUntilBlocked(world, 1);
    await clock.advance(1000);
    assert.equal(await repeated, 1, "a client that keeps its index is slowed down");
  },
);

test("a ModifyIndex fits in 31 bits at any revision, and leads back to that revision", () => {
  for (const revision of [1n, 21_475n, 2n ** 25n - 1n, 2n ** 25n, 2n ** 25n + 1n, 2n ** 44n]) {
    const field = fieldOfRevision(revision);
    assert(field > 0 && field < 2 ** 31, `${field} at revision ${revision}`);
    assert.equal(unwrap(BigInt(field), indexOfRevision(revision + 1000n)), indexOfRevision(revision));
  }
});

testEachStore("deleting any number of keys changes the index of a prefix", async (store) => {
  await using world = await startConsul(store);
  const { kv } = world.client;
  // These numbers leave the checksums of both kinds of index as they are.
  for (const [name, count] of Object.entries({ a: 31, b: 32, c: 1 })) {
    await Promise.all(Array.from({ length: count }, (_, key) => kv.put(`config/app/${name}/${key}`, "1")));
  }
  let { index } = await world.discovery.get(prefix);
  for (const name of ["a", "b"]) {
    await kv.delete({ prefix: `config/app/${name}/` });
    const next = await world.discovery.get(`${prefix}&index=${index}&wait=1ms`);
    assert(next.index > index);
    index = next.index;
  }
});

testEachStore("Spring's watch returns after a second with an unchanged index", async (store) => {
  const clock = new VirtualClock();
  await using world = await startConsul(store, {}, { clock });
  await world.client.kv.put("config/app/a", "1");
  const { index } = await world.discovery.get(prefix);
  const [spring, other] = ["55s", "55000ms"].map((wait) =>
    world.discovery.get(`${prefix}&index=${index}&wait=${wait}`),
  );
  await waitUntilBlocked(world, 2);
  await clock.advance(1000);
  assert.equal((await spring!).index, index);
  await waitUntilBlocked(world, 1);
  await clock.advance(60_000);
  assert.equal((await other!).index, index);
});

testEachStore(
  "a KV read that fails closes the connection, because Spring drops its values after a 5xx",
  async (store) => {
    await using world = await startConsul(store, {}, { maxHeld: 1 });
    const { index } = await world.discovery.get(prefix);
    const block = () => assert.rejects(world.discovery.get(`${prefix}&index=${index}`), /fetch failed/);
    const first = block();
    await waitUntilBlocked(world, 1);
    await block();
    await world.discovery.http.close(60_000);
    await first;
  },
);

testEachStore("a KV response of more than 16 MiB is rejected", async (store) => {
  await using world = await startConsul(store);
  for (let index = 0; index < 17; index++) await world.client.kv.put(`config/${index}`, "x".repeat(2 ** 20));
  assert.equal((await world.discovery.get("/v1/kv/config/?recurse")).status, 413);
  assert.equal((await world.discovery.get("/v1/kv/config/?keys")).json.length, 17);
});
