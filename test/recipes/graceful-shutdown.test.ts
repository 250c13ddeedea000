// Tests of the shutdown of a service with requests in flight, with and without the cluster.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { connect as connectHttp2 } from "node:http2";
import { createServer as createTlsServer } from "node:https";
import { type AddressInfo, connect, type Server, type Socket } from "node:net";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { connect as connectTls } from "node:tls";
import { pathToFileURL } from "node:url";
import express from "express";
import { createChannel, createClient } from "nice-grpc";
import { connectService, Queue } from "../../recipes/index.ts";
import { createSelfSigned } from "../../server/transport/tls/self-signed.ts";
import { repositoryRoot } from "../support/paths.ts";
import { launchNode, run } from "../support/process.ts";
import { TcpProxy } from "../support/tcp-proxy.ts";
import { waitFor } from "../support/wait.ts";
import { call } from "./bytes-method.ts";
import { eachTarget, isRefused } from "./support.ts";

const program = join(repositoryRoot, "dist", "test", "recipes", "orderly-service.js");
const recipes = JSON.stringify(pathToFileURL(join(repositoryRoot, "dist", "recipes", "index.js")));
/** These services never need the cluster. */
const offline = { connection: { endpoints: "http://127.0.0.1:1", lazy: true } };

eachTarget((world) => {
  test("Nest, Fastify, HTTP/2 and gRPC servers and a consumer finish their work, and the process exits with 0", async (t) => {
    const queue = new Queue(await world.connect(), `${world.prefix()}q`);
    const args = [join(program, "..", "shutdown-kinds.js"), world.server.endpoint, queue.name];
    await using instance = launchNode(args, { ipc: true });
    const messages: unknown[] = [];
    instance.child.on("message", (message) => messages.push(message));
    await waitFor("the servers listen", () => messages.length > 0 || !instance.isRunning, 120_000);
    assert(instance.isRunning, instance.output);
    const ports = messages[0] as Record<"nest" | "fastify" | "http2" | "grpc" | "nice", number>;
    // All connections stay open, as those of real callers do.
    const session = connectHttp2(`http://127.0.0.1:${ports.http2}`);
    const channels = [ports.grpc, ports.nice].map((port) => createChannel(`127.0.0.1:${port}`));
    t.after(() => [session, ...channels].map((connection) => connection.close()));
    const responses = Promise.all([
      ...[ports.nest, ports.fastify].map(async (port) => (await fetch(`http://127.0.0.1:${port}`)).text()),
      text(session.request()),
      ...channels.map(async (channel) => String(await createClient({ call }, channel).call(Buffer.alloc(0)))),
    ]);
    await queue.add("job");
    await waitFor("all work has started", () => messages.length === 7);
    instance.signal("SIGTERM");
    for (const [kind, port] of Object.entries(ports)) await waitFor(`${kind} stops listening`, () => isRefused(port));
    instance.child.send("finish");
    assert.deepEqual(await responses, ["nest", "fastify", "http2", "grpc", "nice"]);
    assert.deepEqual(await instance.closed, [0, null], instance.output);
    assert.deepEqual(instance.stdout.trim().split("\n"), [
      "closed function while the client is connected",
      "closed callback function",
      "closed callback method",
      "closed promise method",
      "closed disposable",
    ]);
    const { ready, claimed, delayed } = await queue.inspect();
    assert.deepEqual([ready, claimed, delayed], [0, 0, 0]);
  });

  for (const isAway of [false, true]) {
    test(`an in-flight request completes before exit${isAway ? " while the cluster is unavailable" : ""}`, async () => {
      const direct = await world.connect();
      const service = `${world.prefix()}s`;
      await using proxy = await TcpProxy.start(world.server.endpoint);
      const instance = launchNode([program, proxy.endpoint, service], { ipc: true });
      const { child } = instance;
      try {
        const [port] = (await once(child, "message")) as [number];
        const request = fetch(`http://127.0.0.1:${port}`).then(async (response) => response.text());
        await once(child, "message");
        if (isAway) await proxy.refuse();
        child.kill("SIGTERM");
        await waitFor("nothing new is taken", async () => {
          // Requests accepted before the listener closes must complete too.
          const signal = AbortSignal.timeout(50);
          return fetch(`http://127.0.0.1:${port}`, { signal }).then(
            () => false,
            (error: Error) => error.name !== "TimeoutError",
          );
        });
        if (!isAway) assert.equal(await direct.kv.count({ prefix: `services/${service}` }), 0);
        child.send("answer");
        assert.equal(await request, "answered");
        assert.deepEqual(await instance.closed, [0, null], instance.stderr);
        const errors = instance.stderr;
        assert.equal(/no confirmation from the cluster/.test(errors), isAway, errors);
      } finally {
        child.kill("SIGKILL");
      }
    });
  }
});

