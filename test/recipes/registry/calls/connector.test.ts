// Tests of `createConnector`: failover, ejection, TLS, and when pooled connections close.
import assert from "node:assert/strict";
import { once } from "node:events";
import http from "node:http";
import https from "node:https";
import net, { type AddressInfo, type Socket } from "node:net";
import { text } from "node:stream/consumers";
import { type TestContext, test } from "node:test";
import { type ConnectorOptions, Registry, type Resolver } from "../../../../recipes/index.ts";
import { InvalidArgumentError } from "../../../../sdk/index.ts";
import { TestPki } from "../../../server/transport/support/certificates.ts";
import { VirtualClock } from "../../../support/virtual-clock.ts";
import { waitFor } from "../../../support/wait.ts";
import { eachTarget } from "../../support.ts";
import { deadAddress, inOrder, listen, registerAll, startHttp } from "../backends.ts";

async function call(agent: http.Agent, url = "http://billing/"): Promise<string> {
  const request = (url.startsWith("https:") ? https : http).request(url, { agent, method: "POST" });
  return text((await once(request.end("secret"), "response"))[0]);
}

const respondWith = (body: string) => startHttp((_, response) => response.end(body));

/** Starts a server that never closes a connection by itself. */
async function startKeepAlive(listener: http.RequestListener) {
  const sockets: Socket[] = [];
  const server = http.createServer({ keepAliveTimeout: 0 }, listener).on("connection", (each) => sockets.push(each));
  return { ...(await listen(server)), sockets, open: () => sockets.filter(({ destroyed }) => !destroyed).length };
}

async function startTcp(t: TestContext, onSocket: (socket: Socket) => unknown): Promise<string> {
  const server = net.createServer((socket) => onSocket(socket.resume().on("error", () => undefined)));
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close());
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

