// A served port rejects exactly the calls that were meant for an earlier process at its address. The sweep crosses each
// way to serve with each kind of request and each origin of a registration.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { createServer, type RequestListener, request, type Server } from "node:http";
import { join } from "node:path";
import { Readable } from "node:stream";
import { type TestContext, test } from "node:test";
import { Module } from "@nestjs/common";
import { NestFactory } from "@nestjs/core";
import { fastify } from "fastify";
import { fastifyQuorate } from "../../../recipes/fastify/index.ts";
import { connectService, QuorateService, Registry, type ServiceOptions } from "../../../recipes/index.ts";
import { QuorateModule } from "../../../recipes/nestjs/index.ts";
import { encodeEndpoint } from "../../../recipes/registry/records/endpoint-record.ts";
import { guardPort } from "../../../recipes/service/port-guard.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { VirtualClock } from "../../support/virtual-clock.ts";
import { waitFor } from "../../support/wait.ts";
import { inOrder, listen, startHttp } from "../registry/backends.ts";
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
    @Module({ imports: [QuorateModule.forRoot(options)] })
    class AppModule {}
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
  "forwarded header": { headers: { "quorate-instance": "service=gateway&to=10.0.0.1:80&since=0" } },
};

const respond =
  (body: string, status = 200): RequestListener =>
  (request, response) =>
    request.resume().on("end", () => response.writeHead(status).end(body));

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
    return { prefix, client, registry, lease, mailer, server, address, put, call };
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

  test("a lease that only new leaders extend is rejected for the first minute of a server", async (t) => {
    const { put, call } = await setUp(t, hosts.server);
    using backend = await startHttp(respond("backend"));
    const clock = new VirtualClock();
    let raftTerm = 0n;
    // Each check finds a new leader, which has extended the lease.
    const timeToLive = async () => ({ remainingMs: 15_000, header: { raftTerm: ++raftTerm } });
    guardPort({ clock, lease: { timeToLive } as never }, "backend", backend, undefined);
    await put("sidecar", 1, backend.address);
    for (const ms of [20_000, 20_000, 19_999]) {
      await clock.advance(ms);
      assert.equal(await call("sidecar"), "200 fallback");
    }
    await clock.advance(1);
    assert.equal(await call("sidecar"), "200 backend");
  });
});
