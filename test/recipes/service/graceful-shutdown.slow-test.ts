// Tests of the shutdown of a service with requests in flight, with and without the cluster.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { connect as connectHttp2, createServer as createHttp2Server } from "node:http2";
import { createServer as createTlsServer } from "node:https";
import { type AddressInfo, connect, type Server, type Socket } from "node:net";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { connect as connectTls } from "node:tls";
import express from "express";
import { connectService } from "../../../recipes/index.ts";
import { createSelfSigned } from "../../../server/transport/tls/self-signed.ts";
import { repositoryRoot } from "../../support/paths.ts";
import { launchNode } from "../../support/process.ts";
import { TcpProxy } from "../../support/tcp-proxy.ts";
import { waitFor } from "../../support/wait.ts";
import { eachTarget } from "../support.ts";

const program = join(repositoryRoot, "test/recipes/service/orderly-service.ts");
/** These services never need the cluster. */
const offline = { connection: { endpoints: "http://127.0.0.1:1", lazy: true } };

eachTarget((world) => {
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

test("a service adds no listener to the process, and closes once", async () => {
  const countListeners = () => process.eventNames().map((name) => [name, process.listenerCount(name)]);
  const before = countListeners();
  const [quorate, server] = [await connectService(offline), createServer()];
  const events: unknown[] = [];
  quorate.on("state", (state) => events.push([state, countListeners()]));
  await quorate.serve(server.listen(0, "127.0.0.1"));
  await Promise.all([quorate.close(), quorate.drain(), quorate.close()]);
  const states = ["draining", "stopping", "closed"].map((state) => [state, before]);
  assert.deepEqual([events, server.listening], [states, false]);
});

test("an object that is no server is rejected", async () => {
  await using quorate = await connectService(offline);
  await assert.rejects(quorate.serve(express() as never), /invalid server: expected a Node.js server/);
  await assert.rejects(quorate.serve({ port: Number.NaN }), /invalid port/);
});

test("an HTTP/2 server finishes its request, and its open session does not delay the shutdown", async (t) => {
  const [quorate, server] = [await connectService(offline), createHttp2Server()];
  await quorate.serve(server.listen(0, "127.0.0.1"));
  const session = connectHttp2(`http://127.0.0.1:${(server.address() as AddressInfo).port}`);
  t.after(() => session.destroy());
  const body = text(session.request());
  const [, response] = await once(server, "request");
  const closed = quorate.close();
  await once(session, "goaway");
  response.end("ok");
  assert.deepEqual(await Promise.all([body, closed]), ["ok", undefined]);
});

test("a connection that never sent a request does not delay the shutdown, with or without TLS", async (t) => {
  const { keyPem, certificatePem } = await createSelfSigned({ hosts: ["localhost"], validYears: 1, nowMs: Date.now() });
  const plain = createServer((_, response) => response.end("ok"));
  const secure = createTlsServer({ key: keyPem, cert: certificatePem });
  const services = [await connectService(offline), await connectService(offline)];
  for (const [index, server] of [plain, secure].entries()) await services[index]!.serve(server.listen(0, "127.0.0.1"));
  const open = async (server: Server, event: "connection" | "secureConnection") => {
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
  const closed = Promise.all(services.map((service) => service.close()));
  await waitFor("the unused connection is closed", () => unused.accepted.destroyed);
  started.socket.write("Host: a\r\n\r\n");
  assert.match(await text(started.socket), /ok$/);
  await closed;
});
