// The SDK on nice-grpc and grpc-js: middleware, channel options, proxies, OpenTelemetry, and how errors that grpc-js
// generates itself are classified.
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { once } from "node:events";
import { createServer } from "node:http";
import { constants } from "node:http2";
import { type AddressInfo, connect as connectTcp, type Socket } from "node:net";
import { type TestContext, test } from "node:test";
import { inspect } from "node:util";
import { ClientError, type ClientMiddleware, Metadata } from "nice-grpc";
import { createDeferred } from "../../../lib/async/abort.ts";
import { PutResponse } from "../../../proto/gen/etcdserverpb/rpc.ts";
import type { CallFailure } from "../../../sdk/connection/grpc-status.ts";
import { type ClientOptions, connect } from "../../../sdk/index.ts";
import { repositoryRoot } from "../../support/paths.ts";
import { mustRun } from "../../support/process.ts";
import { waitFor } from "../../support/wait.ts";
import { eachTarget, lenientLiveness } from "../harness.ts";
import { type Script, ScriptedServer } from "../scripted-server.ts";
import { testCertificate, testKey } from "./tls-fixture.ts";

const putPath = "/etcdserverpb.KV/Put";
const tls = { key: testKey, cert: testCertificate };

async function scripted(t: TestContext, options: Partial<ClientOptions> = {}) {
  const server = await ScriptedServer.start(options.tls === undefined ? {} : { tls });
  t.after(() => server[Symbol.asyncDispose]());
  const response = PutResponse.encode(PutResponse.fromPartial({ header: server.header })).finish();
  server.on(putPath, (call) => call.answer(response));
  const client = await connect({ endpoints: server.endpoint, ...lenientLiveness, ...options });
  t.after(() => client.close());
  return { server, client, response, puts: () => server.calls.filter((path) => path === putPath).length };
}

/** Applies `middleware` to Put calls only. */
const onPut =
  (middleware: ClientMiddleware): ClientMiddleware =>
  (call, options) =>
    call.method.path === putPath ? middleware(call, options) : call.next(call.request, options);

eachTarget((world) => {
  test("unary and streaming calls pass through middleware in order, with decoded messages", async () => {
    const log: string[] = [];
    const messages: unknown[] = [];
    const logging = (name: string): ClientMiddleware =>
      async function* (call, options) {
        const method = call.method.path.split("/").at(-1);
        log.push(`${name} ${method}`);
        if (!call.responseStream) {
          messages.push(call.request);
          return yield* call.next(call.request, options);
        }
        try {
          for await (const response of call.next(call.request, options)) {
            messages.push(response);
            yield response;
          }
        } finally {
          log.push(`${name} ${method} ended`);
        }
        return undefined;
      };
    const client = await world.connect({ middleware: [logging("outer"), logging("inner")] });
    const key = `${world.prefix()}k`;
    const watch = client.watch(key);
    await watch.ready;
    const { id } = await client.lease.grant({ ttl: "60s" });
    await client.lease.keepAliveOnce(id);
    await client.kv.put(key, "1", { leaseId: id });
    assert.equal((await watch.next()).value?.events[0]?.key, key);
    await watch.close();
    await waitFor("middleware has seen the watch stream end", () => log.includes("outer Watch ended"));

    for (const method of ["Status", "Put", "Watch", "LeaseKeepAlive"]) {
      assert.deepEqual(
        log.filter((line) => line.endsWith(` ${method}`)),
        [`outer ${method}`, `inner ${method}`],
      );
    }
    assert(messages.some((message) => (message as { lease?: bigint }).lease === id));
    assert(messages.some((message) => (message as { created?: boolean }).created === true));
  });

  test("OpenTelemetry's gRPC instrumentation sees only the streams that pass through middleware", async () => {
    const program = `
      const { GrpcInstrumentation } = await import("@opentelemetry/instrumentation-grpc");
      const otel = await import("@opentelemetry/sdk-trace");
      const { connect } = await import(${JSON.stringify(new URL("../../../sdk/index.ts", import.meta.url))});
      const started = [];
      const provider = new otel.TracerProvider({ spanProcessors: [{ onStart: ({ name }) => started.push(name), onEnd() {} }] });
      new GrpcInstrumentation().setTracerProvider(provider);
      for (const middleware of [[], [(call, options) => call.next(call.request, options)]]) {
        const client = await connect({ endpoints: process.argv[1], middleware, ...${JSON.stringify(lenientLiveness)} });
        await client.kv.put("traced", "1");
        await client.watch("traced").ready;
        await client.close();
      }
      console.log(JSON.stringify(started));`;
    const args = ["--input-type=module", "-e", program, world.server.endpoint];
    const { stdout } = await mustRun(process.execPath, args, { cwd: repositoryRoot });
    assert.deepEqual(JSON.parse(stdout), ["grpc.etcdserverpb.Watch/Watch"]);
  });
});

