// Tests protocol detection and connection handling without TLS.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { once } from "node:events";
import { statSync } from "node:fs";
import { connect as connectHttp2 } from "node:http2";
import { connect, createServer } from "node:net";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { createChannel, createClient } from "nice-grpc";
import { ConnectionMux } from "../../../server/transport/connection-mux.ts";
import { CallAborted } from "../../../server/transport/grpc/grpc-status.ts";
import { GrpcServer } from "../../../server/transport/grpc-server.ts";
import type { HttpHandler, HttpRequest } from "../../../server/transport/http/http-handler.ts";
import { parseListenUrl } from "../../../server/transport/listen-url.ts";
import { scopedTempDir } from "../../support/temp-dir.ts";
import { sleep, waitFor } from "../../support/wait.ts";
import { TestPki } from "./support/certificates.ts";
import { BareSocket, http1, http2, http2On } from "./support/clients.ts";
import { EchoDefinition } from "./support/echo-service.ts";
import { createTestMux } from "./support/test-mux.ts";
import { preface } from "./support/wire.ts";

test("HTTP/1.1, plain HTTP/2 and gRPC share a port", async () => {
  await using open = await createTestMux();
  const { url, port } = await open.listen("http://127.0.0.1:0");
  for (const [get, protocol] of [
    [http1, "HTTP/1.1"],
    [http2, "HTTP/2"],
  ] as const) {
    const page = await get(`${url}/page`);
    assert.deepEqual([page.status, page.body, page.headers["x-protocol"]], [200, "a page\n", protocol]);
    assert.equal(page.headers["content-length"], "7");
    assert(page.headers["date"] !== undefined);
    const echo = JSON.parse(
      (await get(`${url}/echo?a=1`, { method: "POST", headers: { "x-a": "b" }, body: "hi" })).body,
    );
    const expected = {
      method: "POST",
      target: "/echo?a=1",
      host: `127.0.0.1:${port}`,
      isTls: false,
      names: ["x-a"],
      body: "hi",
    };
    assert.deepEqual(echo, expected);
    assert.equal((await get(`${url}/large`)).body.length, 3_000_000);
    const lines = Array.from({ length: 5_000 }, (_, i) => `${i}\n`).join("");
    assert.equal((await get(`${url}/stream?count=5000`)).body, lines);
    const head = await get(`${url}/page`, { method: "HEAD" });
    assert.deepEqual([head.status, head.body, head.headers["content-length"]], [200, "", "7"]);
    assert.equal((await get(`${url}/empty`)).status, 204);
    assert.equal((await get(`${url}/nowhere`)).status, 404);
    assert.equal((await get(`${url}/echo`, { method: "POST", body: Buffer.alloc(200_000) })).status, 413);
    const teapot = await get(`${url}/teapot`);
    assert.deepEqual([teapot.status, teapot.body], [418, "short and stout\n"]);
    const failed = await get(`${url}/fail`);
    assert.deepEqual([failed.status, failed.body], [500, "internal server error\n"]);
  }
  assert.equal(open.errors.length, 2);
  const channel = createChannel(`127.0.0.1:${port}`);
  assert.deepEqual(await createClient(EchoDefinition, channel).unary({ text: "grpc" }), { text: "grpc" });
  channel.close();
});

test("an HTTP/2 client may mix gRPC and plain requests, many at once", async () => {
  await using open = await createTestMux();
  const { url } = await open.listen("http://127.0.0.1:0");
  const session = connectHttp2(url);
  const answers = await Promise.all(
    Array.from({ length: 100 }, (_, i) =>
      i % 2 === 0
        ? http2On(session, `/echo?${i}`, { method: "POST", body: "x".repeat(i * 100) })
        : http2On(session, "/test.Echo/Nothing", { method: "POST", headers: { "content-type": "application/grpc" } }),
    ),
  );
  for (const [i, { headers, body }] of answers.entries()) {
    if (i % 2 === 0) assert.equal(JSON.parse(body).body.length, i * 100);
    else assert.equal(headers["grpc-message"], "unknown method Nothing for service test.Echo");
  }
  session.close();
});

