// Validation of option names and TTLs. None of these cases reaches a server.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Client, connect, op } from "../../sdk/index.ts";

const endpoints = "http://127.0.0.1:1";
const invalid = (message: string | RegExp) => ({ code: "INVALID_ARGUMENT", message });

test("connect rejects unknown options and suggests the right name", async () => {
  const cases: readonly (readonly [options: object, message: string | RegExp])[] = [
    [{ deadline: 1 }, 'unknown client option "deadline": did you mean "requestTimeout"?'],
    [{ hosts: endpoints }, /did you mean "endpoints"/],
    [{ auth: {} }, /did you mean "credentials"/],
    [{ dialTimeout: 1 }, /did you mean "connectTimeout"/],
    [{ connectTimeoutMs: 1 }, /did you mean "connectTimeout"/],
    [{ namesapce: "a" }, /did you mean "namespace"/],
    [{ colour: "red" }, /^unknown client option "colour": expected one of endpoints, /],
    [{ credentials: { name: "a", password: "b" } }, /did you mean "username"/],
    [{ credentials: { rootCertificate: "" } }, /did you mean "tls.ca"/],
    [{ tls: { privateKey: "" } }, /did you mean "key"/],
    [{ retry: { attempts: 1 } }, /did you mean "maxAttempts"/],
    [{ loadBalancingPolicy: "round_robin" }, 'invalid loadBalancingPolicy "round_robin": did you mean "roundRobin"?'],
  ];
  for (const [options, message] of cases) await assert.rejects(connect({ endpoints, ...options }), invalid(message));
});

test("calls, operations and watches reject unknown options", async () => {
  await using client = new Client({ endpoints });
  const deadline = { deadline: 1 } as never;
  for (const call of [
    () => client.kv.get("a", deadline),
    () => client.kv.put("a", "1", deadline),
    () => client.kv.update("a", () => "1", deadline),
    () => client.txn().commit(deadline),
    () => client.lease.keepAliveOnce(1n, deadline),
    () => client.auth.status(deadline),
    () => client.waitForReady(deadline),
  ]) {
    await assert.rejects(call, invalid('unknown option "deadline": did you mean "timeout"?'));
  }
  await assert.rejects(client.kv.get("a", AbortSignal.abort() as never), invalid(/pass it as \{ signal \}/));
  assert.throws(() => op.put("a", "1", { lease: 1n } as never), invalid(/did you mean "leaseId"/));
  assert.throws(() => client.watch("a", { prevKv: true } as never), invalid(/did you mean "previous"/));
  assert.throws(() => client.clone(deadline), invalid(/did you mean "requestTimeout"/));
});

test("a TTL without a unit is rejected with both spellings", async () => {
  await using client = await connect({ endpoints, lazy: true });
  assert(client instanceof Client);
  const error = invalid(/got 60; use "60s" for seconds or "60ms" for milliseconds$/);
  // @ts-expect-error A bare number is also a type error.
  await assert.rejects(client.lease.grant({ ttl: 60 }), error);
  await assert.rejects(client.lease.open({ ttl: "60" as never }), error);
  await assert.rejects(client.lease.grant({} as never), invalid(/got undefined; use, for example, "60s"/));
});
