// Tests each TestServer method through the SDK and recipes.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Mutex, openSession, Registry } from "../../../recipes/index.ts";
import { type Client, type ClientOptions, CompactedError, connect, type KeyInfo } from "../../../sdk/index.ts";
import { startTestServer, type TestServer } from "../../../server/testing/index.ts";
import { lenientLiveness, rejection } from "../../sdk/harness.ts";
import { waitFor } from "../../support/wait.ts";

interface Pair extends AsyncDisposable {
  readonly server: TestServer;
  readonly client: Client;
}

/** Starts a server and connects a client to it. */
async function start(options: Partial<ClientOptions> = {}): Promise<Pair> {
  const server = await startTestServer();
  const client = await connect({ endpoints: server.endpoint, requestTimeout: "2m", ...lenientLiveness, ...options });
  return {
    server,
    client,
    async [Symbol.asyncDispose]() {
      await client.close();
      await server.close();
    },
  };
}

/** Whether `promise` has settled by the time `others` completes. */
async function isSettled(promise: Promise<unknown>, others: () => Promise<unknown>): Promise<boolean> {
  let settled = false;
  const note = (): void => {
    settled = true;
  };
  promise.then(note, note);
  await others();
  return settled;
}

test("advance expires a lease at its TTL, and not before", async () => {
  await using pair = await start();
  const { server, client } = pair;
  const { id } = await client.lease.grant({ ttl: "10m" });
  await client.kv.put("a", "1", { leaseId: id });
  await client.kv.put("b", "1");
  const watch = client.watch("a", { only: "delete" });
  await watch.ready;
  await server.advance("9m");
  assert.equal((await client.kv.get("a"))?.value, "1");
  await server.advance("1m");
  assert.equal(await client.kv.get("a"), undefined);
  assert.equal((await client.kv.get("b"))?.value, "1");
  const { value } = await watch.next();
  assert.deepEqual([value?.events[0]?.type, value?.events[0]?.key], ["delete", "a"]);
});

test("advance expires hundreds of leases, and keeps those with a longer TTL", async () => {
  await using pair = await start();
  const { server, client } = pair;
  const grants = Array.from({ length: 300 }, async (_, index) => {
    const { id } = await client.lease.grant({ ttl: index % 2 === 0 ? "10s" : "1h" });
    await client.kv.put(`leased/${index}`, "", { leaseId: id });
  });
  await Promise.all(grants);
  await server.advance("10s");
  const { items } = await client.kv.list({ prefix: "leased/" });
  assert.equal(items.length, 150);
});

test("expire deletes a lease's keys and ends its session", async () => {
  await using pair = await start({ electionTimeout: 100 });
  const { server, client } = pair;
  const session = await openSession(client, { ttl: "6s" });
  await client.kv.put("mine", "1", { leaseId: session.id });
  const { id: other } = await client.lease.grant({ ttl: "1h" });
  await server.expire(session.id);
  assert.equal(await client.kv.get("mine"), undefined);
  await waitFor("the session is lost", () => session.state === "lost");
  assert.equal((session.signal.reason as Error).name, "SessionLostError");
  await server.expire(other);
  assert.match((await rejection(server.expire(other))).message, /^failed to expire lease [0-9a-f]+: lease not found/);
});

test("a lock is lost when its session expires, and the next waiter acquires it", async () => {
  await using pair = await start();
  const { server, client } = pair;
  const session = await openSession(client, { ttl: "1h" });
  const lock = await new Mutex(client, "orders/42", { session }).acquire();
  const next = new Mutex(client, "orders/42", { session: await openSession(client, { ttl: "1h" }) }).acquire();
  await server.expire(session.id);
  await waitFor("the lock is lost", () => lock.signal.aborted);
  assert((await next).token > lock.token);
});

test("a paused server does not respond or expire leases, and responds after resume", async () => {
  await using pair = await start();
  const { server, client } = pair;
  const { id } = await client.lease.grant({ ttl: "30s" });
  await client.kv.put("a", "1", { leaseId: id });
  server.pause();
  server.pause();
  const read = client.kv.get("a");
  const isAnswered = await isSettled(read, () => server.advance("1m"));
  assert.equal(isAnswered, false);
  assert.match((await rejection(server.compact())).message, /paused: call resume\(\) before compact\(\)/);
  server.resume();
  server.resume();
  assert.equal((await read)?.value, "1");
});

test("a partition resets existing and new connections until it is healed", async () => {
  await using pair = await start();
  const { server, client } = pair;
  await client.kv.put("a", "1");
  server.partition();
  await assert.rejects(client.kv.get("a", { timeout: 200 }), { code: "TIMEOUT" });
  await assert.rejects(connect({ endpoints: server.endpoint, connectTimeout: 200 }), { code: "UNAVAILABLE" });
  server.heal();
  server.heal();
  await client.waitForReady({ timeout: "30s" });
  assert.equal((await client.kv.get("a", { timeout: "30s" }))?.value, "1");
});

test("a silent partition delays requests until it is healed, while leases expire", async () => {
  await using pair = await start();
  const { server, client } = pair;
  const { id } = await client.lease.grant({ ttl: "10s" });
  await client.kv.put("a", "1", { leaseId: id });
  server.partition({ as: "silence" });
  const read = client.kv.get("a");
  assert.equal(await isSettled(read, () => server.advance("10s")), false);
  server.heal();
  assert.equal(await read, undefined);
});