test("shutdown runs once, reports failed steps, continues and respects the grace period", async () => {
  const done: string[] = [];
  const warnings: string[] = [];
  const onWarning = ({ name, message }: Error): void => {
    if (name === "QuorateShutdownWarning") warnings.push(message);
  };
  process.on("warning", onWarning);
  try {
    const server = createServer();
    await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
    const failing = (): never => {
      throw new Error("stuck");
    };
    const ending = await connectService(offline);
    const events: unknown[] = [];
    ending.on("state", (state) => events.push(state)).on("close", (error) => events.push(error?.code));
    await ending.serve(server);
    ending.addWorker(failing);
    ending.addResource(() => done.push("released"));
    await assert.rejects(ending.close(), { code: "SHUTDOWN_INCOMPLETE" });
    await assert.rejects(ending.close(), { code: "SHUTDOWN_INCOMPLETE" });
    assert.deepEqual(events, ["draining", "stopping", "closed", "SHUTDOWN_INCOMPLETE"]);
    assert.deepEqual([done, server.listening, ending.signal.aborted], [["released"], false, true]);
    const endless = await connectService({ ...offline, gracePeriod: 20 });
    endless.addResource(() => done.push("closed after a resource that hangs"));
    endless.addResource(() => new Promise(() => undefined));
    await assert.rejects(
      endless.close(),
      /failed to stop resources\[1\]: it did not finish within the grace period of 20 ms/,
    );
    assert.deepEqual(done, ["released", "closed after a resource that hangs"]);
    await waitFor("the warnings are emitted", () => warnings.length >= 3);
    assert.equal(warnings[0], "failed to stop workers[0] (failing): stuck");
  } finally {
    process.off("warning", onWarning);
  }
});

test("a timeout prints what is pending before the process exits", async () => {
  const script = `
    const quorate = await (await import(${recipes})).connectService({ ...${JSON.stringify(offline)}, gracePeriod: 500 });
    class Mailer { name = "outbox"; close() { return new Promise(() => {}); } }
    quorate.addWorker(() => {});
    quorate.addWorker(new Mailer());
    process.emit("SIGTERM");`;
  const { status, stderr } = await run(process.execPath, ["--input-type=module", "-e", script]);
  assert.equal(status, 1);
  assert.match(stderr, /grace period of 500 ms is ending, still waiting for workers\[1\] \(Mailer outbox\)\./);
});

test("an object that cannot be stopped is rejected at once, not at shutdown", async () => {
  await using quorate = await connectService(offline);
  assert.throws(() => quorate.addResource({} as never), /invalid resources\[0\]: expected a function/);
  assert.throws(() => quorate.addWorker(express() as never), /pass the server that app.listen\(\)/);
  await assert.rejects(quorate.serve(express() as never), /invalid server: expected a Node.js server/);
  await assert.rejects(quorate.serve({ port: Number.NaN }), /invalid port/);
});

test("a connection that never sent a request does not delay the shutdown, with or without TLS", async (t) => {
  const { keyPem, certificatePem } = await createSelfSigned({ hosts: ["localhost"], validYears: 1, nowMs: Date.now() });
  const plain = createServer((_, response) => response.end("ok"));
  const secure = createTlsServer({ key: keyPem, cert: certificatePem });
  const quorate = await connectService(offline);
  for (const server of [plain, secure]) quorate.addWorker(server);
  const open = async (server: Server, event: "connection" | "secureConnection") => {
    if (!server.listening) await once(server.listen(0, "127.0.0.1"), "listening");
    const options = { host: "127.0.0.1", port: (server.address() as AddressInfo).port, rejectUnauthorized: false };
    const socket = event === "connection" ? connect(options) : connectTls(options);
    t.after(() => socket.destroy());
    const [accepted] = (await once(server, event)) as [Socket];
    return { socket: socket.on("error", () => undefined), accepted };
  };
  await open(secure, "connection");
  await open(secure, "secureConnection");
  const [unused, started] = [await open(plain, "connection"), await open(plain, "connection")];
  started.socket.write("GET / HTTP/1.1\r\n");
  await waitFor("the request has started", () => started.accepted.bytesRead > 0);
  const closed = quorate.close();
  await waitFor("the unused connection is closed", () => unused.accepted.destroyed);
  started.socket.write("Host: a\r\n\r\n");
  assert.match(await text(started.socket), /ok$/);
  await closed;
});

test("with several services, the process exits after the last shutdown and reports any failure", async () => {
  const script = `
    const connect = async () => (await import(${recipes})).connectService(${JSON.stringify(offline)});
    const [first, second] = [await connect(), await connect()];
    first.addWorker(() => Promise.reject(new Error("stuck")));
    second.addWorker(() => new Promise((resolve) => first.once("close", () => setTimeout(resolve, 50))));
    second.addResource(() => console.log("closed"));
    process.emit("SIGTERM");`;
  const { status, stdout } = await run(process.execPath, ["--input-type=module", "-e", script]);
  assert.deepEqual([status, stdout], [1, "closed\n"]);
});