test("the protocol is detected when requests arrive byte by byte", async () => {
  await using open = await createTestMux();
  const { port } = await open.listen("http://127.0.0.1:0");
  for (const [bytes, isAnswered] of [
    [
      Buffer.from("GET /page HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n"),
      (got: Buffer) => got.includes("a page\n"),
    ],
    [preface, (got: Buffer) => got.length >= 9 && got[3] === 4],
  ] as const) {
    const client = await BareSocket.connect(port!);
    client.socket.setNoDelay(true);
    for (const byte of bytes) {
      client.write(Buffer.from([byte]));
      await new Promise(setImmediate);
    }
    while (!isAnswered(client.received)) await new Promise((resolve) => client.socket.once("data", resolve));
    client.destroy();
  }
});

test("an unknown protocol is rejected and logged", async () => {
  await using open = await createTestMux({ limits: { handshakeTimeoutMs: 2_000 } });
  const { port } = await open.listen("http://127.0.0.1:0");
  const cases: readonly (readonly [string | Buffer, RegExp])[] = [
    [Buffer.from([0x16, 0x03, 0x01, 0x02, 0x00, 0x01]), /TLS handshake on a plaintext port/],
    ["INVALID CONNECTION PREFACE\r\n\r\n", /unknown protocol: expected HTTP\/2 or HTTP\/1\.1/],
    [Buffer.alloc(100, 0), /unknown protocol: expected HTTP\/2 or HTTP\/1\.1/],
    ["PR", /timed out waiting for the first request bytes/],
    ["", /timed out waiting for the first request bytes/],
  ];
  for (const [bytes, reason] of cases) {
    open.logger.lines.length = 0;
    const client = await BareSocket.connect(port!);
    client.write(bytes);
    await client.closed();
    const line = await open.logger.until(({ message }) => message === "rejected connection on client endpoint");
    assert.match(String(line.fields["reason"]), reason);
    assert.equal(client.received.length, 0);
  }
  assert.deepEqual(open.rejections, Array(cases.length).fill("protocol"));
});

test("a TCP health check is not logged as a warning", async () => {
  using pki = new TestPki();
  const server = pki.authority("server authority").issue({ hosts: ["127.0.0.1"] });
  await using open = await createTestMux({ tlsOptions: server });
  for (const url of ["http://127.0.0.1:0", "https://127.0.0.1:0"]) {
    const { port } = await open.listen(url);
    for (const leave of ["end", "resetAndDestroy"] as const) {
      open.logger.lines.length = 0;
      const probe = connect(port!, "127.0.0.1").on("error", () => undefined);
      await once(probe, "connect");
      probe[leave]();
      const line = await open.logger.until(({ message }) => message === "rejected connection on client endpoint");
      assert.equal(line.level, "debug", `${url}, ${leave}: ${JSON.stringify(line.fields)}`);
    }
  }
});

test("a TLS handshake that is abandoned or never starts is logged once, as a warning", async () => {
  using pki = new TestPki();
  const tlsOptions = pki.authority("server authority").issue({ hosts: ["127.0.0.1"] });
  await using open = await createTestMux({ tlsOptions, limits: { handshakeTimeoutMs: 2_000 } });
  const { port } = await open.listen("https://127.0.0.1:0");
  for (const error of ["i/o timeout", "EOF"]) {
    const client = await BareSocket.connect(port!);
    if (error === "EOF") client.socket.end(Buffer.from("160301020001", "hex"));
    await client.closed();
    assert.equal((await open.logger.until(({ fields }) => fields["error"] === error)).level, "warn");
  }
  assert.deepEqual(open.rejections, ["handshake", "handshake"]);
});

test("an invalid preface suffix causes GOAWAY", async () => {
  await using open = await createTestMux();
  const { port } = await open.listen("http://127.0.0.1:0");
  const client = await BareSocket.connect(port!);
  client.write("PRI * HTTP/3.0\r\n\r\nSM\r\n\r\n");
  await client.closed();
  assert(client.received.includes("invalid HTTP/2 client preface"));
});

