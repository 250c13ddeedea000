// Shards on real servers: balance, named shards, the count, and calls to owners. shards-timing.nightly-test.ts has the rules that
// depend on time, and the simulator has the faults.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import { createServer as createSecureServer } from "node:https";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import type { ConnectionOptions } from "node:tls";
import { createDeferred } from "../../../lib/async/abort.ts";
import {
  openSession,
  type ShardContext,
  type Shards,
  type ShardsOptions,
  startShards,
  watchShards,
} from "../../../recipes/index.ts";
import { type Client, op } from "../../../sdk/index.ts";
import { TestPki } from "../../server/transport/support/certificates.ts";
import { waitFor } from "../../support/wait.ts";
import { listen } from "../registry/backends.ts";
import { eachTarget, isSettled, keysBelow, serveShard, sharesOf, untilAborted } from "../support.ts";

type Handler = (request: IncomingMessage, response: ServerResponse, shards: Shards) => unknown;

/** A member with an HTTP server. */
async function serve(client: Client, name: string, options: ShardsOptions, handle: Handler) {
  const server = createServer((request, response) => handle(request, response, shards)).listen(0, "127.0.0.1");
  await once(server, "listening");
  const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  const shards = startShards(client, name, { ...options, address }, serveShard);
  const stopServer = (): void => server.close().closeAllConnections();
  return { shards, address, stopServer, [Symbol.asyncDispose]: () => shards.close().finally(stopServer) };
}

