// The rules that all live objects share: a final state, and one `close` event that carries the error, if there was one.
import assert from "node:assert/strict";
import type { EventEmitter } from "node:events";
import { test } from "node:test";
import {
  openSession,
  Queue,
  Registry,
  SessionLostError,
  startSchedule,
  startShards,
  startSingleton,
  Topic,
  watchShards,
} from "../../recipes/index.ts";
import { LeaseLostError } from "../../sdk/for-recipes.ts";
import { type Client, connect } from "../../sdk/index.ts";
import { startTestServer } from "../../server/testing/index.ts";
import { waitFor } from "../support/wait.ts";

interface LiveObject {
  readonly state?: string;
  on(event: "close", listener: (error?: unknown) => void): unknown;
  close(): Promise<void>;
}

function closeEventsOf(live: Pick<LiveObject, "on">): readonly unknown[] {
  const errors: unknown[] = [];
  live.on("close", (error) => errors.push(error));
  return errors;
}

const untilAborted = ({ signal }: { readonly signal: AbortSignal }): Promise<unknown> =>
  new Promise((resolve) => signal.addEventListener("abort", resolve));

const instance = { service: "s", id: "a", address: "a:1" };

const starters: { readonly [name: string]: (client: Client) => LiveObject | Promise<LiveObject> } = {
  client: (client) => client,
  lease: (client) => client.lease.open({ ttl: "60s" }),
  session: (client) => openSession(client),
  collection: (client) => client.watchCollection({ prefix: "users/" }),
  registration: (client) => new Registry(client).register(instance),
  resolver: (client) => new Registry(client).resolve("s"),
  singleton: (client) => startSingleton(client, "singleton", untilAborted),
  "member of shards": (client) => startShards(client, "shards", { shards: 2 }, untilAborted),
  "shard map": (client) => watchShards(client, "shards"),
  schedule: (client) => startSchedule(client, "schedule", "0 3 1 1 *", () => undefined),
  consumer: (client) => new Queue(client, "queue").consume(() => undefined),
};

for (const [name, start] of Object.entries(starters)) {
  test(`a ${name} that is closed twice emits close once, without an error`, async () => {
    await using server = await startTestServer();
    await using client = await connect(server.clientOptions);
    const live = await start(client);
    const errors = closeEventsOf(live);
    await live.close();
    await live.close();
    await waitFor("the close event", () => errors.length > 0);
    await client.close();
    assert.deepEqual(errors, [undefined]);
    if (live.state !== undefined) assert.equal(live.state, "closed");
  });
}

test("a live object that ends by itself emits close once, with the reason", async () => {
  await using server = await startTestServer();
  await using client = await connect(server.clientOptions);
  const session = await openSession(client, { ttl: "60s" });
  const lease = await client.lease.open({ ttl: "60s" });
  const singleton = startSingleton(client, "singleton", untilAborted, { session, restartDelay: 0 });
  const consumer = new Queue(client, "queue", { session }).consume(() => undefined);
  const registration = await new Registry(client, { session }).register(instance);
  for (const job of [singleton, consumer] as EventEmitter[])
    job.on("failure", () => undefined).on("warning", () => undefined);
  const objects = [lease, singleton, consumer, registration];
  const events = objects.map(closeEventsOf);
  await waitFor("the singleton runs", () => singleton.state === "running");

  await server.expire(session.id);
  await server.expire(lease.id);
  await server.advance("30s");
  await new Queue(client, "queue").add("wakes the consumer");
  await waitFor("all have ended", () => events.every((errors) => errors.length > 0));
  for (const live of objects) await live.close();
  assert.deepEqual(
    events.map((errors) => errors.map((error) => (error as Error).constructor)),
    [[LeaseLostError], [SessionLostError], [SessionLostError], [SessionLostError]],
  );
});

test("a schedule stores its run under the field names that other instances read", async () => {
  await using server = await startTestServer();
  await using client = await connect(server.clientOptions);
  server.setTime("2030-01-01T02:59:00Z");
  await using schedule = startSchedule(client, "nightly", "0 3 * * *", () => undefined);
  await server.advance("2m");
  const { slot, outcome, ...rest } = JSON.parse((await client.kv.get("nightly"))!.value);
  assert.deepEqual([slot, outcome], ["2030-01-01T03:00:00.000Z", "done"]);
  assert.deepEqual(Object.keys(rest), ["startedAt", "finishedAt", "by", "pattern", "since", "crashes"]);
  assert.deepEqual((await schedule.lastRun())?.scheduledAt, new Date(slot));
});

test("a retention period needs a unit", async () => {
  await using client = await connect({ endpoints: "http://127.0.0.1:1", lazy: true });
  assert.throws(() => new Topic(client, "topic", { retention: 86_400 as never }), /use "86400s" for seconds/);
  assert.throws(() => new Queue(client, "queue", { idRetention: 86_400 as never }), /use "86400s" for seconds/);
});
