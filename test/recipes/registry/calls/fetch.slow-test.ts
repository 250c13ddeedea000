// Tests of `createFetch` with real HTTP servers: routing, conformance with the global fetch, retries and ejection.
// It uses node:http, so it has its own redirects and content decoding, and no HTTP/2. An undici dispatcher would not
// do: its interface differs between Node.js versions, and other runtimes ignore it, so service names would reach DNS.

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { once } from "node:events";
import {
  type ClientRequest,
  createServer,
  type IncomingMessage,
  type RequestListener,
  type ServerResponse,
} from "node:http";
import { createServer as createSecureServer } from "node:https";
import { join } from "node:path";
import { buffer, text } from "node:stream/consumers";
import { test } from "node:test";
import { brotliCompressSync, gzipSync } from "node:zlib";
import axios from "axios";
import { type FetchOptions, Registry } from "../../../../recipes/index.ts";
import { InvalidArgumentError, QuorateError } from "../../../../sdk/index.ts";
import { rejection } from "../../../sdk/harness.ts";
import { TestPki } from "../../../server/transport/support/certificates.ts";
import { tempDir } from "../../../support/temp-dir.ts";
import { waitFor } from "../../../support/wait.ts";
import { connectThroughProxy, eachTarget } from "../../support.ts";
import { deadAddress, inOrder, listen, registerAll, startHttp, tally } from "../backends.ts";

const forever = { duration: 1e7, maxDuration: 1e7 };
const neverEject = { maxPercent: 0 };
const post = { method: "POST", body: "payment" };
const respondWith = (body: string, status = 200) => startHttp((_, response) => response.writeHead(status).end(body));
const bodyOf = async (response: Promise<Response>): Promise<string> => (await response).text();

/** Returns `CODE outcome` of a request that fails. */
async function failureOf(response: Promise<unknown>): Promise<string> {
  const error = await rejection(response);
  assert(error instanceof QuorateError && error instanceof TypeError, String(error));
  if (error.outcome === "unknown") assert(!error.retryable, "a request that was sent is not safe to repeat");
  else if (["NO_INSTANCES", "CONNECTION_FAILED"].includes(error.code)) assert(error.retryable);
  return `${error.code} ${error.outcome}`;
}

/** Describes the request in its response. `/redirect/STATUS?LOCATION` redirects. */
const echo: RequestListener = async (request, response) => {
  const { method, url = "", headers } = request;
  const body = await text(request).catch(() => "");
  const [, status, location] = /^\/redirect\/(\d+)\??(.*)/.exec(url) ?? [];
  if (status !== undefined) response.writeHead(Number(status), { location: location || url }).end("moved");
  else response.end(JSON.stringify({ method, url, headers, body }));
};

interface Echo {
  readonly method: string;
  readonly url: string;
  readonly headers: Record<string, string>;
  readonly body: string;
}
const echoOf = async (response: Promise<Response>) => (await (await response).json()) as Echo;

const streamOf = (...chunks: readonly Uint8Array[]) =>
  new ReadableStream({
    start(controller) {
      for (const chunk of chunks) controller.enqueue(chunk);
      controller.close();
    },
  });
/** Larger than what is buffered for retries. */
const largeChunks = Array.from({ length: 3 }, () => Buffer.alloc(600_000, "x"));
const largeUpload = () => ({ method: "PUT", body: streamOf(...largeChunks), duplex: "half" }) as const;

