// The cases that only Envoy runs: its retries, and the settings of a service.
import assert from "node:assert/strict";
import { once } from "node:events";
import { Agent, createServer, type RequestListener, type RequestOptions, request, type Server } from "node:http";
import { type AddressInfo, connect } from "node:net";
import { text } from "node:stream/consumers";
import { sleep, waitFor } from "../../../support/wait.ts";
import type { Case, Fixture } from "./fixture.ts";
import { Traffic } from "./traffic.ts";

interface Reply {
  readonly status: number | undefined;
  readonly body: string;
}

/** Sends one request through Envoy, on a new connection. */
const send = ({ client }: Fixture, host: string, options: RequestOptions = {}, body?: Buffer): Promise<Reply> =>
  new Promise((resolve) => {
    const target = { host: "127.0.0.1", port: client.port, agent: false, signal: AbortSignal.timeout(15_000) };
    request({ ...target, ...options, headers: { host, ...options.headers } }, (response) => {
      assert.doesNotMatch(response.rawHeaders.join(), /x-quorate/);
      resolve(text(response).then((body) => ({ status: response.statusCode, body })));
    })
      .on("error", ({ message }) => resolve({ status: undefined, body: message }))
      .end(body);
  });

/** Registers a server that responds to `/` with its name, and passes other requests to `handle`. */
async function addServer(fixture: Fixture, service: string, name: string, handle: RequestListener, metadata?: object) {
  const server = createServer((request, response) =>
    request.url === "/" ? response.end(name) : handle(request, response),
  );
  await once(server.listen(0, "127.0.0.1"), "listening");
  const crash = (): void => server.close().closeAllConnections();
  fixture.defer(crash);
  const registration = await fixture.register(service, (server.address() as AddressInfo).port, { metadata });
  return { server, registration, crash };
}

/** Responds with the size of the body. */
const measure: RequestListener = (request, response) => {
  let size = 0;
  request.on("data", ({ length }: Buffer) => (size += length)).on("end", () => response.end(String(size)));
};

function assertAllSucceed(replies: readonly Reply[], what: string): string {
  const failed = replies.filter(({ status }) => status !== 200);
  const figure = `${failed.length} of ${replies.length} ${what} failed`;
  assert.equal(failed.length, 0, `${figure}: ${JSON.stringify(failed[0])}`);
  return figure;
}

/** Like Node.js after 5 s, the server closes an idle connection, but always at the moment when a request arrives. */
const idleClose =
  (method: string, keepAliveMs: number): Case =>
  async (fixture) => {
    const service = `idle-${method.toLowerCase()}-${keepAliveMs}`;
    const usedAtMs = new WeakMap<object, number>();
    const { server } = await addServer(fixture, service, "a", ({ socket }, response) => {
      if (performance.now() - (usedAtMs.get(socket) ?? Infinity) >= keepAliveMs) return socket.destroy();
      usedAtMs.set(socket, performance.now());
      // The delay makes Envoy open a connection for each request.
      return setTimeout(() => response.end(), 100);
    });
    server.keepAliveTimeout = 0;
    await new Traffic(fixture.client, service).reaches("a");
    const round = () => Promise.all(Array.from({ length: 20 }, () => send(fixture, service, { method, path: "/x" })));
    await round();
    await sleep(keepAliveMs);
    return assertAllSucceed(await round(), `${method}s`);
  };

const mostCrashed: Case = async (fixture) => {
  const names = [..."abcdefghij"];
  const servers = await Promise.all(names.map((name) => addServer(fixture, "crashed", name, measure)));
  await new Traffic(fixture.client, "crashed").reaches(...names);
  for (const { crash } of servers.slice(2)) crash();
  const replies: Reply[] = [];
  for (let index = 0; index < 200; index++) {
    replies.push(await send(fixture, "crashed", { method: index % 2 === 0 ? "GET" : "POST", path: "/x" }));
  }
  return assertAllSucceed(replies, "GETs and POSTs");
};

const uploads: Case = async (fixture) => {
  await addServer(fixture, "uploads", "a", measure);
  const { crash } = await addServer(fixture, "uploads", "b", measure);
  await new Traffic(fixture.client, "uploads").reaches("a", "b");
  crash();
  const body = Buffer.alloc(5_000_000);
  const replies: Reply[] = [];
  for (let count = 0; count < 20; count++)
    replies.push(await send(fixture, "uploads", { method: "POST", path: "/x" }, body));
  const figure = assertAllSucceed(replies, "uploads");
  assert.deepEqual(new Set(replies.map(({ body }) => body)), new Set([String(body.length)]));
  return figure;
};

