// What the local API refuses, and its configuration routes.
import assert from "node:assert/strict";
import { test } from "node:test";
import { routes } from "../../../tools/local-api/routes.ts";
import { requestsTo, startApi, token } from "./scene.ts";

test("every route requires the token, and refuses a browser", async (t) => {
  const { api, json } = await startApi(t);
  for (const route of [...routes, { method: "GET", path: "/other" }]) {
    const [method, path] = [route.method.replace("ALL", "PUT"), route.path.replace(/:\w+(\{.*\})?|\*/g, "a")];
    for (const wrong of ["", token.slice(1), `${token}0`]) {
      const refusal = await requestsTo(api.url, wrong).json(method, path, {
        headers: { authorization: `Bearer ${token}` },
      });
      assert.deepEqual([refusal.status, refusal.code], [401, "UNAUTHENTICATED"], path);
    }
    for (const headers of [{ origin: api.url }, { "sec-fetch-site": "none" }])
      assert.equal((await json(method, path, { headers })).status, 403, path);
  }
});

test("no path leads from a call by name to another route", async (t) => {
  const { json, settings } = await startApi(t);
  void settings.apply({ password: "secret" });
  for (const up of ["..", "%2e%2e", ".%2E", "%2e."]) {
    for (const slash of ["/", "\\"])
      assert.equal((await json("GET", `/v1/call/a/${up}${slash}${up}${slash}config`)).status, 400, up + slash);
  }
});

test("bad input is refused with its cause", async (t) => {
  const { json, warnings } = await startApi(t);
  const reject = "/v1/config/reject";
  for (const [method, path, sent, status, message] of [
    ["POST", "/v1/lock/a?wait=30", {}, 400, /^invalid wait: expected a duration/],
    ["POST", "/v1/lock/a?wait=-1s", {}, 400, /^invalid wait/],
    ["POST", "/v1/lock/a?wait=25h", {}, 400, /^invalid wait/],
    ["POST", "/v1/lock/a?timeout=0", {}, 400, /^invalid query: .*timeout/],
    ["POST", "/v1/lock/a", { body: " ".repeat(200_000) }, 413, /exceeds 16384 bytes/],
    ["POST", "/v1/lead/a", {}, 400, /^invalid value/],
    ["GET", "/v1/config", { headers: { host: "a b" } }, 400, /^failed to parse the request/],
    ["GET", "/v1/lock/a", {}, 404, /no such route/],
    ["POST", reject, { body: "{" }, 400, /^invalid body: expected JSON/],
    ["POST", reject, { body: '{"version":"a"}' }, 400, /^invalid reason/],
    ["POST", reject, { body: " ".repeat(20_000) }, 413, /exceeds 16384 bytes/],
    ["PUT", "/v1/call/a/", { headers: { "content-length": 2 ** 31 } }, 413, /exceeds/],
    ["PUT", "/v1/call/a/", { headers: { "quorate-idempotent": "yes" } }, 400, /expected true or false/],
    ["GET", "/v1/config?wait=0", {}, 503, /no usable version/],
  ] as const) {
    const refusal = await json(method, path, sent);
    assert.deepEqual([refusal.status, refusal.outcome], [status, "notApplied"], path);
    assert.match(refusal.message, message);
  }
  assert.deepEqual(warnings, []);
});

test("a version is accepted by asking for the next, and a rejection restores the previous one", async (t) => {
  const { json, settings } = await startApi(t);
  const reject = (version: string) =>
    json("POST", "/v1/config/reject", { body: JSON.stringify({ version, reason: "too low" }) });
  const applied = settings.apply({ level: 1 });
  const first = await json("GET", "/v1/config");
  assert.deepEqual(first.values, { level: 1 });
  const next = json("GET", `/v1/config?after=${first.version}&wait=5m`);
  await applied;
  assert.match((await reject(first.version)).message, /already accepted/);

  const rejected = assert.rejects(settings.apply({ level: 0 }), /too low/);
  const second = await next;
  assert.deepEqual(second.values, { level: 0 });
  for (const _worker of [1, 2]) assert.equal((await reject(second.version)).status, 200);
  await rejected;
  assert.deepEqual(await json("GET", `/v1/config?after=${second.version}`), first);
  assert.deepEqual(await json("GET", `/v1/config?after=${first.version}&wait=10ms`), first);
});

test("a version that is not rejected within the start period is accepted", async (t) => {
  const { json, settings } = await startApi(t, { startPeriodMs: 10 });
  await settings.apply({ level: 1 });
  assert.deepEqual((await json("GET", "/v1/config")).values, { level: 1 });
});
