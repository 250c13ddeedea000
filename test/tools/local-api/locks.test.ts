// Locks and leaderships through the local API.
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect } from "node:net";
import { test } from "node:test";
import { Election, Mutex } from "../../../recipes/index.ts";
import { waitFor } from "../../support/wait.ts";
import { startApi, token } from "./scene.ts";

test("requests exclude each other and a Mutex, and their tokens increase", async (t) => {
  const { lock, other } = await startApi(t);
  const tokens: number[] = [];
  let holders = 0;
  const work = async (fencingToken: number): Promise<void> => {
    assert.equal(++holders, 1);
    tokens.push(fencingToken);
    await other.kv.get("a");
    holders--;
  };
  const overHttp = async (): Promise<void> => {
    const held = await lock("/v1/lock/locks/a%2Fb%20%25?wait=5m");
    assert.equal(held.response.headers["quorate-fencing-token"], `${held.token}`);
    await work(held.token);
    assert.deepEqual(await held.release(), { status: 200 });
    assert.equal(await held.nextLine(), null);
  };
  const inProcess = () => new Mutex(other, "locks/a/b %").runExclusive((held) => work(Number(held.token)));
  await Promise.all(Array.from({ length: 24 }, (_, i) => (i % 4 === 0 ? inProcess() : overHttp())));
  assert.deepEqual(
    tokens,
    [...new Set(tokens)].sort((a, b) => a - b),
  );
  assert.equal(tokens.length, 24);
});

test("a held lock or leadership is a conflict after the wait, and is released only once", async (t) => {
  const { lock, other } = await startApi(t);
  for (const path of ["/v1/lock/a?wait=", "/v1/lead/b?value=node-1&wait="]) {
    const held = await lock(`${path}0`);
    for (const wait of ["0", "20ms"]) {
      const { status, code, outcome } = await lock(path + wait);
      assert.deepEqual({ status, code, outcome }, { status: 409, code: "CONFLICT", outcome: "notApplied" });
    }
    if (path.includes("lead")) assert.equal((await new Election(other, "b").inspect()).leader?.value, "node-1");
    assert.equal((await held.release()).status, 200);
    assert.equal((await held.release()).status, 404);
  }
});

test("a loss ends the response with its reason, and fails the release", async (t) => {
  const { lock, other } = await startApi(t);
  const held = await lock("/v1/lock/a");
  await other.kv.delete(held.key);
  assert.equal((await held.nextLine()).code, "LOCK_LOST");
  const { status, outcome } = await held.release();
  assert.deepEqual({ status, outcome }, { status: 410, outcome: "unknown" });
});

test("a program that ignores a loss is stopped", async (t) => {
  const { lock, server, other, stops } = await startApi(t);
  const held = await lock("/v1/lock/a");
  await other.kv.delete(held.key);
  await held.nextLine();
  await server.advance("30s");
  assert.equal(stops.length, 0);
  await server.advance("31s");
  assert.equal(stops[0]?.timeoutMs, 60_000);
  assert.match(stops[0].reason, /did not release a within 60000 ms/);
});

test("a lock whose response is closed passes on only after the program has ended", async (t) => {
  const { lock, server, other, stops, endProgram } = await startApi(t);
  (await lock("/v1/lock/a")).response.destroy();
  await server.advance("3m");
  assert.equal(stops.length, 1);
  assert.equal(await new Mutex(other, "a").tryAcquire(), undefined);
  endProgram();
  await new Mutex(other, "a").acquire({ timeout: "30s" });
});

test("a sidecar keeps a lock whose response is closed for the TTL", async (t) => {
  const { lock, server, other, warnings } = await startApi(t, { isSidecar: true });
  (await lock("/v1/lock/a")).response.destroy();
  await server.advance("9m");
  assert.notEqual((await new Mutex(other, "a").inspect()).holder, undefined);
  await server.advance("2m");
  await new Mutex(other, "a").acquire({ timeout: "30s" });
  assert.match(warnings.join(), /did not release a within 600000 ms/);
});

test("a waiter that disconnects leaves the queue, and its program keeps running", async (t) => {
  const { open, other, stops } = await startApi(t);
  const mutex = new Mutex(other, "a");
  await mutex.acquire();
  const waiting = open("POST", "/v1/lock/a?wait=5m")
    .on("error", () => undefined)
    .end();
  await waitFor("the request waits", async () => (await mutex.inspect()).waiters.length === 1);
  waiting.destroy();
  await waitFor("the request has left", async () => (await mutex.inspect()).waiters.length === 0);
  assert.deepEqual(stops, []);
});

test("a pipelined request takes no lock", async (t) => {
  const { api, other, json } = await startApi(t);
  const socket = connect(Number(new URL(api.url).port), "127.0.0.1");
  socket.write(
    ["a", "b"].map((name) => `POST /v1/lock/${name} HTTP/1.1\r\nHost: a\r\nQuorate-Token: ${token}\r\n\r\n`).join(""),
  );
  let received = "";
  socket.on("data", (chunk) => (received += chunk));
  await waitFor("the first lock is held", () => received.includes("/v1/held/"));
  await json("DELETE", /\/v1\/held\/[\w-]+/.exec(received)![0]);
  await waitFor("the second response has arrived", () => received.includes("it is pipelined"));
  assert.equal((await new Mutex(other, "b").inspect()).holder, undefined);
  await once(socket.end(), "close");
});

test("a release that the cluster does not confirm is no confirmation", async (t) => {
  const { lock, server } = await startApi(t);
  const held = await lock("/v1/lock/a");
  server.partition({ as: "silence" });
  const released = held.release();
  await held.nextLine();
  await server.advance("4s");
  assert.partialDeepStrictEqual(await released, { status: 503, code: "INDETERMINATE", outcome: "unknown" });
  server.heal();
});