test("metadata from middleware, channel options and the timeout reach the server", async (t) => {
  const tenant: ClientMiddleware = (call, options) =>
    call.next(call.request, { ...options, metadata: Metadata(options.metadata).set("x-tenant", "a") });
  const channelOptions = { "grpc.secondary_user_agent": "billing" };
  const { server, client, response } = await scripted(t, { middleware: [tenant], channelOptions, token: "t" });
  let headers: { readonly [name: string]: unknown } = {};
  server.on(putPath, (call) => {
    headers = call.metadata;
    call.answer(response);
  });
  await client.kv.put("a", "1");
  assert.deepEqual([headers["x-tenant"], headers["token"]], ["a", "t"]);
  assert.match(String(headers["user-agent"]), /^quorate-sdk\/.* billing$/);
  assert.match(String(headers["grpc-timeout"]), /^\d+m$/);
  assert.throws(() => client.clone({ channelOptions: { "grpc.enable_retries": 1 } }), /unsupported channel option/);
});

test("middleware that has failed a write as not applied cannot send it afterwards", async (t) => {
  let sendLate!: () => Promise<unknown>;
  const failing: ClientMiddleware = (call, options) => {
    sendLate = () => call.next(call.request, options).next();
    throw new Error("before next");
  };
  const { client, puts } = await scripted(t, { middleware: [onPut(failing)] });
  await assert.rejects(client.kv.put("a", "1"), { outcome: "notApplied" });
  await assert.rejects(sendLate(), { name: "AbortError" });
  assert.equal(puts(), 0);
});

test("the outcome of a write stays correct when middleware fails or retries", async (t) => {
  const cases: readonly (readonly [ClientMiddleware, outcome: string, puts: number])[] = [
    [() => assert.fail("before next"), "notApplied", 0],
    [(call) => call.next(call.request, {}), "notApplied", 0],
    [
      async function* (call, options) {
        yield* call.next(call.request, options);
        throw new Error("after next");
      },
      "unknown",
      1,
    ],
    [
      async function* (call, options) {
        yield* call.next(call.request, options);
        return yield* call.next(call.request, options);
      },
      "unknown",
      2,
    ],
  ];
  for (const [middleware, outcome, count] of cases) {
    const { server, client, response, puts } = await scripted(t, { middleware: [onPut(middleware)] });
    server.on(putPath, (call) => (puts() === 1 ? call.answer(response) : call.end(7, "etcdserver: permission denied")));
    await assert.rejects(client.kv.put("a", "1"), { outcome, message: /gRPC call failed in the client/ });
    assert.equal(puts(), count);
  }
});

test("a status that grpc-js generates leaves the outcome of a write unknown, whatever its code", async (t) => {
  const scripts: { readonly [name: string]: Script } = {
    "oversized response": (call) => call.answer(new Uint8Array(2000)),
    "OK without a message": (call) => call.end(),
    ENHANCE_YOUR_CALM: (call) => call.reset(constants.NGHTTP2_ENHANCE_YOUR_CALM),
    INADEQUATE_SECURITY: (call) => call.reset(constants.NGHTTP2_INADEQUATE_SECURITY),
    "HTTP 403": (call) =>
      call.stream.respond({ ":status": 403, "content-type": "application/grpc" }, { endStream: true }),
    "GOAWAY with an error": (call) => call.stream.session?.goaway(constants.NGHTTP2_INTERNAL_ERROR),
    "a proxy that repeats grpc-js's text": (call) => call.end(14, "Stream refused by server"),
  };
  for (const [name, script] of Object.entries(scripts)) {
    const { server, client, puts } = await scripted(t, { maxReceiveBytes: 1000 });
    server.on(putPath, script);
    await assert.rejects(client.kv.put("a", "1"), { code: "INDETERMINATE", outcome: "unknown" }, name);
    assert.equal(puts(), 1, name);
  }
});

