// Tests `createConnector`, and the examples of its page, with real clients and PostgreSQL.
import assert from "node:assert/strict";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import http from "node:http";
import https from "node:https";
import { createRequire } from "node:module";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { type TestContext, test } from "node:test";
import axios from "axios";
import { Registry } from "../../../../recipes/index.ts";
import { blockWith, createProject, runProject } from "../../../e2e/guide/js-examples.ts";
import { TestPki } from "../../../server/transport/support/certificates.ts";
import { installPackages } from "../../../support/npm-packages.ts";
import { pgPackage, requiresPostgres, startPostgres } from "../../../support/postgres.ts";
import { tempDir } from "../../../support/temp-dir.ts";
import { waitFor } from "../../../support/wait.ts";
import { eachTarget } from "../../support.ts";
import { deadAddress, listen, registerAll, tally } from "../backends.ts";

const packages = [
  "undici@8.14.1",
  "got@16.4.0",
  ...["axios@1.23.0", "node-fetch@3.3.2", "ws@8.23.4", "socket.io@4.8.4", "socket.io-client@4.8.4", pgPackage],
];
const load = createRequire(join(await installPackages(packages), "index.js"));
const { default: got } = await import(load.resolve("got"));
const { default: nodeFetch } = await import(load.resolve("node-fetch"));
const [undici, WebSocket, pg] = [load("undici"), load("ws"), load("pg")];
const page = "sockets-and-agents.md";

using pki = new TestPki();
const authority = pki.authority("test");
const ca = authority.certPem;
const { certPem: cert, keyPem: key } = authority.issue({ hosts: ["billing", "orders-db"] });

/** Responds with its name over HTTP, WebSocket and Socket.IO. It never closes a connection by itself. */
async function startInstance(t: TestContext, scheme: string, name: string) {
  const server = scheme === "https" ? https.createServer({ cert, key }) : http.createServer();
  server.keepAliveTimeout = 0;
  const used = new Set<{ readonly destroyed: boolean }>();
  server.on("request", async (request, response) => {
    used.add(request.socket);
    response.end(`${name} ${await text(request)}`);
  });
  const io = load("socket.io")(server, { destroyUpgrade: false });
  io.on("connection", () => io.emit("name", name));
  const events = new WebSocket.Server({ noServer: true });
  server.on("upgrade", (request, socket, head) => {
    // An agent may upgrade a pooled connection, which then stays open.
    used.delete(socket);
    if (request.url === "/events") events.handleUpgrade(request, socket, head, (ws: typeof WebSocket) => ws.send(name));
  });
  const backend = await listen(server);
  const stop = (): void => {
    io.engine.close();
    backend[Symbol.dispose]();
  };
  t.after(stop);
  return { address: backend.address, used, stop };
}

