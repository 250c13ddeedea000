// A served port rejects exactly the calls that were meant for an earlier process at its address. The sweep crosses each
// way to serve with each kind of request and each origin of a registration.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { createServer, type RequestListener, type RequestOptions, request, type Server } from "node:http";
import { join } from "node:path";
import { Readable } from "node:stream";
import { text } from "node:stream/consumers";
import { type TestContext, test } from "node:test";
import { promisify } from "node:util";
import * as grpc from "@grpc/grpc-js";
import { Module } from "@nestjs/common";
import { NestFactory } from "@nestjs/core";
import { fastify } from "fastify";
import { fastifyQuorate } from "../../../recipes/fastify/index.ts";
import {
  connectService,
  QuorateService,
  Registry,
  registerGrpcResolver,
  type ServiceOptions,
} from "../../../recipes/index.ts";
import { QuorateModule } from "../../../recipes/nestjs/index.ts";
import { encodeEndpoint } from "../../../recipes/registry/records/endpoint-record.ts";
import { guardPorts } from "../../../recipes/registry/registration/port-guard.ts";
import { connect } from "../../../sdk/index.ts";
import { startTestServer } from "../../../server/testing/index.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { VirtualClock } from "../../support/virtual-clock.ts";
import { waitFor } from "../../support/wait.ts";
import { callUnary, inOrder, ledgerDefinition, listen, startGrpc, startHttp } from "../registry/backends.ts";
import { eachTarget } from "../support.ts";

type Host = (t: TestContext, options: ServiceOptions, handle: RequestListener) => Promise<[QuorateService, Server]>;

const nodeHost =
  (start: (service: QuorateService, server: Server, t: TestContext) => Promise<void>, address?: string): Host =>
  async (t, options, handle) => {
    const [service, server] = [await connectService({ ...options, address }), createServer(handle)];
    t.after(() => service.close());
    await start(service, server, t);
    return [service, server];
  };

const hosts = {
  server: nodeHost((service, server) => service.serve(server.listen(0, "127.0.0.1"))),
  "host name": nodeHost((service, server) => service.serve(server.listen(0, "127.0.0.1")), "localhost"),
  "Unix socket": nodeHost((service, server, t) => service.serve(server.listen(join(tempDir(t), "s")))),
  port: nodeHost(async (service, server, t) => {
    const backend = await listen(server);
    t.after(() => server.close());
    await service.serve({ port: backend.port });
  }, "127.0.0.1"),
  async Fastify(t, options, handle) {
    const app = fastify();
    t.after(() => app.close());
    await app.register(fastifyQuorate, options as never);
    app.addHook("onRequest", (request, reply) => handle(request.raw, reply.hijack().raw));
    await app.listen({ port: 0, host: "127.0.0.1" });
    return [app.quorate, app.server];
  },
  async NestJS(t, options, handle) {
    class AppModule {}
    Module({ imports: [QuorateModule.forRoot(options)] })(AppModule);
    const app = await NestFactory.create(AppModule, { logger: false });
    t.after(() => app.close());
    await app.use(handle).listen(0, "127.0.0.1");
    return [app.get(QuorateService), app.getHttpServer()];
  },
} satisfies Record<string, Host>;

const requests: Record<string, RequestInit> = {
  GET: {},
  POST: { method: "POST", body: "payment" },
  "large POST": { method: "POST", body: Buffer.alloc(2_000_000) },
  "100-continue": { method: "POST", body: "payment", headers: { expect: "100-continue" } },
  "other expectation": { headers: { expect: "other" } },
  upgrade: { headers: { connection: "upgrade", upgrade: "websocket" } },
  "forwarded header": { headers: { "quorate-instance": "key=services/gateway/&to=10.0.0.1:80&since=0" } },
};

const respond =
  (body: string, status = 200): RequestListener =>
  (request, response) =>
    request.resume().on("end", () => response.writeHead(status).end(body));

/** Sends `chunks` with node:http, and returns the response as `STATUS BODY`. */
async function send(url: string, options: RequestOptions, chunks: readonly Buffer[] = []): Promise<string> {
  const outgoing = request(url, { method: "POST", ...options });
  Readable.from(chunks).pipe(outgoing);
  const [response] = await once(outgoing, "response");
  return `${response.statusCode} ${await text(response)}`;
}

const chunksOf = (count: number, bytes: number): Buffer[] =>
  Array.from({ length: count }, (_, index) => Buffer.alloc(bytes, 97 + (index % 26)));