eachTarget((world) => {
  /** Registers the addresses as the service that `http://billing` calls. */
  async function setUp(addresses: readonly string[], options: FetchOptions = {}) {
    const registry = new Registry(await world.connect());
    const prefix = world.prefix();
    const registrations = await registerAll(registry, `${prefix}billing`, ...addresses);
    return { registry, prefix, registrations, fetch: registry.createFetch({ namePrefix: prefix, ...options }) };
  }

  test("requests and responses match those of the global fetch", async () => {
    using server = await startHttp(echo);
    const { fetch } = await setUp([server.address]);
    const byName: typeof globalThis.fetch = fetch;
    const form = new FormData();
    form.append("file", new Blob(["content"]), "a.txt");
    const cases: readonly (readonly [path: string, init: () => RequestInit])[] = [
      ["/a b?q=ü#fragment", () => ({ headers: { "X-Custom": "1" } })],
      ["/", () => ({ method: "POST" })],
      ["/", () => ({ method: "post", body: "ünï" })],
      ["/", () => ({ method: "DELETE", body: new Uint8Array([65, 66]).subarray(1) })],
      ["/", () => ({ method: "PATCH", body: new URLSearchParams({ a: "b c" }) })],
      ["/", () => ({ method: "PUT", body: new Blob(largeChunks, { type: "text/x" }) })],
      ["/", () => ({ method: "POST", body: form })],
      ["/", largeUpload],
      ...[301, 302, 303, 307, 308].flatMap((status) =>
        ["POST", "PUT"].map((method) => [`/redirect/${status}?/next`, () => ({ method, body: "x" })] as const),
      ),
    ];
    const observe = async (pending: Promise<Response>, host: string) => {
      const response = await pending;
      const { url, redirected, status, statusText } = response.clone();
      const { headers, ...request } = await echoOf(pending);
      assert.equal(headers["host"], host);
      const { "content-type": type, "content-length": length, "x-custom": custom, accept } = headers;
      const seen = JSON.stringify({ url, redirected, status, statusText, request, type, length, custom, accept });
      return seen.replaceAll(host, "HOST").replace(/undici-\d+/g, "");
    };
    for (const [path, init] of cases) {
      const expected = await observe(globalThis.fetch(`http://${server.address}${path}`, init()), server.address);
      assert.equal(await observe(byName(`http://billing${path}`, init()), "billing"), expected);
    }
    const request = new Request("http://billing/", { method: "POST", body: "abc", headers: { "x-custom": "1" } });
    const { method, headers, body } = await echoOf(fetch(request, { method: "PUT" }));
    assert.deepEqual([method, headers["content-length"], headers["x-custom"], body], ["PUT", "3", "1", "abc"]);
  });

  test("response bodies are decoded and streamed, and a truncated one is an error", async () => {
    const content = randomBytes(300_000);
    using server = await startHttp(({ url }, response) => {
      response.setHeader("set-cookie", ["a=1", "b=2"]);
      if (url === "/empty") response.writeHead(204).end();
      else if (url === "/truncated") response.write("part", () => response.destroy());
      else
        response.setHeader("content-encoding", "gzip, br").end(brotliCompressSync(gzipSync(content.subarray(0, 99))));
    });
    using large = await startHttp((_, response) => response.end(content));
    const { fetch, registry, prefix } = await setUp([server.address]);
    await registerAll(registry, `${prefix}large`, large.address);
    assert.deepEqual(Buffer.from(await (await fetch("http://billing/")).arrayBuffer()), content.subarray(0, 99));
    assert.deepEqual(await buffer((await fetch("http://large/")).body!), content);
    await (await fetch("http://large/")).body!.cancel();
    const empty = await fetch("http://billing/empty");
    assert.deepEqual([empty.body, empty.headers.getSetCookie()], [null, ["a=1", "b=2"]]);
    assert.equal((await fetch("http://billing/", { method: "HEAD" })).body, null);
    assert.equal(await failureOf(bodyOf(fetch("http://billing/truncated"))), "CONNECTION_FAILED unknown");
  });

  test("the URL alone decides whether a host is a service, external or rejected", async () => {
    using service = await respondWith("service");
    using external = await respondWith("external");
    const { fetch, registry, prefix } = await setUp([service.address]);
    await registerAll(registry, `${prefix}Shop/v2`, service.address);
    await registerAll(registry, `${prefix}localhost`, service.address);
    assert.equal(await failureOf(fetch("http://missing/")), "NO_INSTANCES notApplied");
    for (const host of ["billing.v2", "billing.", "billing:8080", "localhost", "[::1]", external.address]) {
      assert.equal(await failureOf(fetch(`http://${host}/`)), "HOST_NOT_ALLOWED notApplied");
    }
    // The global fetch of Bun and Deno reads local files.
    assert.equal(await failureOf(fetch("file:///etc/hostname")), "HOST_NOT_ALLOWED notApplied");
    await using mapped = registry.createFetch({
      serviceHosts: { "Shop.v2": `${prefix}Shop/v2` },
      externalHosts: ["127.0.0.1"],
    });
    assert.equal(await bodyOf(mapped("http://shop.v2/")), "service");
    assert.equal(await bodyOf(mapped(new URL(`http://${external.address}/`), post)), "external");
    assert.equal(await bodyOf(mapped("data:,inline")), "inline");
    for (const options of [
      { externalHosts: ["https://example.com"] },
      { serviceHosts: { "a:81": "a" } },
      { retry: { maxAttempts: 0 } },
      { retry: { budget: -1 } },
      { attemptTimeout: 0 },
      { ejection: { maxPercent: 101 } },
      { strategy: "sticky" as never },
      { preferredZones: "eu-1" as never },
    ]) {
      assert.throws(() => registry.createFetch(options), InvalidArgumentError);
    }
  });

  test("a redirect is routed like a request, drops credentials, and never repeats the original request", async () => {
    const methods: string[] = [];
    using server = await startHttp((request, response) => {
      methods.push(request.method!);
      echo(request, response);
    });
    const { fetch, registry, prefix } = await setUp([server.address]);
    await registerAll(registry, `${prefix}other`, server.address);
    await registerAll(registry, `${prefix}dead`, deadAddress());
    assert.equal(await failureOf(fetch("http://billing/redirect/303?http://dead/", post)), "CONNECTION_FAILED unknown");
    assert.deepEqual(methods, ["POST"]);
    const to = (location: string): string => `http://billing/redirect/307?${location}`;
    const headers = { authorization: "secret" };
    assert.equal((await echoOf(fetch(to("/same"), { headers }))).headers["authorization"], "secret");
    const other = (await echoOf(fetch(to("http://other/"), { headers }))).headers;
    assert.deepEqual([other["host"], other["authorization"]], ["other", undefined]);
    assert.equal(await failureOf(fetch(to(`http://${deadAddress()}/`))), "HOST_NOT_ALLOWED unknown");
    await using open = registry.createFetch({ namePrefix: prefix, externalHosts: ({ port }) => port !== "" });
    const external = await echoOf(open(to(`http://${server.address}/`), { ...post, headers }));
    assert.deepEqual([external.body, external.headers["authorization"]], ["payment", undefined]);
    assert.equal((await fetch(to("/x"), { redirect: "manual" })).status, 307);
    for (const failing of [
      () => fetch(to("/x"), { redirect: "error" }),
      () => fetch(to("")),
      () => fetch(to("file:///etc/hosts")),
      () => fetch(to("/x"), largeUpload()),
    ]) {
      assert.equal(await failureOf(failing()), "REDIRECT_FAILED unknown");
    }
  });

  test("HTTPS sends the service name as SNI, verifies it, and uses the named port", async () => {
    using pki = new TestPki();
    const authority = pki.authority("test");
    const { certPem: cert, keyPem: key } = authority.issue({ hosts: ["billing"] });
    using secure = await listen(
      createSecureServer({ cert, key }, ({ socket }, response) =>
        response.end((socket as { servername?: string }).servername),
      ),
    );
    const { fetch, registry, prefix } = await setUp([], { tls: { ca: authority.certPem } });
    for (const name of ["billing", "other"]) {
      await registry.register({
        service: prefix + name,
        address: deadAddress(),
        metadata: { ports: { https: secure.port } },
      });
    }
    assert.equal(await bodyOf(fetch("https://billing/")), "billing");
    assert.equal(await failureOf(fetch("https://other/", post)), "CONNECTION_FAILED notApplied");
    await using untrusting = registry.createFetch({ namePrefix: prefix });
    assert.match((await rejection(untrusting("https://billing/"))).message, /certificate/);
  });

  test("weights, zones, affinity, named ports and Unix sockets select the instance", async (t) => {
    using a = await respondWith("a");
    using b = await respondWith("b");
    const path = join(tempDir(t), "c.sock");
    const c = createServer((_, response) => response.end("c")).listen(path);
    await once(c.unref(), "listening");
    const { fetch, registry, prefix } = await setUp([]);
    const service = `${prefix}billing`;
    await registry.register({ service, address: a.address, weight: 3, metadata: { ports: { admin: b.port } } });
    await registry.register({ service, address: deadAddress(), metadata: { ports: { http: b.port } } });
    await registry.register({ service, address: `unix:${path}`, zone: "eu-1" });
    assert.deepEqual(await tally(10, () => bodyOf(fetch("http://billing/"))), { a: 6, b: 2, c: 2 });
    const sharesWith = async (options: FetchOptions) => {
      await using other = registry.createFetch({ namePrefix: prefix, ...options });
      return await tally(4, () => bodyOf(other("http://billing/", { affinity: "customer" })));
    };
    assert.deepEqual(await sharesWith({ preferredZones: ["eu-1"] }), { c: 4 });
    assert.deepEqual(await sharesWith({ portName: "admin" }), { b: 4 });
    assert.deepEqual(Object.values(await sharesWith({ strategy: "consistentHash" })), [4]);
    c.close();
  });

  test("a request that was not sent goes to another instance, whatever its method and body", async () => {
    using server = await startHttp(echo);
    for (const [init, length] of [
      [post, 7],
      [largeUpload(), 1_800_000],
    ] as const) {
      const dead = [1, 2, 3, 4].map(deadAddress);
      const { fetch } = await setUp([...dead, server.address], { strategy: inOrder });
      assert.equal((await echoOf(fetch("http://billing/", init))).body.length, length);
    }
    const { fetch } = await setUp([deadAddress()]);
    assert.equal(await failureOf(fetch("http://billing/", post)), "CONNECTION_FAILED notApplied");
  });

  /** The first instance reads each request and then fails as its path says. The second echoes. */
  async function setUpFailing(options: FetchOptions = {}) {
    const executed: string[] = [];
    const sockets = new Set<unknown>();
    const first = await startHttp(async (request, response) => {
      executed.push(`first ${sockets.has(request.socket) ? "reused" : "new"}`);
      sockets.add(request.socket);
      await text(request).catch(() => "");
      if (request.url === "/reset") request.socket.resetAndDestroy();
      else if (request.url === "/close") request.socket.destroy();
      else if (request.url !== "/hang") response.writeHead(Number(request.url!.slice(1))).end("first");
    });
    const second = await startHttp((request, response) => {
      executed.push("second");
      echo(request, response);
    });
    const dispose = (): void => {
      for (const server of [first, second]) server[Symbol.dispose]();
    };
    const addresses = [first.address, second.address];
    const context = await setUp(addresses, { strategy: inOrder, ejection: neverEject, ...options }).catch((error) => {
      // A server that still listens would keep the process alive.
      dispose();
      throw error;
    });
    return { ...context, executed, [Symbol.dispose]: dispose };
  }

  test("a POST that may have been sent is never retried, also on a reused connection", async () => {
    using context = await setUpFailing();
    const { fetch, executed } = context;
    for (const path of ["reset", "close"]) {
      assert.equal(await failureOf(fetch(`http://billing/${path}`, post)), "CONNECTION_FAILED unknown");
      await bodyOf(fetch("http://billing/200"));
      assert.equal(await failureOf(fetch(`http://billing/${path}`, post)), "CONNECTION_FAILED unknown");
      assert.deepEqual(executed.splice(0), ["first new", "first new", "first reused"]);
    }
    assert.equal((await fetch("http://billing/503", { method: "PATCH" })).status, 503);
    assert.equal((await fetch("http://billing/503", { idempotent: false })).status, 503);
    assert.equal((await fetch("http://billing/503", largeUpload())).status, 503);
    assert.equal(
      await failureOf(fetch("http://billing/hang", { ...post, attemptTimeout: 500 })),
      "ATTEMPT_TIMEOUT unknown",
    );
    assert(!executed.includes("second"));
  });

  test("an idempotent request is retried with its body after a reset, a timeout or a 503, but not a 500", async () => {
    using context = await setUpFailing();
    const { fetch } = context;
    const put = { method: "PUT", body: "abc" };
    for (const pending of [
      () => fetch("http://billing/reset", put),
      () => fetch(new Request("http://billing/502", put)),
      () => fetch("http://billing/503", { method: "PUT", body: streamOf(Buffer.from("abc")), duplex: "half" }),
      () => fetch("http://billing/504", { method: "POST", body: "abc", idempotent: true }),
    ]) {
      assert.equal((await echoOf(pending())).body, "abc");
    }
    // Repeated if a loaded machine makes the second instance miss the timeout too.
    await waitFor("it is retried after a timeout", async () => {
      const echoed = await echoOf(fetch("http://billing/hang", { ...put, attemptTimeout: "1s" })).catch(
        () => undefined,
      );
      return echoed?.body === "abc";
    });
    for (const status of [404, 429, 500]) assert.equal((await fetch(`http://billing/${status}`)).status, status);
  });

  test("the retry budget stops retries that do not help, and successes refill it", async () => {
    let requests = 0;
    const listener: RequestListener = ({ url }, response) => {
      requests += 1;
      response.writeHead(Number(url!.slice(1))).end();
    };
    using a = await startHttp(listener);
    using b = await startHttp(listener);
    const { fetch } = await setUp([a.address, b.address], { retry: { budget: 0.5 } });
    const attemptsOf = async (status: number): Promise<number> => {
      requests = 0;
      assert.equal((await fetch(`http://billing/${status}`)).status, status);
      return requests;
    };
    for (let retries = 0; retries < 20; retries++) assert.equal(await attemptsOf(503), 2);
    const attempts: number[] = [];
    for (const status of [503, 200, 503, 200, 503, 503]) attempts.push(await attemptsOf(status));
    assert.deepEqual(attempts, [1, 1, 1, 1, 2, 1]);
  });

  test("a failing instance is ejected, and returns when a probe succeeds", async () => {
    let status = 503;
    let failures = 0;
    using a = await startHttp((_, response) => {
      if (status !== 200) failures += 1;
      response.writeHead(status).end("a");
    });
    using b = await respondWith("b");
    const { fetch, registry, prefix } = await setUp([a.address, b.address], {
      strategy: "weighted",
      ejection: forever,
    });
    assert.deepEqual([await tally(20, () => bodyOf(fetch("http://billing/"))), failures], [{ b: 20 }, 5]);
    await using recovering = registry.createFetch({ namePrefix: prefix, ejection: { duration: 5, maxDuration: 20 } });
    assert.deepEqual(await tally(20, () => bodyOf(recovering("http://billing/"))), { b: 20 });
    status = 200;
    await waitFor("it is back", async () => (await tally(4, () => bodyOf(recovering("http://billing/"))))["a"] === 2);
  });

  test("an abort ends the request or its body with the signal's reason, and five in a row eject", async () => {
    const open: IncomingMessage[] = [];
    using silent = await startHttp((request, response) => {
      open.push(request);
      if (request.url === "/body") response.write("part");
    });
    using healthy = await respondWith("healthy");
    const { fetch } = await setUp([silent.address, healthy.address], { strategy: inOrder, ejection: forever });
    const abortOnArrival = async (reason: unknown, send: (signal: AbortSignal) => Promise<unknown>): Promise<void> => {
      const controller = new AbortController();
      const failed = rejection(send(controller.signal));
      await waitFor("the request arrives", () => open.length === 1);
      controller.abort(reason);
      assert.equal(await failed, reason);
      const { socket } = open.pop()!;
      await waitFor("the connection is closed", () => socket.destroyed);
    };
    const reason = new Error("enough");
    assert.equal(await rejection(fetch("http://billing/", { signal: AbortSignal.abort(reason) })), reason);
    await abortOnArrival(reason, (signal) => fetch(new Request("http://billing/", { signal })));
    const controller = new AbortController();
    const partial = await fetch("http://billing/body", { signal: controller.signal });
    controller.abort(reason);
    assert.equal(await rejection(partial.text()), reason);
    open.pop();
    // A stream that never ends is sent without waiting for its end, and is canceled by the abort.
    let isCanceled = false;
    const body = new ReadableStream({
      start: (stream) => stream.enqueue(Buffer.from("part")),
      cancel: () => {
        isCanceled = true;
      },
    });
    await abortOnArrival(reason, (signal) =>
      fetch("http://billing/", { method: "POST", body, duplex: "half", signal }),
    );
    assert(isCanceled);
    for (let index = 0; index < 4; index++)
      await abortOnArrival(reason, (signal) => fetch("http://billing/", { signal }));
    assert.equal(await bodyOf(fetch("http://billing/", post)), "healthy");
  });

  test("a stalled body times out, even if the headers took longer than the keep-alive timeout", async (t) => {
    let pending: ServerResponse | undefined;
    using server = await startHttp((_, response) => {
      pending = response;
    });
    const { fetch, prefix } = await setUp([server.address]);
    // The channel also reports the requests of this test's run against the other target.
    const path = `/${prefix}stalled`;
    let sent: ClientRequest | undefined;
    const onStart = (message: unknown): void => {
      const { request } = message as { readonly request: ClientRequest };
      if (request.path === path) sent = request;
    };
    subscribe("http.client.request.start", onStart);
    t.after(() => unsubscribe("http.client.request.start", onStart));
    const responding = fetch(`http://billing${path}`);
    await waitFor("the request arrives", () => pending !== undefined);
    const socket = sent!.socket!;
    socket.emit("timeout");
    pending!.write("part");
    const response = await responding;
    assert.equal(socket.timeout, 300_000);
    socket.emit("timeout");
    pending!.end();
    assert.equal(await failureOf(response.text()), "CONNECTION_FAILED unknown");
  });

  test("axios sends requests by name, with retries and fetchOptions", async () => {
    using context = await setUpFailing();
    const api = axios.create({ adapter: "fetch", env: { fetch: context.fetch }, baseURL: "http://billing" });
    const { data } = await api.put<Echo>("/reset", { amount: 1 });
    assert.deepEqual([data.body, data.headers["content-length"]], ['{"amount":1}', "12"]);
    await assert.rejects(api.post("/reset", {}), { code: "CONNECTION_FAILED" });
    await assert.rejects(api.get("/404"), { status: 404 });
    assert.equal((await api.post<Echo>("/503", {}, { fetchOptions: { idempotent: true } })).data.method, "POST");
  });

  test("a service that is deployed later is found, and a rolling deploy fails no POST", async () => {
    const { fetch, registry, prefix } = await setUp([]);
    const service = `${prefix}billing`;
    assert.equal(await failureOf(fetch("http://billing/")), "NO_INSTANCES notApplied");
    using old = await respondWith("old");
    using next = await respondWith("next");
    const registration = await registry.register({ service, address: old.address });
    await waitFor("it is found", async () => (await bodyOf(fetch("http://billing/")).catch(() => "")) === "old");
    await registry.register({ service, address: deadAddress(), metadata: { ports: { http: next.port } } });
    await registration.close();
    await waitFor(
      "the old one is out",
      async () => (await tally(4, () => bodyOf(fetch("http://billing/", post))))["next"] === 4,
    );
  });

  test("watches are bounded by maxServices and end on close, which lets requests finish", async () => {
    let finish: (() => void) | undefined;
    using server = await startHttp(({ url }, response) => {
      if (url === "/slow") finish = () => response.end("finished");
      else response.end();
    });
    const { fetch, registry, prefix } = await setUp([server.address], { maxServices: 2 });
    const watches = (): number => registry.client.inspect().watches.filter(({ keys }) => keys.endsWith("*")).length;
    const failures = await Promise.all([..."abcde"].map((name) => failureOf(fetch(`http://${name}/`))));
    assert.deepEqual(new Set(failures), new Set(["NO_INSTANCES notApplied"]));
    const slow = bodyOf(fetch("http://billing/slow"));
    await waitFor("two watches remain", () => finish !== undefined && watches() === 2);
    await fetch.close();
    assert.equal(watches(), 0);
    await assert.rejects(fetch("http://billing/"), { name: "ClosedError", code: "CLOSED", outcome: "notApplied" });
    finish!();
    assert.equal(await slow, "finished");
    // During shutdown, known services stay callable after the client is closed.
    await using late = registry.createFetch({ namePrefix: prefix });
    await bodyOf(late("http://billing/"));
    await registry.client.close({ revokeLeases: false });
    assert.equal((await late("http://billing/")).status, 200);
    assert.equal(await failureOf(late("http://unknown/")), "RESOLVE_FAILED notApplied");
  });

  test("while the cluster is unavailable, known services are called and others fail until it returns", async () => {
    using server = await respondWith("ok");
    const { registry, prefix } = await setUp([server.address]);
    await registerAll(registry, `${prefix}other`, server.address);
    await using cut = await connectThroughProxy(world);
    await using fetch = new Registry(cut.client).createFetch({ namePrefix: prefix });
    await using hasty = new Registry(cut.client).createFetch({ namePrefix: prefix, resolveTimeout: "500ms" });
    await bodyOf(fetch("http://billing/"));
    await cut.proxy.refuse();
    assert.equal(await bodyOf(fetch("http://billing/")), "ok");
    assert.equal(await failureOf(hasty("http://other/")), "RESOLVE_FAILED notApplied");
    assert.equal((await rejection(fetch("http://other/", { signal: AbortSignal.timeout(10) }))).name, "TimeoutError");
    await cut.proxy.accept();
    await waitFor("it resolves", async () => (await bodyOf(hasty("http://other/")).catch(() => "")) === "ok");
  });
});