test("a registration is restored after a partition that outlasted its session", async () => {
  await using pair = await start();
  const { server, client } = pair;
  await using visitor = await connect({ endpoints: server.endpoint, ...lenientLiveness });
  await using _registration = await new Registry(client).register({
    service: "billing",
    address: "10.0.0.7",
    port: 8443,
  });
  const list = async () => (await visitor.kv.list({ prefix: "" }, { timeout: "30s" })).items;
  const [before] = await list();
  assert(before !== undefined);
  server.partition();
  await server.advance("1h");
  server.heal();
  // It is registered under the same name, with a new session.
  const isRecreated = ({ key, createRevision }: KeyInfo): boolean =>
    key === before.key && createRevision > before.createRevision;
  await waitFor("the instance is registered again", async () => (await list()).some(isRecreated));
});

test("a watch misses no events across restarts, crashes and compaction", async () => {
  await using pair = await start();
  const { server, client } = pair;
  const watch = client.watch({ prefix: "n/" });
  await watch.ready;
  const seen: string[] = [];
  const reading = (async () => {
    for await (const { events } of watch) {
      for (const event of events) seen.push(event.key);
      if (seen.length === 8) return;
    }
  })();
  const put = (key: string): Promise<unknown> => client.kv.put(key, "", { timeout: "30s" });
  await put("n/1");
  await server.restart();
  await put("n/2");
  await server.compact();
  await put("n/3");
  await server.crash();
  await put("n/4");
  const [first] = await Promise.all([server.restart(), server.crash()]);
  assert.equal(first, undefined);
  for (const key of ["n/5", "n/6", "n/7", "n/8"]) await put(key);
  await reading;
  assert.deepEqual(seen, ["n/1", "n/2", "n/3", "n/4", "n/5", "n/6", "n/7", "n/8"]);
  assert.deepEqual(
    (await client.kv.list({ prefix: "n/" })).items.map(({ key }) => key),
    seen,
  );
});

test("acknowledged writes and their leases survive a crash", async () => {
  await using pair = await start();
  const { server, client } = pair;
  const { id } = await client.lease.grant({ ttl: "10m" });
  await client.kv.put("leased", "1", { leaseId: id });
  let acknowledged = 0;
  let isOver = false;
  const writing = (async () => {
    for (let next = 1; !isOver; next++) {
      await client.kv.put("counter", `${next}`, { timeout: "30s" }).then(
        () => {
          acknowledged = next;
        },
        // An interrupted write may or may not have been applied.
        () => undefined,
      );
    }
  })();
  for (let round = 1; round <= 5; round++) {
    const before = acknowledged;
    await waitFor("something was written", () => acknowledged > before);
    await server.crash();
  }
  isOver = true;
  await writing;
  assert(Number((await client.kv.get("counter"))?.value) >= acknowledged);
  assert.equal((await client.kv.get("leased"))?.value, "1");
  // A new leader resets the lease to its full TTL plus an election timeout.
  await server.advance("11m");
  assert.equal(await client.kv.get("leased"), undefined);
});

test("compact discards old revisions", async () => {
  await using pair = await start();
  const { server, client } = pair;
  const { header } = await client.kv.put("a", "1");
  await client.kv.put("a", "2");
  const revision = await server.compact();
  assert.equal(revision, header.revision + 1n);
  assert.equal(await server.compact(), revision);
  assert((await rejection(client.kv.get("a", { revision: header.revision }))) instanceof CompactedError);
  assert.equal((await client.kv.get("a", { revision }))?.value, "2");
});

test("settings override the server's limits", async () => {
  await using server = await startTestServer({ settings: { maxRequestBytes: 1000 } });
  await using client = await connect(server.endpoint);
  assert.match((await rejection(client.kv.put("a", "x".repeat(2000)))).message, /too large/);
});

test("an unknown setting and a TTL without a unit are rejected", async () => {
  await assert.rejects(startTestServer({ settings: { authTokenTtlMs: 1000 } as never }), /did you mean "authTokenTtl"/);
  await assert.rejects(startTestServer({ settings: { authTokenTtl: 30 as never } }), /use "30s" for seconds/);
});

test("the server logs through the same logger as a client", async () => {
  const entries: (readonly [object, string])[] = [];
  const log = (fields: object, message: string): void => void entries.push([fields, message]);
  await using _server = await startTestServer({ logger: { debug: log, info: log, warn: log, error: log } });
  assert(entries.some(([fields, message]) => "caller" in fields && typeof message === "string"));
});

test("a client that syncs its endpoints from the member list stays connected", async () => {
  await using pair = await start();
  const { server, client } = pair;
  assert.deepEqual(await client.refreshEndpoints(), [server.endpoint]);
  await client.kv.put("a", "1");
});

test("snapshots, auth and HTTP endpoints work as on a production member", async () => {
  await using pair = await start();
  const { server, client } = pair;
  await client.kv.put("a", "1");
  let bytes = 0;
  for await (const { blob } of client.maintenance.snapshot()) bytes += blob.length;
  assert(bytes > 4096);
  const lines = (await (await fetch(`${server.endpoint}/metrics`)).text()).split("\n");
  // The counter is exported as zero before its first increment.
  const internal = lines.find((line) => /^grpc_server_handled_total.*"Put".*"Internal"/.test(line));
  assert.match(internal ?? "", / 0$/);
  assert.deepEqual(
    lines.filter((line) => /^(process|nodejs)_/.test(line)),
    [],
  );
  await client.auth.users.add("root", "secret");
  await client.auth.roles.add("root");
  await client.auth.users.grantRole("root", "root");
  await client.auth.enable();
  await using root = await connect({
    endpoints: server.endpoint,
    credentials: { username: "root", password: "secret" },
  });
  assert.equal((await root.kv.get("a"))?.value, "1");
  // The token expires, and the client authenticates again.
  await server.advance("10m");
  assert.equal((await root.kv.get("a"))?.value, "1");
});