eachTarget((world) => {
  const optionsOf = (name: string): ServiceOptions => ({
    name,
    connection: { endpoints: world.server.endpoint, lazy: true },
    drainDelay: 0,
  });

  async function setUp(t: TestContext, host: Host, handle = respond("mailer")) {
    const prefix = world.prefix();
    const client = await world.connect();
    const registry = new Registry(client);
    const lease = await client.lease.grant({ ttl: "5m" });
    const [mailer, server] = await host(t, optionsOf(`${prefix}mailer`), handle);
    const { address } = await mailer.waitForRegistration();
    const fallback = await listen(createServer(respond("fallback")).on("checkExpectation", respond("fallback")));
    t.after(() => fallback[Symbol.dispose]());
    /** Writes the record of another process. */
    const put = (name: string, sinceMs: number, at = address, place = "0") => {
      const instance = { id: randomUUID(), epoch: 1, version: 1, weight: 1, place, since: new Date(sinceMs) };
      const value = encodeEndpoint(at, undefined, { ...instance, state: "listed" });
      return client.kv.put(`services/${prefix}${name}/${place}`, value, { leaseId: lease.id });
    };
    /** A new caller has ejected nothing, so it tries the served port first. */
    const call = async (name: string, init?: RequestInit): Promise<string> => {
      await put(name, 0, fallback.address, "z");
      await using fetch = registry.createFetch({ namePrefix: prefix, strategy: inOrder });
      const response = await fetch(`http://${name}/`, init);
      return `${response.status} ${await response.text()}`;
    };
    return { prefix, client, registry, lease, mailer, server, address, fallback, put, call };
  }

  for (const [kind, host] of Object.entries(hosts)) {
    test(`${kind}: only calls for an earlier process go elsewhere`, async (t) => {
      let handled = 0;
      const handle: RequestListener = (...args) => {
        handled++;
        respond("mailer")(...args);
      };
      const { prefix, client, registry, lease, server, address, put, call } = await setUp(t, host, handle);
      server.on("checkContinue", handle).on("checkExpectation", handle);
      server.on("upgrade", (_, socket) => {
        handled++;
        socket.end("HTTP/1.1 200 OK\r\nconnection: close\r\n\r\nmailer");
      });
      await put("killed", 1);
      await client.kv.put(`services/${prefix}killed-go/0`, JSON.stringify({ Addr: address }), { leaseId: lease.id });
      await client.kv.put(`services/${prefix}static/0`, JSON.stringify({ Addr: address }));
      await put("sidecar", Date.now());
      await registry.persistent.add({ service: `${prefix}persistent`, address, id: "0" });
      // The old records stand for a predecessor of the same service, or for a caller that has not seen a drain.
      for (const name of ["mailer", "alias", "closed"]) await put(name, 1);
      await registry.register({ service: `${prefix}alias`, address });
      await (await registry.register({ service: `${prefix}closed`, address })).close();
      const wrong: string[] = [];
      for (const name of ["killed", "killed-go", "static", "sidecar", "persistent", "mailer", "alias", "closed"]) {
        for (const [title, init] of Object.entries(requests)) {
          handled = 0;
          const seen = `${await call(name, init)} ${handled}`;
          if (seen !== (name.startsWith("killed") ? "200 fallback 0" : "200 mailer 1")) wrong.push(`${name} ${title}`);
        }
      }
      assert.equal(wrong.length, 0, `${wrong.length} wrong: ${wrong.join(", ")}`);
    });
  }

  for (const [kind, host] of Object.entries(hosts)) {
    test(`${kind}: a request of an agent for an earlier process reaches another instance whole`, async (t) => {
      let handled = 0;
      const { prefix, registry, put } = await setUp(t, host, (...args) => respond(`mailer ${++handled}`)(...args));
      using echo = await startHttp(async (request, response) => response.end(await text(request)));
      await put("killed", 1);
      await put("killed", 0, echo.address, "z");
      const connector = () => registry.createConnector({ namePrefix: prefix, strategy: inOrder });
      for (const chunks of [[], chunksOf(1, 7), chunksOf(30, 30_000)]) {
        const expected = `200 ${Buffer.concat(chunks)}`;
        for (const headers of [{}, { "Quorate-Instance": "key=services/gateway/&to=10.0.0.1:80&since=0" }]) {
          await using first = connector();
          // The second request reuses the connection.
          for (const _ of [1, 2])
            assert((await send("http://killed/", { agent: first.httpAgent, headers }, chunks)) === expected);
          await using second = connector();
          const origin = { protocol: "http:", hostname: "killed", port: "" };
          const socket = await promisify(second.undiciConnect)(origin);
          assert((await send("http://killed/", { createConnection: () => socket!, headers }, chunks)) === expected);
        }
      }
      await using own = connector();
      assert.equal(await send("http://mailer/", { agent: own.httpAgent }), "200 mailer 1");
    });
  }

  test("a rejected request of an agent fails as not applied if it cannot be sent again", async (t) => {
    const { prefix, registry, fallback, put } = await setUp(t, hosts.server);
    const failure = { code: "CONNECTION_FAILED", outcome: "notApplied", message: /another service/ };
    const fails = async (options: RequestOptions, chunks?: Buffer[]): Promise<void> => {
      await using connector = registry.createConnector({ namePrefix: prefix, strategy: inOrder });
      await assert.rejects(send("http://killed/", { agent: connector.httpAgent, ...options }, chunks), failure);
    };
    await put("killed", 1);
    await fails({});
    await fails({ headers: { expect: "100-continue" } }, chunksOf(1, 7));
    await put("killed", 0, fallback.address, "z");
    await fails({}, chunksOf(1, 2_000_000));
  });

  test("a service of the same name is rejected if it is in another namespace, prefix or cluster", async (t) => {
    const { prefix, address, put } = await setUp(t, hosts.server);
    await using cluster = await startTestServer();
    const { endpoint } = world.server;
    const statusOf = async (options: Parameters<typeof connect>[0] & object, isOwn = false): Promise<unknown> => {
      await using other = await connect(options);
      const { id: leaseId } = await other.lease.grant({ ttl: "1m" });
      const key = `${other.servicePrefix}${prefix}mailer/0`;
      if (!isOwn) await other.kv.put(key, JSON.stringify({ Addr: address }), { leaseId });
      await using fetch = new Registry(other).createFetch({ namePrefix: prefix, filter: ({ id }) => id === "0" });
      return await fetch("http://mailer/").then(
        ({ status }) => status,
        ({ message }) => /another service/.test(message) || message,
      );
    };
    assert.equal(await statusOf({ endpoints: endpoint, namespace: `${prefix}staging/` }), true);
    assert.equal(await statusOf({ endpoints: endpoint, servicePrefix: `${prefix}fleet/` }), true);
    assert.equal(await statusOf({ endpoints: cluster.endpoint }), true);
    await put("mailer", 1);
    assert.equal(await statusOf({ endpoints: endpoint, namespace: "services/", servicePrefix: "none" }, true), 200);
    const intentWith = (fields: object) => ({
      "quorate-instance": String(new URLSearchParams({ ...fields, address, to: address, since: "1", lease: "1" })),
    });
    // A caller may not know the cluster yet.
    const ownKey = `services/${prefix}mailer/`;
    assert.equal(await send(`http://${address}`, { headers: intentWith({ key: ownKey }) }), "200 mailer");
    assert.equal(await send(`http://${address}`, { headers: intentWith({ key: "services/other/" }) }), "421 ");
    assert.equal(await send(`http://${address}`, { headers: intentWith({}) }), "200 mailer");
  });

  /** Each registers a gRPC server that listens on `port`. */
  const grpcHosts: Record<string, (port: number) => [Partial<ServiceOptions>, (service: QuorateService) => unknown]> = {
    "its port": (port) => [{ address: "127.0.0.1" }, (service) => service.serve({ port })],
    "a named port": (port) => [
      { metadata: { ports: { grpc: port } } },
      (service) => service.serve(createServer().listen(0, "127.0.0.1")),
    ],
    "a named port, before the registration": (port) => [{ metadata: { ports: { grpc: port } } }, () => undefined],
    "the address of a NestJS microservice": (port) => [
      { address: `127.0.0.1:${port}` },
      (service) => service.registerInBackground(undefined),
    ],
  };

  for (const [kind, host] of Object.entries(grpcHosts)) {
    test(`gRPC at ${kind}: only calls for an earlier process go elsewhere`, async (t) => {
      const { prefix, registry, put } = await setUp(t, hosts.server);
      let handled = 0;
      const chat = (call: grpc.ServerDuplexStream<string, string>) => call.end(`wrong ${++handled}`);
      using taker = await startGrpc((_, done) => done(null, `taker ${++handled}`), { chat });
      using other = await startGrpc((_, done) => done(null, "other"));
      const [options, start] = host(taker.port);
      await using service = await connectService({ ...optionsOf(`${prefix}taker`), ...options });
      await start(service);
      // The same test runs beside this one on the other server.
      const authority = `port${taker.port}`;
      using _scheme = registerGrpcResolver(grpc, registry, { authority });
      const insecure = grpc.credentials.createInsecure();
      const clientOf = (name: string, isTarget: boolean): grpc.Client => {
        const settings = { definition: ledgerDefinition, strategy: inOrder };
        const channelOverride = isTarget ? undefined : registry.createGrpcChannel(grpc, prefix + name, settings);
        const client = new grpc.Client(
          `quorate://${authority}/${prefix}${name}`,
          insecure,
          channelOverride && { channelOverride },
        );
        t.after(() => client.close());
        return client;
      };
      for (const name of ["killed", "alone", "taker"]) await put(name, 1, taker.address);
      await put("killed", 0, other.address, "z");

      assert.equal(await callUnary(clientOf("killed", false), "charge"), "other");
      const { path, requestSerialize, responseDeserialize } = ledgerDefinition.chat;
      const stream = clientOf("killed", false).makeBidiStreamRequest(path, requestSerialize, responseDeserialize);
      stream.write("first");
      assert.match((await once(stream, "error"))[0].details, /another service/);
      await assert.rejects(callUnary(clientOf("alone", false), "charge"), { code: 14, details: /another service/ });
      await assert.rejects(callUnary(clientOf("alone", true), "charge"), { code: 14 });
      const byTarget = clientOf("killed", true);
      // The first calls may find only the rejecting instance connected.
      await waitFor("it connects", () => callUnary(byTarget, "charge").then(Boolean, () => false));
      for (const _ of [1, 2, 3, 4]) assert.equal(await callUnary(byTarget, "charge"), "other");
      assert.equal(handled, 0);
      for (const isTarget of [false, true])
        assert.match(await callUnary(clientOf("taker", isTarget), "charge"), /^taker/);
    });
  }

  test("a plain registration guards its own address, but not that port of this machine", async (t) => {
    const { prefix, registry, put, call } = await setUp(t, hosts.server);
    using backend = await startHttp(respond("backend"));
    await put("killed", 1, backend.address);
    await using _remote = await registry.register({
      service: `${prefix}remote`,
      address: "127.0.0.2",
      port: backend.port,
    });
    assert.equal(await call("killed"), "200 backend");
    await using _own = await registry.register({ service: `${prefix}own`, address: backend.address });
    assert.equal(await call("killed"), "200 fallback");
  });

  test("two services share a server, also while one is drained", async (t) => {
    const { prefix, mailer, server, put, call } = await setUp(t, hosts.server);
    await using second = await connectService(optionsOf(`${prefix}second`));
    await second.serve(server);
    await mailer.registration!.drain();
    for (const name of ["mailer", "second", "killed"]) {
      await put(name, 1);
      assert.equal(await call(name), name === "killed" ? "200 fallback" : "200 mailer");
    }
  });

  test("an application's own 421 is returned, even if it echoes the request's headers", async (t) => {
    const echo: RequestListener = ({ headers }, response) => response.writeHead(421, headers).end();
    const { call } = await setUp(t, hosts.server, echo);
    assert.equal(await call("mailer", { method: "POST" }), "421 ");
  });

  test("a gateway may forward all its headers", async (t) => {
    const { address, put, call } = await setUp(t, hosts.server);
    using gateway = await startHttp(async ({ headers }, response) => {
      const [upstream] = await once(request(`http://${address}`, { headers }).end(), "response");
      upstream.pipe(response.writeHead(upstream.statusCode, upstream.headers));
    });
    await put("gateway", 1, gateway.address);
    assert.equal(await call("gateway"), "200 mailer");
  });

  test("a rejected call fails as not applied if it has no other instance, or has consumed its stream", async (t) => {
    const { prefix, registry, put, call } = await setUp(t, hosts.server);
    await put("killed", 1);
    const expected = { code: "CONNECTION_FAILED", outcome: "notApplied", message: /another service/ };
    await using fetch = registry.createFetch({ namePrefix: prefix });
    await assert.rejects(fetch("http://killed/", requests["POST"]), expected);
    const body = Readable.from(Array.from({ length: 8 }, () => Buffer.alloc(500_000)));
    await assert.rejects(call("killed", { method: "POST", body, duplex: "half" }), expected);
  });

  test("a sidecar's earlier registration is served once its lease is renewed", async (t) => {
    const { client, lease, put, call } = await setUp(t, hosts.server);
    await put("sidecar", 1);
    assert.equal(await call("sidecar"), "200 fallback");
    await waitFor("it is served", async () => {
      await client.lease.keepAliveOnce(lease.id);
      return (await call("sidecar")) === "200 mailer";
    });
  });

  let raftTerm = 0n;
  const deadLeases = {
    "only new leaders extend": () => ({ remainingMs: 15_000, header: { raftTerm: ++raftTerm } }),
    "is overdue": () => ({ remainingMs: 0, header: { raftTerm: 1n } }),
  };

  for (const [kind, ttlOf] of Object.entries(deadLeases)) {
    test(`a lease that ${kind} is rejected for the first minute of a server`, async (t) => {
      const { put, call } = await setUp(t, hosts.server);
      using backend = await startHttp(respond("backend"));
      const clock = new VirtualClock();
      const client = { clock, lease: { timeToLive: async () => ttlOf() } as never, servicePrefix: "" };
      guardPorts({ client, name: "backend", address: undefined, isServed: true }, [backend.port]);
      await put("sidecar", 1, backend.address);
      for (const ms of [20_000, 20_000, 19_999]) {
        await clock.advance(ms);
        assert.equal(await call("sidecar"), "200 fallback");
      }
      await clock.advance(1);
      assert.equal(await call("sidecar"), "200 backend");
    });
  }
});