test("a unary error that follows response headers keeps its status", async (t) => {
  const { server, client } = await scripted(t);
  server.on(putPath, ({ stream }) => {
    stream.respond({ ":status": 200, "content-type": "application/grpc" }, { waitForTrailers: true });
    stream.on("wantTrailers", () => stream.sendTrailers({ "grpc-status": "7", "grpc-message": "denied by policy" }));
    stream.end();
  });
  await assert.rejects(client.kv.put("a", "1"), { code: "PERMISSION_DENIED", message: /denied by policy/ });
});

test("a response with an unsupported grpc-encoding is reported as such", async (t) => {
  const { server, client } = await scripted(t);
  server.on(putPath, ({ stream }) => {
    stream.respond({ ":status": 200, "content-type": "application/grpc", "grpc-encoding": "zstd" });
    stream.write(Buffer.from([1, 0, 0, 0, 1, 0]));
  });
  await assert.rejects(client.kv.put("a", "1"), { outcome: "unknown", message: /unsupported grpc-encoding/ });
});

test("a stream with an unsupported grpc-encoding is reported as such", async (t) => {
  const { server, client } = await scripted(t);
  server.on("/stream", (call) => {
    call.sendHeaders({ "grpc-encoding": "zstd" });
    call.stream.write(Buffer.from([1, 0, 0, 0, 1, 0]));
  });
  const ended = createDeferred<CallFailure | undefined>();
  const call = await client.raw.forwardStream("/stream", {}, { onMessage: () => undefined, onEnd: ended.resolve });
  call.write(new Uint8Array(1));
  assert.match(String(await ended.promise), /unsupported grpc-encoding/);
});

test("a token that is no valid header is rejected without being quoted", async () => {
  await assert.rejects(connect({ endpoints: "a:1", token: "secret\n" }), (error: Error) => {
    assert.match(error.message, /^invalid token/);
    assert.doesNotMatch(inspect(error), /secret/);
    return true;
  });
});

test("middleware receives the headers, trailers and status of a unary call, in the caller's async context", async (t) => {
  const storage = new AsyncLocalStorage<string>();
  const seen: unknown[] = [];
  const observing: ClientMiddleware = async function* (call, options) {
    try {
      return yield* call.next(call.request, {
        ...options,
        metadata: Metadata(options.metadata).set("x-bin", [Uint8Array.of(1), Uint8Array.of(2)]),
        onHeader: (headers) => seen.push(headers.get("x-echo"), storage.getStore()),
        onTrailer: (trailers) => seen.push(trailers.get("content-type"), storage.getStore()),
      });
    } catch (error) {
      seen.push(error instanceof ClientError && [error.code, error.details]);
      throw error;
    }
  };
  const { server, client } = await scripted(t, { middleware: [onPut(observing)] });
  server.on(putPath, (call) => {
    call.sendHeaders({ "x-echo": String(call.metadata["x-bin"]) });
    call.end(7, "denied");
  });
  await assert.rejects(
    storage.run("caller", () => client.kv.put("a", "1")),
    { code: "PERMISSION_DENIED" },
  );
  assert.deepEqual(seen, ["AQ==, Ag==", "caller", "application/grpc", "caller", [7, "denied"]]);
});

test("middleware can cancel a write with its own signal, before and after it is sent", async (t) => {
  const controller = new AbortController();
  const canceling: ClientMiddleware = (call, options) =>
    call.next(call.request, { ...options, signal: controller.signal });
  const { server, client, puts } = await scripted(t, { middleware: [onPut(canceling)] });
  server.on(putPath, () => controller.abort());
  await assert.rejects(client.kv.put("a", "1"), { outcome: "unknown", message: /has been aborted/ });
  await assert.rejects(client.kv.put("a", "1"), { message: /has been aborted/ });
  await client.maintenance.status();
  assert.equal(puts(), 1);
});

