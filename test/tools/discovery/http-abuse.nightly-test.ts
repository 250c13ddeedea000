// Tests the HTTP server with abusive and disconnecting clients.
import assert from "node:assert/strict";
import { connect as connectSocket, type Socket } from "node:net";
import { test } from "node:test";
import { connect } from "../../../sdk/index.ts";
import { startTestServer } from "../../../server/testing/index.ts";
import { lenientLiveness } from "../../sdk/harness.ts";
import { waitFor } from "../../support/wait.ts";
import { type Discovery, type DiscoverySettings, goValue, startDiscovery } from "./http-support.ts";

async function start(settings: DiscoverySettings = {}) {
  const server = await startTestServer();
  const client = await connect({ endpoints: server.endpoint, ...lenientLiveness });
  await client.kv.put("services/web/a", goValue("10.0.0.1:80"));
  const discovery = await startDiscovery(client, settings);
  return {
    client,
    discovery,
    async [Symbol.asyncDispose]() {
      await discovery[Symbol.asyncDispose]();
      await client.close();
      await server.close();
    },
  };
}

const heldCount = async ({ get }: Discovery): Promise<number> =>
  Number(/^quorate_registry_http_blocking_queries (\d+)$/m.exec((await get("/metrics")).text)?.[1]);

/** Sends raw bytes and collects the response until the connection closes. */
function send({ http }: Discovery, text: string): { readonly socket: Socket; readonly answer: Promise<string> } {
  const socket = connectSocket(http.port, "127.0.0.1");
  socket.write(text, "latin1");
  const answer = new Promise<string>((resolve) => {
    let received = "";
    socket.setEncoding("latin1").on("data", (data: string) => {
      received += data;
    });
    // A reset is an acceptable outcome.
    socket.on("error", () => undefined).on("close", () => resolve(received));
  });
  return { socket, answer };
}

const question = (index: number): string =>
  `GET /v1/health/service/web?index=${index}&wait=10m HTTP/1.1\r\nHost: a\r\n\r\n`;

test("blocking queries end when the client disconnects, including pipelined ones", async () => {
  await using world = await start();
  const { discovery } = world;
  const { index } = await discovery.get("/v1/health/service/web");
  const single = Array.from({ length: 100 }, () => send(discovery, question(index)));
  const packed = Array.from({ length: 30 }, () => send(discovery, question(index).repeat(10)));
  await waitFor("all wait", async () => (await heldCount(discovery)) === 400);
  for (const [at, { socket }] of [...single, ...packed].entries()) {
    if (at % 2 === 0) socket.end();
    else socket.destroy();
  }
  await waitFor("none waits", async () => (await heldCount(discovery)) === 0);
  await world.client.kv.put("services/web/b", goValue("10.0.0.2:80"));
  assert.equal((await discovery.get(`/v1/health/service/web?index=${index}`)).json.length, 2);
});

test("rejects blocking queries above the limit and still serves other requests", async () => {
  await using world = await start({ maxHeld: 3 });
  const { get, http } = world.discovery;
  const { index } = await get("/v1/health/service/web");
  const path = `/v1/health/service/web?index=${index}`;
  const waiting = [get(path), get(path), get(path)];
  await waitFor("all wait", async () => (await heldCount(world.discovery)) === 3);
  const refused = await get(path);
  assert.deepEqual([refused.status, refused.headers.get("retry-after")], [503, "1"]);
  assert.equal((await get("/v1/health/service/web")).status, 200);
  await http.close(1000);
  assert.deepEqual(
    (await Promise.all(waiting)).map(({ status }) => status),
    [503, 503, 503],
  );
});

test("malformed requests do not stop the server", async () => {
  await using world = await start();
  const { discovery } = world;
  const get = (target: string, more = ""): string =>
    `GET ${target} HTTP/1.1\r\nHost: a\r\nConnection: close\r\n${more}\r\n`;
  for (const [text, status] of [
    [get("*"), 404],
    [get("http://elsewhere/v1/catalog/services"), 404],
    [get("//v1/catalog/services"), 404],
    [get("/v1/health/service/%"), 400],
    [get("/v1/health/service/%ff"), 400],
    [get("/v1/health/service/%00%0d%0a"), 200],
    [get("/v1/health/service/../../etc"), 200],
    [get("/v1/health/service/__proto__"), 200],
    [get("/v1/catalog/node/constructor"), 200],
    [get("/v1/health/service/web?%&&=&index=&wait=&tag=&filter="), 200],
    [get("/v1/health/service/web?index=1&index=2"), 200],
    [get(`/?${"a".repeat(10_000)}`), 414],
    [get("/", `X: ${"a".repeat(20_000)}\r\n`), 431],
    [get("/", "X: a\r\n".repeat(10_000)), 431],
    [get("/", "Upgrade: websocket\r\n"), 200],
    [get("/").replace("Host: a", 'Host: "><script>'), 200],
    ["no request\r\n\r\n", 400],
    ["CONNECT a:1 HTTP/1.1\r\nHost: a\r\n\r\n", undefined],
    ["\x16\x03\x01\x00\xa5\x01", 400],
  ] as const) {
    const { socket, answer } = send(discovery, text);
    const received = await answer;
    socket.destroy();
    const found = /^HTTP\/1\.1 (\d+)/.exec(received)?.[1];
    assert.equal(found, status?.toString(), `${text.slice(0, 80)}: ${received.slice(0, 200)}`);
    assert.doesNotMatch(received, /<script>/);
  }
  assert.equal((await discovery.get("/v1/health/service/web")).json.length, 1);
});
