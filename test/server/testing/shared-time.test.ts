// Tests that `advance` moves the test server and the recipes of its clients together. No test waits in real time.
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { Election, Mutex, openSession, Queue, Registry, startSchedule } from "../../../recipes/index.ts";
import { type ClientOptions, connect } from "../../../sdk/index.ts";
import { startTestServer } from "../../../server/testing/index.ts";

async function start(t: TestContext) {
  const server = await startTestServer();
  const clients: { close(options: { revokeLeases: boolean }): Promise<void> }[] = [];
  t.after(async () => {
    for (const client of clients) await client.close({ revokeLeases: false });
    await server.close();
  });
  const open = async (options: Partial<ClientOptions> = {}) => {
    const client = await connect({ ...server.clientOptions, ...options });
    clients.push(client);
    return client;
  };
  return { server, open, client: await open() };
}

test("a session is never suspended while time passes, and a lease without keepalives expires", async (t) => {
  const { server, client } = await start(t);
  const session = await openSession(client, { ttl: "4s" });
  const states: string[] = [];
  session.on("state", (state) => states.push(state));
  const { id } = await client.lease.grant({ ttl: "1m" });
  await server.advance("2m");
  assert.deepEqual(states, []);
  assert.notEqual(await client.lease.timeToLive(session.id), undefined);
  assert.equal(await client.lease.timeToLive(id), undefined);
});

for (const as of ["reset", "silence"] as const) {
  test(`a leader in a partition (${as}) steps down before its lease expires, and the next one takes over`, async (t) => {
    const { server, client, open } = await start(t);
    const leadership = await new Election(client, "scheduler").campaign("a");
    server.partition({ as });
    await server.advance("5s");
    assert.equal(leadership.signal.aborted, false);
    await server.advance("7s");
    assert.equal(leadership.signal.aborted, true);
    await server.advance("5s");
    server.heal();
    const next = await new Election(await open(), "scheduler").campaign("b");
    assert(next.token > leadership.token);
  });
}

test("timeouts fire for the clients while the server is paused", async (t) => {
  const { server, client, open } = await start(t);
  await new Mutex(await open(), "a", { session: { ttl: "1h" } }).acquire();
  const waiting = assert.rejects(new Mutex(client, "a").acquire({ timeout: "1m" }), { name: "TimeoutError" });
  await server.advance("1m");
  await waiting;
  server.pause();
  const reading = assert.rejects(client.kv.get("a", { timeout: "10m" }), { code: /^(TIMEOUT|UNAVAILABLE)$/ });
  await server.advance("30s");
  await reading;
});

test("a nightly job runs once per night on two instances, with auth enabled", async (t) => {
  const { server, client, open } = await start(t);
  // The clock does not advance while the password is hashed on another thread.
  const adding = client.auth.users.add("root", "secret", { timeout: "1m" }).then(() => "added");
  assert.equal(await Promise.race([adding, server.advance("200ms")]), "added");
  await client.auth.users.grantRole("root", "root");
  await client.auth.enable();
  server.setTime("2030-01-01T02:59:30Z");
  const runs: string[] = [];
  const credentials = { username: "root", password: "secret" };
  const jobs = [await open({ credentials }), await open({ credentials })].map((each) =>
    startSchedule(each, "nightly", "0 3 * * *", ({ scheduledAt: slot }) => void runs.push(slot.toISOString())),
  );
  await server.advance("25s");
  assert.deepEqual(runs, []);
  await server.advance("10s");
  assert.deepEqual(runs, ["2030-01-01T03:00:00.000Z"]);
  assert.equal(jobs[0]!.nextRunAt?.toISOString(), "2030-01-02T03:00:00.000Z");
  // A restart discards the auth tokens, so the clients log in, on the password thread, while time passes.
  await server.restart();
  server.setTime("2030-01-02T02:59:30Z");
  await server.advance("35s");
  assert.deepEqual(runs.slice(1), ["2030-01-02T03:00:00.000Z"]);
  for (const job of jobs) await job.close();
  assert.throws(() => server.setTime("tomorrow"), /invalid time/);
});

test("a delayed item and its retry are delivered when they are due", async (t) => {
  const { server, client } = await start(t);
  const queue = new Queue(client, "mail", { retry: { backoff: "10s" } });
  const attempts: number[] = [];
  const consumer = queue.consume(({ attempt }) => assert(attempts.push(attempt) > 1));
  consumer.on("failure", () => undefined);
  await queue.add("hello", { delay: "30s" });
  const attemptsAfter = (ms: number) => server.advance(ms).then(() => attempts.length);
  assert.deepEqual([await attemptsAfter(25_000), await attemptsAfter(10_000), await attemptsAfter(10_000)], [0, 1, 2]);
  await consumer.close();
});

test("a registration follows its health check", async (t) => {
  const { server, client } = await start(t);
  let isHealthy = true;
  const registry = new Registry(client);
  await registry.register({ service: "billing", address: "10.0.0.7:80", check: { run: () => isHealthy } });
  await using resolver = await registry.resolve("billing", { keepLast: 0 });
  assert.equal(resolver.endpoints.length, 1);
  isHealthy = false;
  await server.advance("11s");
  assert.equal(resolver.endpoints.length, 0);
});

test("a pause or a resume takes effect in the middle of an advance", async (t) => {
  const { server, client } = await start(t);
  const { id } = await client.lease.grant({ ttl: "1m" });
  client.clock.setTimer(1000, () => server.pause());
  await server.advance("2m");
  server.resume();
  assert.notEqual(await client.lease.timeToLive(id), undefined);
  server.pause();
  client.clock.setTimer(1000, () => server.resume());
  await server.advance("2m");
  assert.equal(await client.lease.timeToLive(id), undefined);
});
