// Runs the servers of docs/guide/shards.md and shards-in-depth.md through a rolling deploy and a kill, under continuous
// load, and in node:cluster.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { watchShards } from "../../../recipes/index.ts";
import { connect } from "../../../sdk/index.ts";
import { freePorts } from "../../support/free-ports.ts";
import { launchNode, type TestProcess } from "../../support/process.ts";
import { quorateTarget } from "../../support/server-under-test.ts";
import { waitFor } from "../../support/wait.ts";
import { compile } from "./compile.ts";
import { blockWith } from "./js-examples.ts";

const rooms = ["lobby", "kitchen"];
/** Each client always has this many unacknowledged messages, so every fault interrupts some. */
const windowSize = 5;

/** A client process, which gets a new line of input whenever it prints one of its own. */
class Chatter {
  readonly name: string;
  readonly room: string;
  readonly process: TestProcess;
  readonly sent: string[] = [];
  readonly printed: string[] = [];

  constructor(program: string, name: string, room: string, ports: readonly number[]) {
    this.name = name;
    this.room = room;
    this.process = launchNode([program, room, ports.join(",")], { stdin: "pipe" });
    this.process.onLine("stdout", (line) => {
      this.printed.push(line);
      if (this.isOwn(line)) this.#send();
    });
    while (this.sent.length < windowSize) this.#send();
  }

  readonly isOwn = (text: string): boolean => text.startsWith(`${this.name} `);

  #send(): void {
    const input = this.process.child.stdin!;
    if (input.writableEnded) return;
    this.sent.push(`${this.name} ${this.sent.length}`);
    input.write(`${this.sent.at(-1)}\n`);
  }
}

async function waitForProgress(chatters: readonly Chatter[]): Promise<void> {
  const goals = chatters.map(({ sent }) => sent.length + 2 * windowSize);
  await waitFor("every client is served", () => chatters.every(({ sent }, i) => sent.length >= goals[i]!), 60_000);
}

test("the chat server stores every message once through a rolling deploy and a kill", async (t) => {
  const sources = { "server.ts": "new WebSocketServer(", "client.ts": "new WebSocket(" };
  using compiled = compile(
    new Map(Object.entries(sources).map(([file, part]) => [file, blockWith("shards-in-depth.md", part)])),
  );
  assert.equal(compiled.errors, "");
  await using store = await quorateTarget().start();
  await using client = await connect(store.endpoint);
  await using shards = await watchShards(client, "chat");
  const ports = await freePorts(4);
  const servers = new Map<string | undefined, TestProcess>();
  const start = async (port: number): Promise<TestProcess> => {
    const env = { ...process.env, QUORATECTL_ENDPOINTS: store.endpoint, HOST: "127.0.0.1", PORT: String(port) };
    const server = launchNode([join(compiled.dir, "server.js")], { env });
    t.after(() => server.kill());
    servers.set(`127.0.0.1:${port}`, server);
    await server.waitForOutput("listening on port");
    return server;
  };
  const old = [await start(ports[0]!), await start(ports[1]!)];
  // The clients of a room begin on different servers, and try them in opposite orders.
  const chatters = rooms.flatMap((room) =>
    [ports, [1, 0, 3, 2].map((i) => ports[i]!)].map(
      (order, i) => new Chatter(join(compiled.dir, "client.js"), `${room}-${i}`, room, order),
    ),
  );
  t.after(() => Promise.all(chatters.map((chatter) => chatter.process.kill())));
  await waitForProgress(chatters);

  for (const [i, server] of old.entries()) {
    await start(ports[2 + i]!);
    server.signal("SIGTERM");
    assert.deepEqual([await server.closed, server.stderr], [[0, null], ""]);
    await waitForProgress(chatters);
  }
  const { address } = await shards.waitForOwner(shards.shardOf(rooms[0]!));
  assert.deepEqual(await servers.get(address)!.kill(), [null, "SIGKILL"]);
  await waitForProgress(chatters);

  for (const chatter of chatters) chatter.process.child.stdin!.end();
  await waitFor("the clients exit", () => chatters.every((chatter) => !chatter.process.isRunning), 60_000);
  for (const { process, room, sent, printed, isOwn } of chatters) {
    assert.deepEqual([await process.closed, process.stderr], [[0, null], ""]);
    const { items } = await client.kv.list({ prefix: `chat/rooms/${room}/` });
    const stored = items.map(({ value }) => value.slice(value.indexOf(" ") + 1));
    assert.deepEqual(printed.filter(isOwn), sent, "every message was acknowledged");
    assert.deepEqual(stored.filter(isOwn), sent, "every message is stored once, in order");
    assert.deepEqual(printed, stored.slice(0, printed.length), "the client saw the stored history");
  }
  t.diagnostic(`${chatters.flatMap(({ sent }) => sent).length} messages`);
});

