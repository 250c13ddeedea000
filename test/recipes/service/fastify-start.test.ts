// At Fastify's timeout, the plugin says what it was waiting for, in place of a message about a forgotten callback.
import assert from "node:assert/strict";
import { test } from "node:test";
import { fastify } from "fastify";
import { fastifyQuorate } from "../../../recipes/fastify/index.ts";
import type { Client } from "../../../sdk/index.ts";
import { startTestServer } from "../../../server/testing/index.ts";
import { freePorts } from "../../support/free-ports.ts";
import { waitFor } from "../../support/wait.ts";

const [port] = await freePorts(1);
const unreachable = `127.0.0.1:${port}`;

test("the plugin says that it was waiting for a connection", async () => {
  const connection = { endpoints: unreachable, connectTimeout: "1s" } as const;
  const expected = { code: "TIMEOUT", message: /waiting for a connection .*pluginTimeout/ };
  const register = () => fastify({ pluginTimeout: 500 }).register(fastifyQuorate, { connection });
  await Promise.all([
    assert.rejects(async () => register(), expected),
    assert.rejects(async () => register().ready(), expected),
  ]);
});

test("the plugin says that it was waiting for the configuration, and closes its client", async (t) => {
  await using server = await startTestServer();
  const loading = Promise.withResolvers<Client>();
  const config = (client: Client): Promise<never> => {
    loading.resolve(client);
    return new Promise(() => undefined);
  };
  const timers = t.mock.method(globalThis, "setTimeout").mock;
  const app = fastify({ pluginTimeout: 987_654 });
  const starting = (async () => app.register(fastifyQuorate, { connection: { endpoints: server.endpoint }, config }))();
  const client = await loading.promise;
  // Only Fastify's timer is fired early, because the member and the client need theirs.
  const timer = timers.calls.findLast(({ arguments: [, delayMs = 0] }) => delayMs > 900_000 && delayMs <= 987_654)!;
  clearTimeout(timer.result);
  (timer.arguments[0] as () => void)();
  await assert.rejects(starting, { code: "TIMEOUT", message: /waiting for the configuration/ });
  await waitFor("the client is closed", () => client.state === "closed");
});

test("a connection that fails in time is reported as it is", async () => {
  const connection = { endpoints: unreachable, connectTimeout: "50ms" } as const;
  await assert.rejects(async () => fastify().register(fastifyQuorate, { connection }), { code: "UNAVAILABLE" });
});

test("a configuration that rejects with something other than an error is reported as it is", async () => {
  await using server = await startTestServer();
  const options = { connection: { endpoints: server.endpoint }, config: () => Promise.reject("no settings") };
  await assert.rejects(
    async () => fastify().register(fastifyQuorate, options).ready(),
    (reason) => reason === "no settings",
  );
});