test("a write that middleware delays until its connection has closed is sent once, on the next", async (t) => {
  let wait: (() => Promise<unknown>) | undefined;
  const delaying: ClientMiddleware = async function* (call, options) {
    await wait?.();
    return yield* call.next(call.request, options);
  };
  const { server, client, puts } = await scripted(t, { middleware: [onPut(delaying)] });
  wait = async () => {
    wait = undefined;
    server.cut();
    await waitFor("the connection has closed", () => client.inspect().endpoints[0]?.lastFailure !== undefined);
  };
  await client.kv.put("a", "1");
  assert.equal(puts(), 1);
});

test("a second response to a unary call fails it without waiting for the timeout", async (t) => {
  const { server, client, response } = await scripted(t);
  server.on(putPath, (call) => {
    call.send(response);
    call.answer(response);
  });
  await assert.rejects(client.kv.put("a", "1"), { outcome: "unknown", message: /Too many responses/ });
});

test("a batch of stream messages is not sent one per event loop iteration", async (t) => {
  const { server, client } = await scripted(t);
  const count = 1000;
  let frames = 0;
  let messages = 0;
  server.on("/stream", (call) => {
    if (messages++ === 0) call.stream.on("data", () => frames++);
  });
  const call = await client.raw.forwardStream("/stream", {}, { onMessage: () => undefined, onEnd: () => undefined });
  call.write(...Array.from({ length: count }, () => new Uint8Array(1)));
  await waitFor("all messages have arrived", () => messages === count);
  assert(frames < count / 10, `${frames} DATA frames`);
});

/** Starts an HTTP CONNECT proxy that requires the credentials `user:p@ss`. */
async function startConnectProxy(t: TestContext) {
  const tunnels: string[] = [];
  const sockets: Socket[] = [];
  const proxy = createServer().on("connect", ({ url = "", headers }, socket: Socket) => {
    sockets.push(socket.on("error", () => undefined));
    if (headers["proxy-authorization"] !== `Basic ${btoa("user:p@ss")}`) {
      socket.end("HTTP/1.1 407 Proxy Authentication Required\r\n\r\n");
      return;
    }
    tunnels.push(url);
    const upstream = connectTcp(Number(url.split(":")[1]), "127.0.0.1").on("error", () => undefined);
    sockets.push(upstream);
    socket.write("HTTP/1.1 200 OK\r\n\r\n");
    socket.pipe(upstream).pipe(socket);
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  t.after(() => {
    for (const socket of sockets) socket.destroy();
    proxy.close();
  });
  const address = `127.0.0.1:${(proxy.address() as AddressInfo).port}`;
  return { tunnels, address, url: `http://user:p%40ss@${address}` };
}

test("the proxy option tunnels plain and TLS connections", async (t) => {
  const { tunnels, address, url } = await startConnectProxy(t);
  for (const options of [{}, { tls: { ca: testCertificate } }]) {
    const { server, client } = await scripted(t, { ...options, proxy: url });
    await client.kv.put("a", "1");
    assert.equal(tunnels.at(-1), new URL(server.endpoint).host);
  }
  await using rejected = await connect({ endpoints: "a:1", proxy: `http://user:wrong@${address}`, lazy: true });
  void rejected.waitForReady().catch(() => undefined);
  const lastFailure = () => rejected.inspect().endpoints[0]?.lastFailure;
  await waitFor("the attempt has failed", () => lastFailure() !== undefined);
  assert.match(lastFailure()!, /^http:\/\/a:1: proxy http:\/\/127\.0\.0\.1:\d+: CONNECT rejected with HTTP status 407/);
});

test("proxy environment variables are ignored", async (t) => {
  const { tunnels, url } = await startConnectProxy(t);
  process.env["grpc_proxy"] = url;
  t.after(() => delete process.env["grpc_proxy"]);
  await (await scripted(t)).client.kv.put("a", "1");
  assert.deepEqual(tunnels, []);
});