const http10: Case = async (fixture) => {
  await addServer(fixture, "legacy", "a", measure);
  await new Traffic(fixture.client, "legacy").reaches("a");
  const socket = connect(fixture.client.port!, "127.0.0.1");
  socket.write("POST /x HTTP/1.0\r\nHost: legacy\r\nConnection: close\r\nContent-Length: 3\r\n\r\nabc");
  assert.match(await text(socket), /^HTTP\/1.0 200 .*\r\n\r\n3$/s);
};

const noRepetition: Case = async (fixture) => {
  let received = 0;
  const handle: RequestListener = (request) => {
    received++;
    if (request.url === "/reset-at-once") request.socket.destroy();
    else if (request.url === "/reset-after-body") request.resume().on("end", () => request.socket.destroy());
    else request.resume();
  };
  const metadata = { "envoy-attempt-timeout": "1s", "envoy-timeout": "10s" };
  for (const name of "ab") await addServer(fixture, "once", name, handle, metadata);
  await new Traffic(fixture.client, "once").reaches("a", "b");
  for (const method of ["POST", "PATCH"]) {
    for (const path of ["/reset-at-once", "/reset-after-body", "/hang"]) {
      for (const size of [0, 5_000_000]) {
        received = 0;
        const { status } = await send(fixture, "once", { method, path }, Buffer.alloc(size));
        assert.deepEqual([received, status === 200], [1, false], `${method} ${path} with ${size} bytes`);
      }
    }
  }
};

const idempotentMethods = ["GET", "HEAD", "OPTIONS", "PUT", "DELETE"];

const oneFaultyInstance: Case = async (fixture) => {
  const fail: RequestListener = ({ url, socket }, response) =>
    url === "/reset" ? socket.destroy() : response.writeHead(Number(url!.slice(1))).end();
  await addServer(fixture, "faulty", "a", fail);
  await addServer(fixture, "faulty", "b", measure);
  await new Traffic(fixture.client, "faulty").reaches("a", "b");
  const replies: Reply[] = [];
  for (const method of idempotentMethods) {
    const body = method === "PUT" ? Buffer.alloc(5_000_000) : undefined;
    for (const path of ["/reset", "/502", "/503", "/504"]) {
      for (let count = 0; count < 10; count++) replies.push(await send(fixture, "faulty", { method, path }, body));
    }
  }
  return assertAllSucceed(replies, "requests");
};

const poisonedRequest: Case = async (fixture) => {
  const names = [..."abcdefghijklmnop"];
  let crashCount = 0;
  const crashServer = (index: number) => (): void => {
    crashCount++;
    servers[index]!.crash();
  };
  const servers = await Promise.all(names.map((name, index) => addServer(fixture, "poison", name, crashServer(index))));
  await new Traffic(fixture.client, "poison").reaches(...names);
  // The later requests also meet the instances that have crashed, which must not use up their attempts.
  for (const method of ["GET", "PUT", "DELETE", "GET"]) {
    crashCount = 0;
    const { status } = await send(fixture, "poison", { method, path: "/x" });
    assert.deepEqual([status, crashCount], [503, 3], method);
  }
};

const overloaded: Case = async (fixture) => {
  let received = 0;
  const reject: RequestListener = ({ url }, response) => {
    received++;
    response.writeHead(Number(url!.slice(1))).end("busy");
  };
  for (const name of "abcd") await addServer(fixture, "busy", name, reject);
  await new Traffic(fixture.client, "busy").reaches(..."abcd");
  // Each of Envoy's threads has its own allowance, and one connection stays on one thread.
  const agent = new Agent({ keepAlive: true, maxSockets: 1 });
  fixture.defer(() => agent.destroy());
  const attemptsOf = async (method: string, status: number, count = 1): Promise<number> => {
    received = 0;
    for (let index = 0; index < count; index++) {
      assert.deepEqual(await send(fixture, "busy", { agent, method, path: `/${status}` }), { status, body: "busy" });
    }
    return received;
  };
  assert.deepEqual([await attemptsOf("POST", 503), await attemptsOf("GET", 500)], [1, 1]);
  assert.equal(await attemptsOf("GET", 503), 3);
  assert.equal(await attemptsOf("GET", 503, 100), 118);
  await attemptsOf("GET", 200, 15);
  assert.equal(await attemptsOf("GET", 503, 10), 11);
};