eachTarget((world) => {
  async function setUp(t: TestContext, addresses: readonly string[], options: ConnectorOptions = {}) {
    const [registry, namePrefix] = [new Registry(await world.connect()), world.prefix()];
    const registrations = await registerAll(registry, `${namePrefix}billing`, ...addresses);
    // The clock is paused, so that no ejection ends and no connection ages.
    const clock = new VirtualClock();
    const client = await world.connect({ clock });
    const caller = new Registry(client);
    const { mock } = t.mock.method(caller, "createResolver");
    const defaults = { namePrefix, strategy: inOrder, retry: { maxAttempts: 1 }, connectTimeout: Infinity };
    const connector = caller.createConnector({ ...defaults, agent: { timeout: 0 }, ...options });
    const resolver = () => mock.calls[0]!.result as Resolver;
    return { connector, agent: connector.httpAgent, registrations, resolver, client, clock };
  }

  test("no request starts on an instance that has left, whether its sockets were idle, busy or awaited", async (t) => {
    for (const busy of [0, 1, 2]) {
      for (const maxSockets of [2, 4]) {
        const held: http.ServerResponse[] = [];
        using old = await startHttp(({ url }, response) =>
          url === "/hold" ? held.push(response) : response.end("old"),
        );
        using next = await respondWith("new");
        const { agent, registrations, resolver } = await setUp(t, [old.address, next.address], {
          agent: { maxSockets },
        });
        await Promise.all([call(agent), call(agent)]);
        const inFlight = Array.from({ length: busy }, () => call(agent, "http://billing/hold"));
        await waitFor("the requests arrive", () => held.length === busy);
        const later: Promise<string>[] = [];
        resolver().once("change", () => later.push(call(agent), call(agent)));
        await Promise.all([once(resolver(), "change"), registrations[0]!.close()]);
        for (const response of held) response.end("finished");
        assert.deepEqual(await Promise.all(inFlight), Array(busy).fill("finished"));
        assert.deepEqual(await Promise.all([...later, call(agent), call(agent)]), Array(4).fill("new"));
      }
    }
  });

  test("a connection is not reused after it timed out, was closed or received unexpected data", async (t) => {
    const ends = {
      timeout: () => undefined,
      end: (socket: Socket) => socket.end(),
      reset: (socket: Socket) => socket.resetAndDestroy(),
      data: (socket: Socket) => socket.write("HTTP/1.1 408 Request Timeout\r\n\r\n"),
    };
    for (const [name, end] of Object.entries(ends)) {
      using server = await startKeepAlive((_, response) => response.end("done"));
      const { agent, resolver } = await setUp(t, [server.address], { agent: { timeout: name === "timeout" ? 1 : 0 } });
      await call(agent);
      end(server.sockets[0]!);
      await waitFor("the connection is closed", () => server.open() + resolver().listenerCount("change") === 0);
      assert.equal(await call(agent), "done");
    }
  });

  test("maxFreeSockets and the server's Keep-Alive header limit the idle connections", async (t) => {
    using server = await startKeepAlive(({ url }, response) =>
      response.setHeader("keep-alive", url === "/brief" ? "timeout=1" : "timeout=60").end(),
    );
    const { agent } = await setUp(t, [server.address], { agent: { maxFreeSockets: 2, timeout: 60_000 } });
    await Promise.all([call(agent), call(agent), call(agent), call(agent)]);
    await waitFor("two are left", () => server.open() === 2);
    await call(agent, "http://billing/brief");
    await waitFor("one is left", () => server.open() === 1);
  });

  test("the stream of a finished request does not affect the next request on its connection", async (t) => {
    const held: http.ServerResponse[] = [];
    using server = await startKeepAlive(({ url }, response) =>
      url === "/hold" ? held.push(response) : response.end(),
    );
    const { agent } = await setUp(t, [server.address]);
    const first = http.get("http://billing/", { agent }, (response) => response.resume());
    const [[stream]] = await Promise.all([once(first, "socket"), once(first, "close")]);
    const second = call(agent, "http://billing/hold");
    await waitFor("the request arrives", () => held.length === 1);
    stream.setTimeout(1).destroy();
    assert.equal(stream.remotePort, server.port);
    held[0]!.end("done");
    assert.deepEqual([await second, server.sockets.length], ["done", 1]);
  });

  test("a connection is not shared between requests with different TLS settings", async (t) => {
    using pki = new TestPki();
    const { certPem: cert, keyPem: key } = pki.authority("unknown").issue({ hosts: ["billing"] });
    using server = await listen(https.createServer({ cert, key }, (_, response) => response.end()));
    const { httpsAgent: agent } = (await setUp(t, [server.address])).connector;
    const unverified = https.get("https://billing/", { agent, rejectUnauthorized: false }, (each) => each.resume());
    await once(unverified, "close");
    await assert.rejects(call(agent, "https://billing/"), { code: "UNABLE_TO_VERIFY_LEAF_SIGNATURE" });
  });

  test("an idle connection of undici closes after 30 s", async (t) => {
    using server = await startKeepAlive(() => undefined);
    const { connector, clock } = await setUp(t, [server.address]);
    const origin = { protocol: "http:", hostname: "billing", port: "" };
    const socket = await new Promise<Socket | null>((resolve) => connector.undiciConnect(origin, (_, s) => resolve(s)));
    await clock.advance(30_000);
    assert.deepEqual([socket!.destroyed, socket!.unref().destroyed], [false, true]);
  });

  for (const cause of ["connector", "client", "maxServices"] as const) {
    test(`idle connections close, and a stream stays open: ${cause}`, async (t) => {
      using server = await startKeepAlive((_, response) => response.end("done"));
      const { connector, agent, client, resolver } = await setUp(t, [server.address], { maxServices: 1 });
      const stream = connector.connect("billing");
      await Promise.all([once(stream, "connect"), call(agent)]);
      await waitFor("both are connected", () => server.open() === 2);
      if (cause === "maxServices") await assert.rejects(call(agent, "http://other/"), { code: "NO_INSTANCES" });
      else await { connector, client }[cause].close();
      await waitFor("the socket is closed", () => server.open() === 1);
      assert.match(await text(stream.end("GET / HTTP/1.0\r\n\r\n")), /done$/);
      await waitFor("no listener is left", () => resolver().listenerCount("change") === 0);
    });
  }

  test("a secure connection never sends plain text", async (t) => {
    const firstBytes: unknown[] = [];
    const plain = await startTcp(t, (socket) => socket.end().once("data", (data) => firstBytes.push(data[0])));
    const { connector, agent } = await setUp(t, [plain], { tls: {}, connectTimeout: Infinity });
    await assert.rejects(call(agent, "https://billing/"), { code: "ERR_INVALID_PROTOCOL" });
    await assert.rejects(call(connector.httpsAgent, "https://billing/"));
    await assert.rejects(text(connector.connect("billing").end("secret")));
    const origin = { protocol: "https:", hostname: "billing", port: "" };
    assert((await new Promise((resolve) => connector.undiciConnect(origin, (...[error]) => resolve(error)))) !== null);
    await waitFor("all have sent data", () => firstBytes.length === 3);
    const handshakeRecord = 22;
    assert.deepEqual(firstBytes, Array(3).fill(handshakeRecord));
  });

  test("a connection passes instances that refuse, stall or have another name's certificate", async (t) => {
    using pki = new TestPki();
    const authority = pki.authority("test");
    const start = (name: string) => {
      const { certPem: cert, keyPem: key } = authority.issue({ hosts: [name] });
      return listen(https.createServer({ cert, key }, (_, response) => response.end(name)));
    };
    using mailer = await start("mailer");
    using billing = await start("billing");
    const stalled: Socket[] = [];
    const addresses = [
      deadAddress(),
      await startTcp(t, (socket) => stalled.push(socket)),
      mailer.address,
      billing.address,
    ];
    const options = { tls: { ca: authority.certPem }, connectTimeout: "3s" } as const;
    const { connector } = await setUp(t, addresses, options);
    const calling = call(connector.httpsAgent, "https://billing/");
    await waitFor("the handshake stalls", () => stalled.length === 1);
    assert.equal(await calling, "billing");
    await waitFor("the stalled connection is closed", () => stalled[0]?.destroyed === true);
  });

  test("a pending connection emits timeout, and ends with destroy or connectTimeout", async (t) => {
    const stalled: Socket[] = [];
    const address = await startTcp(t, (socket) => stalled.push(socket));
    const stream = (await setUp(t, [address], { tls: {}, connectTimeout: Infinity })).connector.connect("billing");
    await once(stream.setTimeout(1), "timeout");
    await waitFor("the connection is accepted", () => stalled.length === 1);
    stream.destroy();
    await waitFor("the connection is closed", () => stalled[0]!.destroyed);
    const { connector } = await setUp(t, [address], { tls: {}, connectTimeout: 10 });
    await assert.rejects(text(connector.connect("billing")), { code: "CONNECTION_FAILED" });
  });

  test("an instance is ejected after five connections were reset, closed or abandoned, and nothing is sent twice", async (t) => {
    using healthy = await respondWith("healthy");
    for (const end of ["resetAndDestroy", "end", undefined] as const) {
      const onRequest = (socket: Socket): unknown => (end ? socket[end]() : agent.destroy());
      const failing = await startTcp(t, (socket) => socket.once("data", () => onRequest(socket)));
      const { agent } = await setUp(t, [failing, healthy.address], { retry: { maxAttempts: 3 } });
      for (let index = 0; index < 5; index++) await assert.rejects(call(agent), { code: "ECONNRESET" });
      assert.equal(await call(agent), "healthy");
    }
  });

  test("other hosts, options without effect and a closed connector are rejected", async (t) => {
    const { connector, agent, client } = await setUp(t, []);
    for (const host of ["billing:8080", "billing:443", "localhost", "example.com", "[::1]"]) {
      await assert.rejects(call(agent, `http://${host}/`), { code: "HOST_NOT_ALLOWED" });
    }
    for (const options of [{ attemptTimeout: 1 }, { retry: { budget: 1 } }, { strategy: "consistentHash" }]) {
      assert.throws(() => new Registry(client).createConnector(options as ConnectorOptions), InvalidArgumentError);
    }
    await connector.close();
    await assert.rejects(call(agent), { code: "CLOSED" });
  });
});