eachTarget((world) => {
  async function setUp(service: string, address: string) {
    const namespace = world.prefix();
    const registry = new Registry(await world.connect({ namespace }));
    const [, registration] = await registerAll(registry, service, deadAddress(), address);
    /** Runs a program that never closes its client. It must exit by itself. */
    const run = async (t: TestContext, source: string) => {
      const preamble = `import { once } from "node:events";
        import { connectService } from "quorate-client";
        const { ca, connection } = ${JSON.stringify({ ca, connection: { endpoints: world.server.endpoint, namespace } })};
        const quorate = await connectService({ connection });`;
      return (await runProject(await createProject(t, packages, preamble + source))).stdout;
    };
    return { registry, registration: registration!, run };
  }

  for (const scheme of ["http", "https"]) {
    test(`a rolling deploy fails no POST, and Socket.IO reconnects: ${scheme}`, async (t) => {
      let instance = await startInstance(t, scheme, "v0");
      let { registry, registration } = await setUp("billing", instance.address);
      await using connector = registry.createConnector({ tls: { ca }, agent: { maxSockets: 4 } });
      const { httpAgent, httpsAgent, undiciConnect: connect } = connector;
      const [url, agent] = [`${scheme}://billing`, scheme === "http" ? httpAgent : httpsAgent];
      const dispatcher = new undici.Agent({ connect, connections: 2 });
      const post = { method: "POST", body: "paid" };
      const clients = {
        axios: async () => (await axios.post(url, "paid", { httpAgent, httpsAgent, proxy: false })).data,
        got: () => got(url, { ...post, agent: { http: httpAgent, https: httpsAgent } }).text(),
        nodeFetch: async () => (await nodeFetch(url, { ...post, agent })).text(),
        request: async () => (await undici.request(url, { ...post, dispatcher })).body.text(),
        fetch: async () => (await undici.fetch(url, { ...post, dispatcher })).text(),
        async ws() {
          const socket = new WebSocket(`${url.replace("http", "ws")}/events`, { agent });
          const [name] = await once(socket, "message");
          socket.close();
          await once(socket, "close");
          return `${name} paid`;
        },
      };
      const chat = load("socket.io-client").io(url, { agent, transports: ["websocket"], reconnectionDelay: 10 });
      let chatPeer = "";
      chat.on("name", (name: string) => (chatPeer = name));
      const calls = Object.values(clients).flatMap((call) => [call, call, call]);
      const latest = calls.map(() => "");
      const failures: unknown[] = [];
      let isRunning = true;
      const loops = calls.map(async (call, index) => {
        while (isRunning) latest[index] = await call().catch((error: unknown) => failures.push(error));
      });
      const allReach = (name: string) =>
        waitFor(`all reach ${name}`, () => latest.every((body) => body === `${name} paid`));
      try {
        await allReach("v0");
        for (const name of ["v1", "v2", "v3"]) {
          const old = { ...instance, registration };
          instance = await startInstance(t, scheme, name);
          registration = await registry.register({ service: "billing", address: instance.address });
          await old.registration.close();
          await waitFor("the clients close their connections", () => [...old.used].every(({ destroyed }) => destroyed));
          await allReach(name);
          old.stop();
          await waitFor("Socket.IO reconnects", () => chatPeer === name);
        }
      } finally {
        isRunning = false;
        chat.close();
        await Promise.all(loops);
      }
      assert.deepEqual(failures, []);
    });
  }

  test("sequential requests of each client take turns, on one connection for each instance", async (t) => {
    const url = "http://billing";
    const clients = [
      async (httpAgent: http.Agent) => (await axios.get(url, { httpAgent, proxy: false, timeout: 60_000 })).data,
      (agent: http.Agent) => got(url, { agent: { http: agent }, timeout: { connect: 60_000, socket: 60_000 } }).text(),
      async (agent: http.Agent) => (await nodeFetch(url, { agent })).text(),
    ];
    for (const client of clients) {
      const instances = await Promise.all(["a", "b", "c"].map((name) => startInstance(t, "http", name)));
      const registry = new Registry(await world.connect({ namespace: world.prefix() }));
      await registerAll(registry, "billing", ...instances.map(({ address }) => address));
      await using connector = registry.createConnector({ agent: { timeout: 0 }, connectTimeout: Infinity });
      assert.deepEqual(await tally(30, () => client(connector.httpAgent)), { "a ": 10, "b ": 10, "c ": 10 });
      for (const { used } of instances) assert.equal(used.size, 1);
    }
  });

  test("the guide's HTTP and WebSocket clients work", async (t) => {
    const { run } = await setUp("billing", (await startInstance(t, "http", "v0")).address);
    const ending = `console.log(String(await Promise.all([once(events, "message"), once(chat, "name")])));
      events.close();
      chat.close();`;
    assert.equal(await run(t, blockWith(page, "import got") + ending), "v0,false,v0\n");
  });

  test("a stream keeps the process alive exactly when a net.Socket does, and an idle agent never", async (t) => {
    const { address, used } = await startInstance(t, "http", "v0");
    const { run } = await setUp("billing", address);
    const source = `import assert from "node:assert/strict";
      import { get } from "node:http";
      import { connect } from "node:net";
      const connector = quorate.registry.createConnector({ agent: { timeout: 0 } });
      const referenced = () => process.getActiveResourcesInfo().filter((name) => name === "TCPSocketWrap").length;
      async function use(socket, before, after) {
        for (const method of before) socket[method]();
        await once(socket, "connect");
        for (const method of after) socket[method]();
        const count = referenced();
        socket.unref();
        return count - referenced();
      }
      const uses = [[], ["unref"], ["ref"], ["unref", "ref"], ["ref", "unref"]];
      for (const before of uses) for (const after of uses) {
        const expected = await use(connect(${address.split(":")[1]}, "127.0.0.1"), before, after);
        assert.equal(expected, [...before, ...after].at(-1) === "unref" ? 0 : 1);
        assert.equal(await use(connector.connect("billing"), before, after), expected);
      }
      const call = () => once(get("http://billing", { agent: connector.httpAgent }, (response) => response.resume()), "close");
      await call();
      await call();
      console.log("done");`;
    assert.equal(await run(t, source), "done\n");
    assert.equal(used.size, 1);
  });

  test("a pg pool works with and without TLS, and verifies the name", requiresPostgres(), async (t) => {
    const dir = tempDir(t);
    await using postgres = await startPostgres(dir);
    const { registry, run } = await setUp("orders-db", new URL(postgres.url).host);
    await using connector = registry.createConnector();
    const createPool = (options: object) =>
      new pg.Pool({
        host: "orders-db",
        user: "postgres",
        max: 3,
        stream: () => connector.connect("orders-db"),
        ...options,
      });
    writeFileSync(join(dir, "server.crt"), cert);
    writeFileSync(join(dir, "server.key"), key, { mode: 0o600 });
    const admin = createPool({});
    await admin.query("ALTER SYSTEM SET ssl = on");
    await admin.query("SELECT pg_reload_conf()");
    await waitFor("TLS is enabled", async () => (await admin.query("SHOW ssl")).rows[0].ssl === "on");
    await admin.end();
    const value = "x".repeat(500_000);
    for (const ssl of [false, { ca }]) {
      const pool = createPool({ ssl, keepAlive: true });
      const sql = "SELECT ssl, $1::text AS value FROM pg_stat_ssl WHERE pid = pg_backend_pid()";
      const results = await Promise.all(Array.from({ length: 10 }, () => pool.query(sql, [value])));
      for (const { rows } of results) assert.deepEqual(rows, [{ ssl: ssl !== false, value }]);
      assert.equal(pool.totalCount, 3);
      await pool.end();
    }
    await assert.rejects(createPool({ host: "other", ssl: { ca } }).connect(), {
      code: "ERR_TLS_CERT_ALTNAME_INVALID",
    });
    assert.equal(await run(t, blockWith(page, "import pg")), "[ { one: 1 } ]\n");
  });

  test("the guide's pg pool moves to a new primary, whatever its clients are doing", requiresPostgres(), async (t) => {
    const files = { "server.crt": cert, "server.key": key, "postgresql.auto.conf": "ssl = on" };
    await using first = await startPostgres(tempDir(t), files);
    await using second = await startPostgres(tempDir(t), files);
    const [from, to] = [new URL(first.url), new URL(second.url)];
    const failover = `const register = (address) => quorate.registry.register({ service: "orders-db", address });
      const portOf = async (client) => (await client.query("SHOW port")).rows[0].port;
      const old = await register("${from.host}");
      const [idle, held, busy] = await Promise.all([pool.connect(), pool.connect(), pool.connect()]);
      const before = await portOf(idle);
      const sleeping = [busy, pool].map((each) => each.query("SELECT pg_sleep(600)").catch((error) => error.code));
      while ((await held.query("SELECT 1 FROM pg_stat_activity WHERE wait_event = 'PgSleep'")).rowCount < 2);
      idle.release();
      await register("${to.host}");
      await old.close();
      const codes = await Promise.all(sleeping);
      const isHeldBroken = await portOf(held).then(() => false, () => true);
      for (const client of [held, busy]) client.release();
      const after = new Set(await Promise.all(Array.from({ length: 20 }, () => portOf(pool))));
      console.log(before, ...codes, isHeldBroken, ...after);
      await pool.end();`;
    const withTls = blockWith(page, "import pg").split("console.log(")[0]!;
    for (const source of [withTls, withTls.replace("ssl: { ca },", "")]) {
      const { run, registration } = await setUp("orders-db", deadAddress(2));
      await registration.close();
      assert.equal(await run(t, source + failover), `${from.port} INSTANCE_LEFT INSTANCE_LEFT true ${to.port}\n`);
    }
  });
});