eachTarget((world) => {
  test("a join moves only the new member's share, and each move passes on its last checkpoint", async () => {
    const [client, name] = [await world.connect(), `${world.prefix()}s`];
    const starts: string[] = [];
    const start = () =>
      startShards(client, name, { shards: 150, rebalanceDelay: 0, startsPerSecond: 1000 }, async (shard) => {
        const { id, token, signal, commit } = shard;
        const key = `${name}/cursors/${id}`;
        const previous = BigInt((await client.kv.get(key))?.value ?? 0);
        starts.push(previous === 0n ? "first" : previous < token ? "resumed" : "out of order");
        await untilAborted(shard);
        await commit(client.txn().then(op.put(key, String(token)), op.put(`${name}/why/${id}`, signal.reason.reason)));
      });
    await using a = start();
    await waitFor("all shards", () => starts.length === 150);
    await using b = start();
    await waitFor("two shares", () => sharesOf(a, b) === "75,75" && starts.length >= 225);
    await using c = start();
    await waitFor("three shares", () => sharesOf(a, b, c) === "50,50,50" && starts.length >= 275);
    const [moved, left] = [c.running[0], a.running[0]];
    assert.equal((await client.kv.get(`${name}/why/${moved}`))?.value, "moving");
    await a.close();
    assert.equal((await client.kv.get(`${name}/why/${left}`))?.value, "closing");
    await waitFor("the handover", () => sharesOf(b, c) === "75,75" && starts.length >= 325);
    assert.deepEqual(starts.slice(150), Array(175).fill("resumed"));
    await Promise.all([b.close(), c.close()]);
    assert.deepEqual(await keysBelow(client, `${name}//`), [`${name}//shards/count`]);
  });

  test("any process adds and removes shards, whose IDs may be any text", async () => {
    const [client, name] = [await world.connect(), `${world.prefix()}s`];
    const ended = new Map<string, string>();
    await using observer = await watchShards(client, name);
    await observer.add("early");
    await using member = startShards(client, name, { shards: ["a/b", "ü\n//shards/count"] }, async (shard) => {
      await serveShard(shard);
      ended.set(shard.id, shard.signal.reason.reason);
    });
    await waitFor("the tasks", () => member.running.length === 3);
    await observer.remove("a/b");
    await observer.remove("never added");
    await observer.add("late");
    assert.deepEqual(observer.ids, ["early", "late", "ü\n//shards/count"]);
    const { token } = await member.waitForOwner("late");
    await waitFor("the changes", () => String(member.running) === String(observer.ids));
    assert.deepEqual([...ended], [["a/b", "removed"]]);
    assert.deepEqual(member.ownerOf("late"), { address: undefined, token, isLocal: true });
    assert.deepEqual(await observer.waitForOwner("late"), { address: undefined, token, isLocal: false });
    assert.equal(await member.runLocal("late", (_, shard) => assert.equal(shard.token, token)), true);
    await assert.rejects(observer.waitForOwner("a/b"), { code: "NOT_FOUND" });
    await assert.rejects(observer.fetch("a/b", "/"), { code: "NOT_FOUND" });
    await assert.rejects(observer.fetch("late", "/"), { code: "NO_INSTANCES", message: /no `address` option/ });
    assert.throws(() => observer.shardOf("key"), { code: "FAILED_PRECONDITION" });
  });

  test("a member with another count gets an error and runs nothing, even after the count was deleted", async () => {
    const [client, name] = [await world.connect(), `${world.prefix()}s`];
    await using member = startShards(client, name, { shards: 4 }, serveShard);
    await waitFor("the tasks", () => member.running.length === 4);
    const { token } = member.ownerOf("0")!;
    for (const shards of [5, ["0"]]) {
      let hasRun = false;
      await client.kv.delete(`${name}//shards/count`);
      const other = startShards(client, name, { shards }, () => (hasRun = true)).on("warning", () => undefined);
      const closed = once(other, "close");
      await assert.rejects(other.waitForJoin(), { code: "CONFLICT", message: /the cluster has a count of 4/ });
      assert.equal((await closed)[0].code, "CONFLICT");
      assert.equal(hasRun, false);
    }
    assert.equal(await member.runLocal("0", (_, shard) => assert.equal(shard.token, token)), true);
    await assert.rejects(member.add("4"), { code: "CONFLICT" });
  });

  test("shardOf is the documented hash", async () => {
    const [client, name] = [await world.connect(), `${world.prefix()}s`];
    await using member = startShards(client, name, { shards: 7 }, untilAborted);
    await member.waitForJoin();
    await using observer = await watchShards(client, name);
    // The first bytes of the test vector of FIPS 180-4.
    for (const map of [member, observer]) assert.equal(map.shardOf("abc"), String(0xba7816bf % 7));
  });

  test("a deleted or overwritten owner key ends its task, whose commits are fenced", async () => {
    const [client, name] = [await world.connect(), `${world.prefix()}s`];
    const runs: ShardContext[] = [];
    await using _member = startShards(client, name, { shards: 1 }, (shard) => runs.push(shard) && untilAborted(shard));
    await waitFor("the task", () => runs.length === 1);
    const key = `${name}//shards/owners/0`;
    await client.kv.put(key, "another client");
    await assert.rejects(runs[0]!.commit(client.txn().then(op.put(`${name}/data`, "late"))), { code: "LOCK_LOST" });
    await client.kv.delete(key);
    await waitFor("the next task", () => runs.length === 2);
    await client.kv.delete(key);
    await waitFor("the third task", () => runs.length === 3);
    assert.deepEqual([runs[0]!.signal.reason.reason, runs[1]!.signal.reason.reason], ["deleted", "deleted"]);
    assert.equal(await client.kv.get(`${name}/data`), undefined);
  });

  test("a task can close its member, and a lost fixed session closes it with an error", async () => {
    const [client, name] = [await world.connect(), `${world.prefix()}s`];
    let starts = 0;
    const member: Shards = startShards(client, name, { shards: 5 }, () => ++starts && member.close());
    await once(member, "close");
    assert.equal(starts, 1);
    const session = await openSession(client);
    const fixed = startShards(client, name, { shards: 5, session }, untilAborted).on("warning", () => undefined);
    await fixed.waitForJoin();
    const closed = once(fixed, "close");
    await client.lease.revoke(session.id);
    assert.equal((await closed)[0].code, "SESSION_LOST");
  });

  test("a POST that the former owner refuses is executed once, by the next owner", async () => {
    const [client, name] = [await world.connect(), `${world.prefix()}s`];
    const log: string[] = [];
    const arrived = createDeferred<void>();
    const handle =
      (who: string): Handler =>
      async (request, response, shards) => {
        if (who === "a") arrived.resolve(await shards.close());
        const work = async () => log.push(`${who} ${request.url} ${await request.toArray()}`);
        response.writeHead((await shards.runLocal("0", work)) ? 200 : 421).end(who);
      };
    await using a = await serve(client, name, { shards: 1 }, handle("a"));
    await waitFor("the task", () => a.shards.running.length === 1);
    await using observer = await watchShards(client, name);
    const response = observer.fetch("0", "/x?y", { method: "POST", body: "body" });
    await arrived.promise;
    assert.equal(await isSettled(response), false);
    await using _b = await serve(client, name, { shards: 1 }, handle("b"));
    assert.equal(await (await response).text(), "b");
    assert.deepEqual(log, ["b /x?y body"]);
  });

  for (const fault of ["hangs", "resets", "is down"]) {
    test(`if the owner ${fault}, a request goes to the next owner unless that could repeat a POST`, async () => {
      const [client, name] = [await world.connect(), `${world.prefix()}s`];
      const seen = new Set<string | undefined>();
      await using a = await serve(client, name, { shards: 1 }, ({ method }) => seen.add(method));
      await waitFor("the task", () => a.shards.running.length === 1);
      await using _b = await serve(client, name, { shards: 1 }, ({ method }, response) => response.end(`b ${method}`));
      await using observer = await watchShards(client, name, { fetch: { attemptTimeout: Number.POSITIVE_INFINITY } });
      if (fault === "is down") a.stopServer();
      const results = ["GET", "POST"].map((method) =>
        observer.fetch("0", "/", { method }).then(
          (response) => response.text(),
          ({ code, outcome }) => `${code} ${outcome}`,
        ),
      );
      if (fault !== "is down") await waitFor("the requests", () => seen.size === 2);
      if (fault === "resets") a.stopServer();
      await a.shards.close();
      assert.equal(await results[0], "b GET");
      a.stopServer();
      assert.equal(await results[1], fault === "is down" ? "b POST" : "CONNECTION_FAILED unknown");
    });
  }

  test("an owner can respond after its shard is gone, and a redirect is returned", async () => {
    const [client, name] = [await world.connect(), `${world.prefix()}s`];
    await using observer = await watchShards(client, name);
    await using a = await serve(client, name, { shards: ["x"] }, async ({ method }, response) => {
      await observer.remove("x");
      if (method === "POST") return void response.writeHead(421).end();
      response.writeHead(303, { location: "http://files.example/x" }).end();
    });
    await a.shards.waitForJoin();
    assert.equal((await observer.fetch("x", "/", { method: "DELETE" })).status, 303);
    await observer.add("x");
    await assert.rejects(observer.fetch("x", "/", { method: "POST" }), { code: "NOT_FOUND", outcome: "notApplied" });
    await assert.rejects(observer.fetch("x", "http://host/"), { code: "INVALID_ARGUMENT" });
  });

  test("a call with TLS verifies the name and the issuer of the owner's certificate", async () => {
    const [client, name] = [await world.connect(), `${world.prefix()}s`];
    using pki = new TestPki();
    const authority = pki.authority("test");
    const ca = authority.certPem;
    const { certPem: cert, keyPem: key } = authority.issue({ hosts: [`${name.replace(/\W+/g, "-")}.shards`, "rooms"] });
    using server = await listen(createSecureServer({ cert, key }, (_, response) => response.end("owner")));
    await using member = startShards(client, name, { shards: ["x"], address: server.address }, untilAborted);
    await waitFor("the task", () => member.running.length === 1);
    const call = async (tls: ConnectionOptions, resolveTimeout?: number): Promise<string> => {
      await using observer = await watchShards(client, name, { fetch: { tls, resolveTimeout } });
      return await (await observer.fetch("x", "/")).text();
    };
    assert.equal(await call({ ca }), "owner");
    assert.equal(await call({ ca, servername: "rooms" }), "owner");
    await assert.rejects(call({ ca, servername: "other" }, 1), /altnames/);
    await assert.rejects(call({}, 1), /certificate/);
  });

  test("a call ends with the last refusal at its resolveTimeout, and at once with its signal", async () => {
    const [client, name] = [await world.connect(), `${world.prefix()}s`];
    const aborting = new AbortController();
    await using a = await serve(client, name, { shards: 1 }, ({ url }, response) => {
      if (url === "/abort") aborting.abort(new Error("enough"));
      response.writeHead(421).end();
    });
    await waitFor("the task", () => a.shards.running.length === 1);
    await using observer = await watchShards(client, name, { fetch: { resolveTimeout: 100 } });
    assert.equal((await observer.fetch("0", "/")).status, 421);
    await assert.rejects(a.shards.fetch("0", "/abort", { signal: aborting.signal }), /enough/);
    await a.shards.close();
    await waitFor("the release", () => observer.ownerOf("0") === undefined);
    await assert.rejects(observer.fetch("0", "/"), { code: "RESOLVE_FAILED", outcome: "notApplied" });
  });

  test("a member of a closed client closes", async () => {
    const client = await world.connect();
    await client.close();
    await assert.rejects(async () => startShards(client, "s", { shards: 1 }, untilAborted).waitForJoin(), {
      code: "CLOSED",
    });
  });
});