/** Compiles the example whose tasks load a tenant for 200 ms, and starts a store for it. */
async function setUpTenants(t: TestContext, edit = (source: string) => source) {
  const compiled = compile(new Map([["orders.ts", edit(blockWith("shards.md", "startShards<Tenant>"))]]));
  t.after(() => compiled[Symbol.dispose]());
  assert.equal(compiled.errors, "");
  const store = await quorateTarget().start();
  const client = await connect(store.endpoint);
  t.after(() => client.close().then(() => store[Symbol.asyncDispose]()));
  const launch = (file: string): TestProcess =>
    launchNode([join(compiled.dir, file)], { env: { ...process.env, QUORATECTL_ENDPOINTS: store.endpoint } });
  return { dir: compiled.dir, launch, tenants: await watchShards(client, "tenants") };
}

test("no POST fails in a rolling deploy of tasks that load their state", async (t) => {
  const { launch, tenants } = await setUpTenants(t);
  const servers: TestProcess[] = [];
  t.after(() => Promise.all(servers.map((server) => server.kill())));
  const start = () => servers[servers.push(launch("orders.js")) - 1]!.waitForOutput("order ");
  for (let i = 0; i < 3; i++) await start();
  const ids = Array.from({ length: 12 }, (_, i) => `tenant-${i}`);
  for (const id of ids) await tenants.add(id);
  let [isDeploying, count] = [true, 0];
  const callers = ids.map(async (id) => {
    for (; isDeploying; count++) {
      const response = await tenants.fetch(id, `/${id}`, { method: "POST" });
      assert.match(`${response.status} ${await response.text()}`, /^200 order \d+$/);
    }
  });
  const deploy = async (): Promise<void> => {
    for (const old of [...servers]) {
      await start();
      old.signal("SIGTERM");
      assert.deepEqual([await old.closed, old.stderr], [[0, null], ""]);
    }
  };
  await Promise.all([...callers, deploy().finally(() => (isDeploying = false))]);
  t.diagnostic(`${count} requests`);
});

for (const exclusive of [true, false]) {
  test(`workers of node:cluster ${exclusive ? "have their own addresses" : "that share a port warn"}`, async (t) => {
    const edit = (source: string): string =>
      source
        .replace("exclusive: true", `exclusive: ${exclusive}`)
        .replace('name: "tenants",', 'name: "tenants", session: { ttl: "5s" },');
    const { dir, launch, tenants } = await setUpTenants(t, edit);
    const setup = JSON.stringify({ exec: join(dir, "orders.js") });
    writeFileSync(
      join(dir, "primary.cjs"),
      `const cluster = require("node:cluster"); cluster.setupPrimary(${setup}); for (let i = 0; i < 4; i++) cluster.fork();`,
    );
    // The workers exit with their primary.
    const primary = launch("primary.cjs");
    t.after(() => primary.kill());
    await waitFor("four members", () => tenants.keys.members.size === 4, 60_000);
    const addresses = new Set([...tenants.keys.members.values()].map(({ address }) => address));
    assert.equal(addresses.size, exclusive ? 4 : 1);
    if (exclusive) assert.equal((await tenants.fetch("globex", "/globex", { method: "POST" })).status, 200);
    else await waitFor("the warning", () => /the same address.*exclusive: true/.test(primary.stderr), 60_000);
  });
}
