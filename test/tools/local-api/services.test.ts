// Lookups and calls by name through the local API.
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import type { RequestListener } from "node:http";
import { buffer, json as readJson, text } from "node:stream/consumers";
import { test } from "node:test";
import { gzipSync } from "node:zlib";
import { Registry } from "../../../recipes/index.ts";
import { serve, startApi } from "./scene.ts";

const echo: RequestListener = async (request, response) => {
  const { method, url, headers } = request;
  response.end(JSON.stringify({ method, url, headers, length: (await buffer(request)).length }));
};

test("a lookup waits for a change of the healthy instances", async (t) => {
  const { json, other } = await startApi(t);
  const empty = await json("GET", "/v1/service/shop/billing");
  assert.deepEqual(empty.instances, []);
  assert.equal((await json("GET", `/v1/service/shop/billing?after=${empty.version}&wait=10ms`)).version, empty.version);
  const next = json("GET", `/v1/service/shop/billing?after=${empty.version}&wait=5m`);
  const metadata = { ports: { grpc: 81 } };
  const instance = await new Registry(other).register({
    service: "shop/billing",
    id: "a",
    address: "10.0.0.1:80",
    metadata,
  });
  const { instances, version } = await next;
  assert.deepEqual(instances, [
    { id: "a", address: "10.0.0.1:80", host: "10.0.0.1", port: 80, ...metadata, weight: 1, metadata },
  ]);
  await instance.drain();
  assert.deepEqual((await json("GET", `/v1/service/shop/billing?after=${version}&wait=5m`)).instances, []);
});

test("a call keeps its method, target, credentials and length, and loses the token", async (t) => {
  const { json, send, other } = await startApi(t);
  await serve(t, other, "shop/Billing.v2", echo);
  const headers = { authorization: "Bearer a", connection: "close, x-hop", "x-hop": "1" };
  for (const [target, size] of [
    ["", 0],
    ["?a=/b", 10],
    ["//a%2Fb/?c=%20", 3_000_000],
  ] as const) {
    const seen = await json("PATCH", `/v1/call/shop%2FBilling.v2${target}`, { headers, body: randomBytes(size) });
    assert.deepEqual(
      [seen.method, seen.url, seen.length],
      ["PATCH", target.startsWith("/") ? target : `/${target}`, size],
    );
    assert.deepEqual([seen.headers.authorization, seen.headers["content-length"]], ["Bearer a", `${size}`]);
    assert.deepEqual([seen.headers["quorate-token"], seen.headers["x-hop"]], [undefined, undefined]);
    assert.equal(seen.headers["accept-encoding"], "identity");
  }
  assert.equal((await send("HEAD", "/v1/call/shop%2FBilling.v2/a")).statusCode, 200);
});

test("a response keeps its encoding, length and cookies, and a redirect is not followed", async (t) => {
  const { send, other } = await startApi(t);
  const body = gzipSync("moved");
  const headers = {
    location: "/elsewhere",
    "content-encoding": "gzip",
    "content-length": `${body.length}`,
    "set-cookie": ["a=1", "b=2"],
  };
  await serve(t, other, "a", (_, response) =>
    response.writeHead(302, { ...headers, "quorate-error": "FORGED" }).end(body),
  );
  const response = await send("GET", "/v1/call/a/");
  assert.equal(response.statusCode, 302);
  assert.partialDeepStrictEqual(response.headers, headers);
  assert.equal(response.headers["quorate-error"], undefined);
  assert.deepEqual(await buffer(response), body);
});

test("both bodies stream, and a response that breaks off does not look complete", async (t) => {
  const { open, other } = await startApi(t);
  await serve(t, other, "a", (request, response) =>
    request.on("data", (chunk) => (`${chunk}` === "break" ? response.destroy() : response.write(chunk))),
  );
  const request = open("POST", "/v1/call/a/").on("error", () => undefined);
  request.write("first");
  const [response] = await once(request, "response");
  assert.equal(`${(await once(response, "data"))[0]}`, "first");
  request.write("break");
  await assert.rejects(text(response), { code: "ECONNRESET" });
});

test("only an idempotent call is sent again", async (t) => {
  const { json, other } = await startApi(t);
  let received = 0;
  let isFailing = true;
  await serve(t, other, "a", (request, response) => {
    received++;
    if (isFailing) request.socket.destroy();
    else response.end("{}");
    isFailing = false;
  });
  const { status, code, outcome } = await json("POST", "/v1/call/a/", { body: "a" });
  assert.deepEqual([status, code, outcome, received], [502, "CONNECTION_FAILED", "unknown", 1]);
  isFailing = true;
  assert.equal((await json("POST", "/v1/call/a/", { headers: { "quorate-idempotent": "true" } })).status, 200);
  assert.equal(received, 3);
});

test("a call reaches only registered instances, and its error arrives beside a large upload", async (t) => {
  const { open, send, other } = await startApi(t);
  const { address } = await serve(t, other, "a", () => assert.fail("the instance was called"));
  for (const name of [address, "localhost", "127.0.0.1", "12345678901234567890", "xn--"]) {
    const response = await send("GET", `/v1/call/${name}/`);
    assert.match(String(response.resume().headers["quorate-error"]), /^(NO_INSTANCES|INVALID_ARGUMENT)$/, name);
  }
  for (const connection of ["keep-alive", "close"]) {
    const upload = open("PUT", "/v1/call/b/", { connection }).end(Buffer.alloc(20_000_000));
    const [[response]] = await Promise.all([once(upload, "response"), once(upload, "finish")]);
    assert.partialDeepStrictEqual(await readJson(response), { code: "NO_INSTANCES", outcome: "notApplied" });
  }
});

test("a call by name without the permission is forbidden, and no outage", async (t) => {
  const { json } = await startApi(t, { isDenied: true });
  for (const path of ["/v1/service/billing", "/v1/call/billing/invoices"])
    assert.equal((await json("GET", path)).status, 403, path);
});
