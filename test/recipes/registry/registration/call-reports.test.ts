// A registered process reports the services that it has resolved.
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { readCallGraph } from "../../../../recipes/for-tools.ts";
import { Registry } from "../../../../recipes/index.ts";
import { connect } from "../../../../sdk/index.ts";
import { startTestServer } from "../../../../server/testing/index.ts";
import { waitFor } from "../../../support/wait.ts";

async function start(t: TestContext) {
  const server = await startTestServer();
  const client = await connect(server.clientOptions);
  t.after(() => client.close().then(() => server.close()));
  const graph = () => readCallGraph(client, "", {});
  const calls = async () =>
    (await graph()).calls.map(({ caller, callee, processes }) => `${caller}>${callee} ${processes}`);
  const revision = async () => (await client.kv.list({ prefix: "services/" })).revision;
  return { server, client, registry: new Registry(client), graph, calls, revision };
}

test("one write reports the calls of a service's registrations, and the last of them removes it", async (t) => {
  const { server, client, registry, calls, revision } = await start(t);
  await registry.resolve("billing");
  const [first, second] = await Promise.all(
    [1, 2].map((port) => registry.register({ service: "shop", address: `10.0.0.1:${port}` })),
  );
  const shop = await registry.resolve("shop");
  shop.on("change", () => assert.fail("a report has reached a resolver")).on("invalid", assert.fail);
  const before = await revision();
  await server.advance("11s");
  assert.deepEqual(await calls(), ["shop>billing 1", "shop>shop 1"]);
  for (let round = 0; round < 5; round++) {
    await (await registry.resolve("billing")).close();
    await server.advance("11s");
  }
  assert.equal(await revision(), before + 1n);
  await shop.close();

  await first!.close();
  await server.expire(second!.session!.id);
  await server.advance("20s");
  await waitFor("the report is back", async () => (await calls()).length === 2);
  await second!.close();
  assert.equal(await client.kv.count({ prefix: "" }), 0);
});

test("a process that is not registered, or has resolved nothing, writes no report", async (t) => {
  const { server, client, registry } = await start(t);
  await using other = await connect(server.clientOptions);
  await new Registry(other).resolve("billing");
  await registry.register({ service: "shop", address: "10.0.0.1:1" });
  await server.advance("30s");
  assert.equal(await client.kv.count({ prefix: "" }), 1);
});

test("the list is bounded, says so, and then causes no more writes", async (t) => {
  const { server, registry, graph, revision } = await start(t);
  await registry.register({ service: "shop", address: "10.0.0.1:1" });
  const resolve = async (name: string) => (await registry.resolve(name)).close();
  await Promise.all(Array.from({ length: 101 }, (_, index) => resolve(`s${index}`)));
  await server.advance("11s");
  const { calls, truncatedCallers, available } = await graph();
  assert.deepEqual([calls.length, truncatedCallers, [...available]], [100, ["shop"], ["shop"]]);
  const before = await revision();
  await resolve("another");
  await server.advance("11s");
  assert.equal(await revision(), before);
});
