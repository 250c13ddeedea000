// A streamed HTTP/1.1 response holds memory that all clients share, so it must end when its client leaves or stalls.
import assert from "node:assert/strict";
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { type TestContext, test } from "node:test";
import { Http1Adapter } from "../../../server/transport/http/http1-adapter.ts";
import { defaultLimits } from "../../../server/transport/limits.ts";
import { VirtualClock } from "../../support/virtual-clock.ts";
import { waitFor } from "../../support/wait.ts";

/** Pipelines two requests. The first response never ends, so the second is blocked behind it. */
async function pipelineTwo(t: TestContext, isCrowded: boolean) {
  const clock = new VirtualClock();
  const streaming = new Set<string>();
  const signals: AbortSignal[] = [];
  async function* body(target: string, signal: AbortSignal): AsyncGenerator<string> {
    streaming.add(target);
    try {
      if (target === "/first") await once(signal, "abort");
      else while (true) yield "x".repeat(100_000);
    } finally {
      streaming.delete(target);
    }
  }
  const adapter = new Http1Adapter({
    handler: ({ target, signal }) => {
      signals.push(signal);
      return { status: 200, body: body(target, signal) };
    },
    limits: defaultLimits,
    isCongested: () => isCrowded,
    clock,
    onError: (error) => assert.fail(error as Error),
  });
  const info = { peer: "test", isTls: false, clientCertificate: undefined };
  const server = createServer((socket) => adapter.accept(socket, info)).listen(0, "127.0.0.1");
  t.after(() => {
    adapter.close();
    server.close();
  });
  await once(server, "listening");
  const client = connect((server.address() as AddressInfo).port, "127.0.0.1").on("error", () => undefined);
  t.after(() => client.destroy());
  client.write("GET /first HTTP/1.1\r\nHost: a\r\n\r\nGET /second HTTP/1.1\r\nHost: a\r\n\r\n");
  await waitFor("both responses are streaming", () => clock.settle().then(() => streaming.size === 2));
  const ended = () => waitFor("both end", () => streaming.size === 0 && signals.every(({ aborted }) => aborted));
  return { client, clock, ended };
}

test("a pipelined response ends when its connection closes", async (t) => {
  const { client, ended } = await pipelineTwo(t, false);
  client.destroy();
  await ended();
});

for (const [isCrowded, limit] of [
  [false, "sendStallTimeoutMs"],
  [true, "congestedStallTimeoutMs"],
] as const) {
  test(`a stalled response ends after ${limit}`, async (t) => {
    const { clock, ended } = await pipelineTwo(t, isCrowded);
    await clock.advance(defaultLimits[limit] + 1000);
    await ended();
  });
}

// Node.js responds to the second kind by itself. Between requests with a body, it runs microtasks, which complete them.
for (const [name, request] of Object.entries({
  "valid requests": "GET /first HTTP/1.1\r\nHost: a\r\n\r\n",
  "invalid requests": "GET /first HTTP/1.1\r\n\r\n",
  "requests with a body": "POST /first HTTP/1.1\r\nHost: a\r\nContent-Length: 1\r\n\r\nx",
})) {
  test(`a flood of pipelined ${name} closes the connection, and most are never parsed`, async (t) => {
    const { client, ended } = await pipelineTwo(t, false);
    let parsed = 0;
    const count = (): void => void parsed++;
    subscribe("http.server.request.start", count);
    t.after(() => unsubscribe("http.server.request.start", count));
    client.resume().write(request.repeat(1000));
    await waitFor("the connection is closed, or all are parsed", () => client.destroyed || parsed === 1000);
    assert(parsed > 0 && parsed < 100, `${parsed} requests were parsed`);
    await ended();
  });
}

// While more than 1,024 sockets are ready, libuv polls up to 48 times in one turn of the event loop.
test("a client that waits for each response keeps its connection, however long a turn takes", async (t) => {
  const clock = new VirtualClock();
  let handled = 0;
  const adapter = new Http1Adapter({
    handler: () => ({ status: 200, body: String(++handled) }),
    limits: defaultLimits,
    isCongested: () => false,
    clock,
    onError: (error) => assert.fail(error as Error),
  });
  const server = createServer().listen(0, "127.0.0.1");
  t.after(() => {
    adapter.close();
    server.close();
  });
  await once(server, "listening");
  const client = connect((server.address() as AddressInfo).port, "127.0.0.1").on("error", () => undefined);
  t.after(() => client.destroy());
  const [socket] = (await once(server, "connection")) as [Socket];
  client.resume();
  adapter.accept(socket, { peer: "test", isTls: false, clientCertificate: undefined });
  for (let sent = 1; sent <= 48; sent++) {
    const { bytesWritten } = socket;
    client.write("GET / HTTP/1.1\r\nHost: a\r\n\r\n");
    await waitFor("the request is read", () => handled === sent || socket.destroyed);
    assert(!socket.destroyed, `request ${sent} closed the connection`);
    // The turn ends only when the client has to wait for that.
    if (socket.bytesWritten === bytesWritten) await clock.settle();
    await waitFor("the response has arrived", () => client.bytesRead === socket.bytesWritten);
  }
});
