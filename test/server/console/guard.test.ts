// Nobody but the console's own pages gets an answer, and a console that only shows changes nothing.
import assert from "node:assert/strict";
import { request as httpRequest } from "node:http";
import { test } from "node:test";
import { connect } from "../../../sdk/index.ts";
import { routes } from "../../../server/console/api/index.ts";
import { startTestServer } from "../../../server/testing/index.ts";
import { startConsole } from "./console.ts";

interface Sent {
  readonly path: string;
  readonly method?: string;
  readonly headers?: { readonly [name: string]: string };
  readonly body?: string;
}

/** As any program sends it: a browser would not let a page set these headers. */
function statusOf(url: string, { path, method = "GET", headers = {}, body }: Sent): Promise<number> {
  return new Promise((resolve, reject) => {
    const request = httpRequest(new URL(path, url), { method, headers }, (response) => {
      response.resume().once("end", () => resolve(response.statusCode ?? 0));
    });
    request.once("error", reject).end(body);
  });
}

const own = { "quorate-console": "page" };

test("only the console's own pages are answered, under names that are its own", async () => {
  await using member = await startTestServer();
  await using server = await startConsole({ endpoints: member.endpoint, hostNames: ["console.example"] });
  const ask = (headers: Sent["headers"] = {}, path = "api/session"): Promise<number> =>
    statusOf(server.url, { path, headers });
  assert.equal(await ask(own), 200);
  assert.equal(await ask(), 403);
  assert.equal(await ask({ ...own, "sec-fetch-site": "cross-site" }), 403);
  assert.equal(await ask({ ...own, "sec-fetch-site": "same-site" }), 403);
  assert.equal(await ask({ ...own, origin: "http://elsewhere.example" }), 403);
  assert.equal(await ask({ ...own, origin: new URL(server.url).origin }), 200);
  // A name that somebody else has pointed at this machine.
  for (const path of ["api/session", "", "overview"])
    assert.equal(await ask({ ...own, host: "evil.example" }, path), 421);
  assert.equal(await ask({ ...own, host: "Console.example:80" }), 200);
  assert.equal(await ask({ ...own, host: "[::1]:80" }), 200);
});

test("a console that only shows refuses every change, before it looks at it", async () => {
  await using member = await startTestServer();
  await using client = await connect(member.endpoint);
  await client.kv.put("kept", "1");
  await using server = await startConsole({ endpoints: member.endpoint, mayWrite: false });
  const changingPaths = routes.filter((route) => "change" in route).map(({ path }) => path.replace(/[:*]\w+/g, "1"));
  assert(changingPaths.length > 5);
  for (const path of changingPaths) {
    const body = JSON.stringify({ key: "kept" });
    assert.equal(await statusOf(server.url, { path: `api${path}`, method: "POST", headers: own, body }), 403, path);
  }
  assert.equal((await client.kv.get("kept"))?.value, "1");
});
