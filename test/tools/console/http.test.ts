// The console's HTTP layer: headers, cookies, body limits, routing and aborted requests.
import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { createServer, get } from "node:http";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import { getRequestListener } from "@hono/node-server";
import "../../support/built.ts";
import { silentLogger as logger } from "../../../lib/log/logger.ts";
import { systemClock as clock } from "../../../lib/time/system-clock.ts";
import { type Client, connect } from "../../../sdk/index.ts";
import { startTestServer } from "../../../server/testing/index.ts";
import type { Authenticator, Principal } from "../../../tools/console/auth.ts";
import { HealthMonitor } from "../../../tools/console/health/health-monitor.ts";
import { ConsoleApi } from "../../../tools/console/http/api.ts";
import type { ServiceUpdate } from "../../../tools/console/shared/services.ts";
import { microtasks } from "../../support/virtual-clock.ts";
import { startConsole } from "./console.ts";
import { waitForLine } from "./lines.ts";

const headers = { "quorate-console": "page" };
const nativeResponse = globalThis.Response;

/** Serves the API alone, with `authenticate` in place of the session lookup. */
async function startApi(authenticate: () => Promise<Principal>) {
  const authenticator = { authenticate, isRevoked: () => false } as unknown as Authenticator;
  const health = new HealthMonitor({ clock, tls: undefined, logger });
  const options = { cookieName: "test", isSecure: false, canWrite: false, version: "test" };
  const api = new ConsoleApi({ ...options, authenticator, health, clock, logger });
  const server = createServer(getRequestListener(api.app.fetch, { overrideGlobalObjects: false }));
  await once(server.listen(0, "127.0.0.1"), "listening");
  return {
    server,
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    async [Symbol.asyncDispose]() {
      await api.close(1_000);
      server.close().closeAllConnections();
    },
  };
}

test("no watch is started for a client that disconnects during authentication", async () => {
  await using member = await startTestServer();
  await using client = await connect(member.endpoint);
  await using api = await startApi((): Promise<Principal> => disconnected.then(() => ({ client, user: undefined })));
  const received = once(api.server, "request");
  const disconnected = received.then(([, response]) => once(response, "close"));
  const request = get(`${api.url}/keys/changes`, { headers }).on("error", () => undefined);
  await received;
  request.destroy();
  await disconnected;
  await microtasks();
  assert.deepEqual(client.inspect().watches, []);
});

test("an export that fails midway aborts the connection instead of ending the response", async () => {
  let fail = (): void => undefined;
  async function* scan() {
    const failure = new Promise((_, reject) => (fail = () => reject(new Error("scan failed"))));
    yield { keyBytes: Buffer.from("a"), value: Buffer.alloc(100_000, "x"), leaseId: 0n };
    await failure;
  }
  const client = Object.assign(new EventEmitter(), { kv: { scan } }) as unknown as Client;
  await using api = await startApi(async () => ({ client, user: undefined }));
  const response = await fetch(`${api.url}/keys/export?format=jsonl`, { headers });
  assert.equal(response.status, 200);
  fail();
  await assert.rejects(response.text());
});

test("pages, API responses, streams and errors all carry the security headers", async () => {
  await using member = await startTestServer();
  await using server = await startConsole({ endpoints: member.endpoint });
  const statuses = {
    "": 200,
    "a.js": 404,
    "/x": 404,
    "/ui": 302,
    "api/session": 200,
    "api/services": 200,
    "api/x": 404,
  };
  for (const [path, status] of Object.entries(statuses)) {
    const response = await fetch(new URL(path, server.url), { headers, redirect: "manual" });
    await response.body?.cancel();
    assert.equal(response.status, status, path);
    assert.match(response.headers.get("content-security-policy")!, /^default-src 'none'; .*; trusted-types 'none'$/);
    assert.equal(response.headers.get("x-frame-options"), "DENY");
    assert.equal(response.headers.get("strict-transport-security"), null);
    if (path.startsWith("api/")) assert.equal(response.headers.get("cache-control"), "no-store");
  }
  assert.equal((await fetch(new URL("api/services", server.url), { method: "HEAD", headers })).status, 404);
  assert.equal((await fetch(server.url, { method: "POST" })).status, 405);
  const logout = await fetch(new URL("api/logout", server.url), { method: "POST", headers });
  assert.match(logout.headers.get("set-cookie")!, /=; Max-Age=0; Path=\/ui; HttpOnly; SameSite=Strict$/);
  assert.equal(globalThis.Response, nativeResponse);
});

test("the body limit applies with and without Content-Length", async () => {
  await using member = await startTestServer();
  await using server = await startConsole({ endpoints: member.endpoint });
  for (const [length, status] of [
    [10, 200],
    [5_000, 413],
  ] as const) {
    const text = JSON.stringify({ name: "a", password: "x".repeat(length) });
    for (const body of [text, new Blob([text]).stream()]) {
      const response = await fetch(new URL("api/login", server.url), { method: "POST", headers, body, duplex: "half" });
      assert.equal(response.status, status, await response.text());
    }
  }
});

test("path parameters are decoded exactly once", async () => {
  await using member = await startTestServer();
  await using client = await connect(member.endpoint);
  await using server = await startConsole({ endpoints: member.endpoint });
  const name = "a\n%41/订单";
  await client.kv.put(`services/${name}/b:1`, JSON.stringify({ Op: 0, Addr: "b:1", Metadata: null }));
  const { instances } = await waitForLine<ServiceUpdate>(server, `/services/${encodeURIComponent(name)}`);
  assert.equal(instances[0]?.address, "b:1");
});