test("a listener can be restricted to one protocol", async () => {
  await using open = await createTestMux();
  const grpcOnly = await open.listen("http://127.0.0.1:0", "grpc");
  const httpOnly = await open.listen("http://127.0.0.1:0", "http");
  await assert.rejects(http1(`${grpcOnly.url}/page`));
  await assert.rejects(http2(`${httpOnly.url}/page`));
  assert.equal((await http1(`${httpOnly.url}/page`)).status, 200);
  const channel = createChannel(`127.0.0.1:${grpcOnly.port}`);
  assert.deepEqual(await createClient(EchoDefinition, channel).unary({ text: "x" }), { text: "x" });
  channel.close();
});

test("HTTP/1.1: oversized or incomplete headers and missing bodies close the connection", async () => {
  const limits = { incompleteFrameTimeoutMs: 300, requestTimeoutMs: 600, maxHeaderListBytes: 8_000 };
  await using open = await createTestMux({ limits });
  const { port } = await open.listen("http://127.0.0.1:0");
  for (const [bytes, status] of [
    ["GET /page HTTP/1.1\r\nhost: x\r\nx-half: ", 408],
    ["POST /echo HTTP/1.1\r\nhost: x\r\ncontent-length: 100\r\n\r\nhalf", 408],
    [`GET /page HTTP/1.1\r\nhost: x\r\nx-large: ${"l".repeat(20_000)}`, 431],
    // A 408 would wait behind the first response, which never ends.
    ["GET /wait HTTP/1.1\r\nhost: x\r\n\r\nPOST /echo HTTP/1.1\r\nhost: x\r\ncontent-length: 100\r\n\r\nhalf", 200],
    ["GET /page HTTP/9.9\r\n\r\n", 400],
  ] as const) {
    const client = await BareSocket.connect(port!);
    client.write(bytes);
    await client.closed();
    assert.match(client.received.toString(), new RegExp(`^HTTP/1.1 ${status} `));
  }
  assert.deepEqual(open.errors, []);
});

for (const [when, status, limits] of [
  ["times out", 408, { requestTimeoutMs: 1 }],
  ["exceeds the receive budget", 503, { maxReceiveBufferBytes: 1 }],
  ["exceeds the receive budget during a streaming response", 200, { maxReceiveBufferBytes: 1 }],
] as const) {
  test(`HTTP/2: a handler cannot read a request body that ${when}`, async (t) => {
    let received: HttpRequest | undefined;
    const http: HttpHandler = async (request) => {
      received = request;
      const aborted = once(request.signal, "abort");
      if (status !== 200) await aborted;
      async function* body(): AsyncGenerator<string> {
        yield "started";
        await aborted;
      }
      return { status: 200, body: body() };
    };
    await using open = await createTestMux({ limits, http });
    const session = connectHttp2((await open.listen("http://127.0.0.1:0")).url);
    t.after(() => session.destroy());
    // The server resets the stream if it has already responded.
    const stream = session.request({ ":method": "PUT", ":path": "/" }).on("error", () => undefined);
    const response = once(stream, "response");
    if (status === 200) await response;
    stream.write("the first half");
    assert.equal((await response)[0][":status"], status);
    await waitFor("the request is aborted", () => received?.signal.aborted === true);
    await assert.rejects(text(received!.body), CallAborted);
    session.destroy();
  });
}

test("HTTP/1.1: a response announces that the connection closes if the request body is incomplete", async () => {
  await using open = await createTestMux();
  const { port } = await open.listen("http://127.0.0.1:0");
  const client = await BareSocket.connect(port!);
  const post = (body: string): string => `POST /page HTTP/1.1\r\nhost: x\r\ncontent-length: 4\r\n\r\n${body}`;
  client.write(post("full"));
  await waitFor("the first response arrives", () => client.received.includes("a page"));
  client.write(post("ha"));
  await client.closed();
  const announced = client.received
    .toString()
    .toLowerCase()
    .match(/^connection: .*/gm);
  assert.deepEqual(announced, ["connection: keep-alive", "connection: close"]);
});

