// CSRF and Host checks, and read-only mode.
import assert from "node:assert/strict";
import { request as httpRequest } from "node:http";
import { test } from "node:test";
import { connect } from "../../../sdk/index.ts";
import { startTestServer } from "../../../server/testing/index.ts";
import { routes } from "../../../tools/console/api/index.ts";
import { startConsole } from "./console.ts";

interface Sent {
  readonly path: string;
  readonly method?: string;
  readonly headers?: { readonly [name: string]: string };
  readonly body?: string;
}

/** Uses `node:http`, because `fetch` does not allow setting the Host header. */
function statusOf(url: string, { path, method = "GET", headers = {}, body }: Sent): Promise<number> {
  return new Promise((resolve, reject) => {
    const request = httpRequest(new URL(path, url), { method, headers }, (response) => {
      response.resume().once("end", () => resolve(response.statusCode ?? 0));
    });
    request.once("error", reject).end(body);
  });
}

const own = { "quorate-console": "page" };

test("accepts only same-origin requests with the CSRF header and an allowed Host", async () => {
  await using member = await startTestServer();
  await using server = await startConsole({ endpoints: member.endpoint, hostNames: ["console.example"] });
  const get = (headers: Sent["headers"] = {}, path = "api/session"): Promise<number> =>
    statusOf(server.url, { path, headers });
  assert.equal(await get(own), 200);
  assert.equal(await get(), 403);
  assert.equal(await get({ ...own, "sec-fetch-site": "cross-site" }), 403);
  assert.equal(await get({ ...own, "sec-fetch-site": "same-site" }), 403);
  assert.equal(await get({ ...own, origin: "http://elsewhere.example" }), 403);
  assert.equal(await get({ ...own, origin: new URL(server.url).origin }), 200);
  // DNS rebinding: a foreign name that resolves to this machine.
  for (const path of ["api/session", "", "overview"])
    assert.equal(await get({ ...own, host: "evil.example" }, path), 421);
  assert.equal(await get({ ...own, host: "Console.example:80" }), 200);
  assert.equal(await get({ ...own, host: "[::1]:80" }), 200);
});

test("a read-only console rejects every write route before validating its body", async () => {
  await using member = await startTestServer();
  await using client = await connect(member.endpoint);
  await client.kv.put("kept", "1");
  await using server = await startConsole({ endpoints: member.endpoint, canWrite: false });
  const changingPaths = routes.filter((route) => "write" in route).map(({ path }) => path.replace(/[:*]\w+/g, "1"));
  assert(changingPaths.length > 5);
  for (const path of changingPaths) {
    const body = JSON.stringify({ key: "kept" });
    assert.equal(await statusOf(server.url, { path: `api${path}`, method: "POST", headers: own, body }), 403, path);
  }
  assert.equal((await client.kv.get("kept"))?.value, "1");
});