const timeouts: Case = async (fixture) => {
  const hang: RequestListener = () => undefined;
  const retried = { "envoy-attempt-timeout": "500ms" };
  await addServer(fixture, "frozen", "a", hang, retried);
  await addServer(fixture, "frozen", "b", measure, retried);
  await addServer(fixture, "slow", "a", hang, { "envoy-timeout": "500ms" });
  await addServer(fixture, "quiet", "a", hang, { "envoy-idle-timeout": "500ms" });
  await new Traffic(fixture.client, "frozen").reaches("a", "b");
  for (const service of ["slow", "quiet"]) {
    await new Traffic(fixture.client, service).reaches("a");
    assert.equal((await send(fixture, service, { path: "/x" })).status, 504);
  }
  const get = () => send(fixture, "frozen", { path: "/x" });
  return assertAllSucceed(await Promise.all(Array.from({ length: 20 }, get)), "GETs");
};

const headerAffinity: Case = async (fixture) => {
  const servers = await Promise.all([..."ab"].map((name) => addServer(fixture, "sticky", name, measure)));
  const traffic = new Traffic(fixture.client, "sticky");
  await traffic.reaches("a", "b");
  const ask = (user: number) => send(fixture, "sticky", { headers: { "x-user": String(user) } });
  const users = Array.from({ length: 30 }, (_, user) => user);
  const placement = async (): Promise<string> => (await Promise.all(users.map(ask))).map(({ body }) => body).join("");
  const update = (metadata: object) =>
    Promise.all(servers.map(({ registration }) => registration.update({ metadata })));
  await traffic.survives(async () => {
    await update({ "envoy-affinity": "header:X-User" });
    // Without new endpoints, Envoy would apply the changed cluster only after 15 s.
    const isSticky = async () => new Set([await placement(), await placement(), await placement()]).size === 1;
    await waitFor("each user stays with one instance", isSticky, 10_000);
  });
  assert.equal(new Set(await placement()).size, 2);
  servers[0]!.crash();
  return assertAllSucceed(await Promise.all(users.map(ask)), "GETs after a crash");
};

interface SocketIoClient {
  once(event: string, listener: (value: unknown) => void): void;
  close(): void;
}

/** Each client starts with long polling, which needs all its requests on one instance. */
const socketIo =
  (require: NodeJS.Require, affinity: string): Case =>
  async (fixture) => {
    const service = `chat-${affinity}`;
    const attach: (server: Server) => { on(event: string, listener: (socket: NodeJS.EventEmitter) => void): void } =
      require("socket.io");
    const open: (url: string, options: object) => SocketIoClient = require("socket.io-client").io;
    for (const name of "ab") {
      const { server } = await addServer(fixture, service, name, measure, { "envoy-affinity": affinity });
      attach(server).on("connection", (socket) => socket.emit("name", name));
    }
    // Envoy receives changes in order, so it knows both instances once it knows a later service.
    await fixture.add(`${service}-marker`, "marker");
    await new Traffic(fixture.client, `${service}-marker`).reaches("marker");
    // The client cannot set `Host`, so its agent resolves the service's host name to Envoy.
    const agent = new Agent({ host: "127.0.0.1" });
    const options = { agent, forceNew: true, reconnection: false, withCredentials: true };
    const replies: Reply[] = [];
    for (let count = 0; count < 20; count++) {
      const client = open(`http://${service}:${fixture.client.port}`, options);
      const reply = new Promise<Reply>((resolve) => {
        client.once("name", (name) => resolve({ status: 200, body: String(name) }));
        for (const event of ["connect_error", "disconnect"]) {
          client.once(event, (reason) => resolve({ status: undefined, body: String(reason) }));
        }
      });
      replies.push(await reply);
      client.close();
    }
    return assertAllSucceed(replies, "connections");
  };

/** @param require Loads `socket.io` and `socket.io-client`. */
export const envoyCases = (require: NodeJS.Require): Readonly<Record<string, Case>> => ({
  "POSTs meet the idle timeout of Node.js": idleClose("POST", 5000),
  "GETs meet a shorter idle timeout": idleClose("GET", 1000),
  "POSTs meet a shorter idle timeout": idleClose("POST", 1000),
  "8 of 10 instances have crashed": mostCrashed,
  "5 MB uploads while 1 of 2 instances has crashed": uploads,
  "a received POST or PATCH is never repeated": noRepetition,
  "retries: 1 of 2 instances resets or responds with 502 to 504": oneFaultyInstance,
  "retries: a request that crashes its instance reaches only three": poisonedRequest,
  "retries: an overloaded service gets only 20": overloaded,
  "HTTP/1.0, as nginx sends it": http10,
  "timeouts of a service": timeouts,
  "affinity by header, enabled under load": headerAffinity,
  "Socket.IO with affinity by cookie": socketIo(require, "cookie"),
  "Socket.IO with affinity by source address": socketIo(require, "source-ip"),
});