test("HTTP/1.1: connections support keep-alive", async () => {
  const grpc = new GrpcServer({ limits: { incompleteFrameTimeoutMs: 100 } });
  await using mux = new ConnectionMux({
    grpc,
    http: ({ target }) => ({ status: 200, body: target }),
  });
  const { port } = await mux.listen("http://127.0.0.1:0");
  const client = await BareSocket.connect(port!);
  const until = async (text: string): Promise<void> => {
    while (!client.received.includes(text)) await new Promise((resolve) => client.socket.once("data", resolve));
  };
  client.write("GET /1 HTTP/1.1\r\nhost: x\r\n\r\nGET /2 HTTP/1.1\r\nhost: x\r\n\r\n");
  await until("/2");
  // Stay idle for longer than the first-request timeout. The connection must remain open.
  await sleep(1_500);
  client.write("GET /3 HTTP/1.1\r\nhost: x\r\n\r\n");
  await until("/3");
  client.destroy();
});

test("a stale Unix socket file is replaced, but one in use is not", async () => {
  using folder = scopedTempDir();
  const path = join(folder.path, "member.sock");
  const left = createServer().listen(path);
  await new Promise((resolve) => left.once("listening", resolve));
  await using open = await createTestMux();
  await assert.rejects(open.listen(`unix://${path}`), /EADDRINUSE/);
  await new Promise((resolve) => left.close(resolve));
  // Leave a stale socket file, as a killed process does.
  const script = `require("node:net").createServer().listen(${JSON.stringify(path)}, () => process.kill(process.pid, "SIGKILL"))`;
  spawnSync(process.execPath, ["-e", script]);
  assert(statSync(path).isSocket());
  assert.equal((await open.listen(`unix://${path}`)).port, undefined);
  const session = connectHttp2("http://unix", { createConnection: () => connect(path) });
  assert.equal((await http2On(session, "/page")).body, "a page\n");
  session.close();
  assert.equal((await http1("http://unix/page", {}, { socketPath: path } as object)).body, "a page\n");
});

test("connections above the limit are closed until others end", async () => {
  await using open = await createTestMux({ limits: { maxConnections: 3 } });
  const { url, port } = await open.listen("http://127.0.0.1:0");
  const clients = await Promise.all([1, 2, 3].map(() => BareSocket.connect(port!)));
  while (open.mux.connectionCount < 3) await new Promise(setImmediate);
  // Connections that have sent nothing give way to new ones.
  const served: BareSocket[] = [];
  while (served.length < 3) {
    served.push(await BareSocket.connect(port!));
    served.at(-1)!.write(Buffer.from("GET /wait HTTP/1.1\r\nhost: a\r\n\r\n"));
  }
  await Promise.all(clients.map((client) => client.closed()));
  await waitFor("the requests are served", () => open.journal.events.length === 3);
  const rejected = await BareSocket.connect(port!);
  await rejected.closed();
  assert.equal(open.logger.lines.at(-1)?.fields["reason"], "too many connections");
  assert.equal(open.rejections.filter((kind) => kind === "limit").length, 4);
  for (const client of served) client.destroy();
  while (open.mux.connectionCount > 0) await new Promise(setImmediate);
  assert.equal((await http1(`${url}/page`)).status, 200);
});

test("listen URLs are parsed as in etcd", () => {
  const tcp = (isTls: boolean, host: string, port: number) => ({ isTls, target: { kind: "tcp", host, port } });
  assert.deepEqual(parseListenUrl("http://127.0.0.1:2379"), tcp(false, "127.0.0.1", 2379));
  assert.deepEqual(parseListenUrl("https://[::1]:0/"), tcp(true, "::1", 0));
  assert.deepEqual(parseListenUrl("http://:2379"), tcp(false, "", 2379));
  assert.deepEqual(parseListenUrl("unix://localhost:1"), {
    isTls: false,
    target: { kind: "unix", path: "localhost:1" },
  });
  assert.deepEqual(parseListenUrl("unixs:///run/a"), { isTls: true, target: { kind: "unix", path: "/run/a" } });
  for (const url of [
    "127.0.0.1:2379",
    "ftp://a:1",
    "http://a",
    "http://a:99999",
    "http://a:1/path",
    "unix://",
    "http://a:b",
  ]) {
    assert.throws(() => parseListenUrl(url), Error, url);
  }
});

test("an https URL without a certificate is rejected", async () => {
  await using open = await createTestMux();
  await assert.rejects(open.listen("https://127.0.0.1:0"), /require a TLS certificate and key/);
});
