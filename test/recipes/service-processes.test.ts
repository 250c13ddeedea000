// Tests the shutdown of a service in real processes: workers without a server, the deadline, gRPC and node:cluster.
import assert from "node:assert/strict";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { connect as connectTcp } from "node:net";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { pathToFileURL } from "node:url";
import { createChannel, createClient } from "nice-grpc";
import { Election, Mutex, Registry } from "../../recipes/index.ts";
import { repositoryRoot } from "../support/paths.ts";
import { launchNode } from "../support/process.ts";
import { tempDir } from "../support/temp-dir.ts";
import { waitFor } from "../support/wait.ts";
import { call } from "./bytes-method.ts";
import { eachTarget, isRefused } from "./support.ts";

const urlOf = (path: string): string => JSON.stringify(pathToFileURL(join(repositoryRoot, path)));

eachTarget((world) => {
  /** Runs `body` with `connect(options)`, and `told()`, which resolves on the parent's next message. */
  function start(t: TestContext, body: string) {
    const program = join(tempDir(t), "program.mjs");
    const source = `
      import { once } from "node:events";
      import { createServer } from "node:http";
      import { createRequire } from "node:module";
      import { setTimeout as sleep } from "node:timers/promises";
      import { connectService, Election, Mutex, Queue, runOnce } from ${urlOf("dist/recipes/index.js")};
      const require = createRequire(${urlOf("package.json")});
      const connection = { endpoints: ${JSON.stringify(world.server.endpoint)}, connectTimeout: "60s" };
      const connect = (options) => connectService({ connection, gracePeriod: "10m", ...options });
      const told = () => once(process, "message");
      ${body}`;
    writeFileSync(program, source);
    return launchNode([program], { ipc: true, stopSignal: "SIGKILL" });
  }

  test("a worker without a server finishes its callbacks on SIGTERM, although it is also a standby", async (t) => {
    const [client, prefix] = [await world.connect(), world.prefix()];
    await using _leader = await new Election(client, `${prefix}standby`).campaign("test");
    await using app = start(
      t,
      `const quorate = await connect();
      const { client } = quorate;
      const finish = told();
      let started = 0;
      const work = (name) => async ({ signal }) => {
        if (++started === 3) console.log("ready");
        await finish;
        await client.kv.put("${prefix}done/" + name, "yes", { signal });
      };
      quorate.signal.addEventListener("abort", () => console.log("stopping"));
      new Mutex(client, "${prefix}held/lock").runExclusive(work("lock"));
      new Election(client, "${prefix}held/election").lead("me", work("lead"));
      runOnce(client, "${prefix}once", work("once"));
      await new Election(client, "${prefix}standby").lead("me", () => console.log("elected"));`,
    );
    await app.waitForOutput("ready", 120_000);
    app.signal("SIGTERM");
    await app.waitForOutput("stopping");
    assert.equal(await client.kv.count({ prefix: `${prefix}held/` }), 2);
    app.child.send("finish");
    assert.deepEqual(await app.closed, [0, null], app.output);
    const count = (path: string) => client.kv.count({ prefix: prefix + path });
    assert.deepEqual(await Promise.all(["done/", "held/", "once", "standby"].map(count)), [3, 0, 1, 1]);
    assert.match(app.stderr, /the shutdown ended a pending call/);
  });

  test("before the deadline, connections close and callbacks are interrupted; resources close; the exit code is 1", async (t) => {
    const [client, prefix] = [await world.connect(), world.prefix()];
    await using app = start(
      t,
      `const quorate = await connect({ gracePeriod: "3s", session: { ttl: "600s" } });
      const server = createServer((_, response) => response.write("endless")).on("upgrade", (_, socket) => socket.write("upgraded"));
      server.on("close", () => console.log("server closed"));
      quorate.addResource(() => console.log("resource closed"));
      await quorate.serve(server.listen(0, "127.0.0.1"));
      await new Promise((resolve) => new Mutex(quorate.client, "${prefix}deaf").runExclusive(() => new Promise(() => resolve())));
      new Election(quorate.client, "${prefix}obedient").lead("me", async ({ signal }) => {
        console.log("port", server.address().port);
        await once(signal, "abort");
        console.log("told to stop");
      });`,
    );
    await app.waitForOutput(/port \d+\n/, 120_000);
    for (const headers of ["", "Connection: upgrade\r\nUpgrade: websocket\r\n"]) {
      const socket = connectTcp(Number(/port (\d+)/.exec(app.stdout)![1]), "127.0.0.1").on("error", () => undefined);
      t.after(() => socket.destroy());
      socket.write(`GET / HTTP/1.1\r\nHost: a\r\n${headers}\r\n`);
      await once(socket, "data");
    }
    app.signal("SIGTERM");
    assert.deepEqual(await app.closed, [1, null], app.output);
    assert.deepEqual(app.stdout.trim().split("\n").slice(1).sort(), [
      "resource closed",
      "server closed",
      "told to stop",
    ]);
    assert.match(
      app.stderr,
      new RegExp(`still waiting for the server .*lock ${prefix}deaf, election ${prefix}obedient`),
    );
    assert.match(app.stderr, new RegExp(`exits during the callback of lock ${prefix}deaf`));
    assert.equal(await new Mutex(client, `${prefix}deaf`).tryAcquire(), undefined);
  });

  test("NestJS runs its hooks although a stream outlasts the grace period", async (t) => {
    await using app = start(
      t,
      `const { NestFactory } = await import(require.resolve("@nestjs/core"));
      const { QuorateModule } = await import(${urlOf("dist/recipes/nestjs/index.js")});
      class AppModule { onApplicationShutdown(signal) { console.log("hook", signal); } }
      const imports = [QuorateModule.forRoot({ connection, gracePeriod: "10s" })];
      const app = await NestFactory.create({ module: AppModule, imports }, { logger: false });
      await app.use((_, response) => response.write("endless")).listen(0, "127.0.0.1");
      (await fetch(await app.getUrl())).text().catch(() => undefined);
      console.log("ready");`,
    );
    await app.waitForOutput("ready", 120_000);
    app.signal("SIGTERM");
    assert.deepEqual([await app.closed, app.stdout], [[1, null], "ready\nhook SIGTERM\n"], app.output);
  });

  test("a grpc-js server is registered by its port, and finishes its call on SIGTERM", async (t) => {
    const name = `${world.prefix()}grpc`;
    const registry = new Registry(await world.connect());
    await using app = start(
      t,
      `const grpc = require("@grpc/grpc-js");
      const { call } = await import(${urlOf("dist/test/recipes/bytes-method.js")});
      const server = new grpc.Server();
      server.addService({ call }, { call: (_, reply) => (console.log("called"), told().then(() => reply(null, Buffer.from("done")))) });
      const port = await new Promise((resolve) => server.bindAsync("127.0.0.1:0", grpc.ServerCredentials.createInsecure(), (_, port) => resolve(port)));
      await (await connect({ name: "${name}", address: "127.0.0.1", drainDelay: 0 })).serve({ port, server });
      console.log("ready");`,
    );
    await app.waitForOutput("ready", 120_000);
    const { address } = (await registry.inspect(name))[0]!;
    const channel = createChannel(address);
    t.after(() => channel.close());
    const response = createClient({ call }, channel).call(Buffer.alloc(0));
    await app.waitForOutput("called");
    app.signal("SIGTERM");
    await waitFor("the server stops listening", () => isRefused(Number(address.split(":")[1])));
    assert.deepEqual(await registry.inspect(name), []);
    app.child.send("finish");
    assert.deepEqual([String(await response), await app.closed], ["done", [0, null]], app.output);
  });

  for (const trigger of ['process.emit("SIGTERM", "SIGTERM")', "quorate.close().catch(() => undefined)"]) {
    test(`an uncaught error after ${trigger} is reported, and the shutdown continues`, async (t) => {
      await using app = start(
        t,
        `const quorate = await connect();
        const mutex = new Mutex(quorate.client, "${world.prefix()}lock");
        quorate.addWorker(() => sleep(200).then(() => console.log("worker finished")));
        quorate.addResource(() => console.log("resource closed"));
        const own = new AbortController();
        quorate.signal.addEventListener("abort", () => own.abort());
        await mutex.runExclusive(() => (${trigger}, sleep(600_000, null, { signal: own.signal })));`,
      );
      assert.deepEqual([await app.closed, app.stdout], [[1, null], "worker finished\nresource closed\n"], app.output);
      assert.match(app.stderr, /failed to handle an error during the shutdown: AbortError/);
    });
  }

  test("an uncaught abort by the service's signal does not fail the shutdown", async (t) => {
    await using app = start(
      t,
      `const quorate = await connect();
      quorate.addResource(() => console.log("resource closed"));
      once(quorate.signal, "abort").then(() => quorate.signal.throwIfAborted());
      const mutex = new Mutex(quorate.client, "${world.prefix()}lock");
      await mutex.runExclusive(() => (process.emit("SIGTERM", "SIGTERM"), sleep(600_000, null, { signal: quorate.signal })));`,
    );
    assert.deepEqual([await app.closed, app.stdout], [[0, null], "resource closed\n"], app.output);
  });

  test("a Redis client is rejected as a resource, because its shutdown method stops the Redis server", async (t) => {
    await using app = start(
      t,
      `const quorate = await connect();
      quorate.addResource(new (require("ioredis"))({ lazyConnect: true, path: "/nonexistent" }));
      process.exit(0);`,
    );
    assert.deepEqual(await app.closed, [1, null], app.output);
    assert.match(app.stderr, /invalid resources\[0\]: .*wrap anything else in a function/);
  });

  for (const moment of ["before", "after"]) {
    test(`a large response that ends ${moment} the server stops listening is sent completely`, async (t) => {
      await using app = start(
        t,
        `const quorate = await connect();
        const server = createServer().listen(0, "127.0.0.1");
        await quorate.serve(server);
        const request = require("node:http").get({ host: "127.0.0.1", port: server.address().port });
        const [, response] = await once(server, "request");
        if (${moment === "before"}) response.end(Buffer.alloc(32e6));
        const closed = quorate.close();
        once(quorate.signal, "abort").then(() => response.writableEnded || response.end(Buffer.alloc(32e6)));
        const [body] = await once(request, "response");
        // Several sweeps for idle connections pass while the caller does not read.
        await sleep(500);
        console.log((await require("node:stream/consumers").buffer(body)).length);
        await closed;`,
      );
      assert.deepEqual([await app.closed, app.stdout], [[0, null], "32000000\n"], app.output);
    });
  }

  test("Fastify finishes a request to the second address of localhost before its onClose hooks", async (t) => {
    await using app = start(
      t,
      `const dns = require("node:dns");
      const { lookup } = dns;
      const addresses = ["127.0.0.1", "127.0.0.2"].map((address) => ({ address, family: 4 }));
      dns.lookup = (host, options, done) =>
        host === "localhost" && options.all ? process.nextTick(done, null, addresses) : lookup(host, options, done);
      const { fastifyQuorate } = await import(${urlOf("dist/recipes/fastify/index.js")});
      const app = require("fastify")();
      await app.register(fastifyQuorate, { connection, gracePeriod: "10m" });
      app.addHook("onClose", async () => console.log("hook"));
      app.get("/", async () => {
        process.emit("SIGTERM", "SIGTERM");
        await once(app.server, "close");
        await sleep(200);
        console.log("request finished");
        return "ok";
      });
      await app.listen({ port: 0 });
      const { address, port } = app.addresses().find(({ address }) => address !== app.server.address().address);
      await fetch("http://" + address + ":" + port);`,
    );
    assert.deepEqual([await app.closed, app.stdout], [[0, null], "request finished\nhook\n"], app.output);
  });

  test("an exit during a callback of another client is reported", async (t) => {
    await using app = start(
      t,
      `await connect();
      const { client } = await connect({ signals: [] });
      new Mutex(client, "${world.prefix()}lock").runExclusive(() => (process.emit("SIGTERM", "SIGTERM"), told()));`,
    );
    assert.deepEqual(await app.closed, [1, null], app.output);
    assert.match(app.stderr, /exits during the callback of lock/);
  });

  test("with the option signals, another handler that exits during a queue handler is reported", async (t) => {
    await using app = start(
      t,
      `process.on("SIGTERM", () => process.exit(0));
      const queue = new Queue((await connect({ signals: ["SIGTERM"] })).client, "${world.prefix()}mails");
      await queue.add("mail");
      queue.consume(() => (process.kill(process.pid, "SIGTERM"), told()));`,
    );
    assert.deepEqual(await app.closed, [1, null], app.output);
    assert.match(app.stderr, /exits during the handler of item .* of queue/);
  });

  test("an interrupted script does not report success", async (t) => {
    await using app = start(
      t,
      'await connectService({ connection }); process.kill(process.pid, "SIGINT"); await told();',
    );
    assert.deepEqual(await app.closed, [130, null], app.output);
  });

  for (const [create, code] of [
    ["createApplicationContext", 143],
    ["create", 0],
  ] as const) {
    test(`a signal during the startup hooks of NestFactory.${create} waits for them, and runs the shutdown hooks`, async (t) => {
      await using app = start(
        t,
        `const { NestFactory } = await import(require.resolve("@nestjs/core"));
        const { QuorateModule } = await import(${urlOf("dist/recipes/nestjs/index.js")});
        class AppModule {
          async onModuleInit() { process.emit("SIGTERM", "SIGTERM"); await sleep(200); console.log("migrated"); }
          onModuleDestroy() { console.log("hook"); }
        }
        const imports = [QuorateModule.forRoot({ connection, name: ${create === "create" ? `"${world.prefix()}web"` : undefined} })];
        await (await NestFactory.${create}({ module: AppModule, imports }, { logger: false })).init();`,
      );
      assert.deepEqual([await app.closed, app.stdout], [[code, null], "migrated\nhook\n"], app.output);
    });
  }

  test("a signal while NestJS creates its providers waits for the startup, and runs the shutdown hooks", async (t) => {
    await using app = start(
      t,
      `const { NestFactory } = await import(require.resolve("@nestjs/core"));
      const { QuorateModule } = await import(${urlOf("dist/recipes/nestjs/index.js")});
      const { QuorateService } = await import(${urlOf("dist/recipes/index.js")});
      async function useFactory({ signal }) {
        process.emit("SIGTERM", "SIGTERM");
        await once(signal, "abort");
        await sleep(200);
        return { onApplicationShutdown: () => console.log("pool closed") };
      }
      const providers = [{ provide: "pool", inject: [QuorateService], useFactory }];
      const imports = [QuorateModule.forRoot({ connection, gracePeriod: "10m" })];
      const app = await NestFactory.create({ module: class Root {}, imports, providers }, { logger: false });
      await app.listen(0, "127.0.0.1");`,
    );
    assert.deepEqual([await app.closed, app.stdout], [[0, null], "pool closed\n"], app.output);
  });

  test("a failed shutdown is reported on stderr, because a logger may not be flushed", async (t) => {
    await using app = start(
      t,
      `const ignore = () => {};
      const quorate = await connect({ logger: { debug: ignore, info: ignore, warn: ignore, error: ignore } });
      quorate.addResource(() => Promise.reject(new Error("the pool is stuck")));
      process.emit("SIGTERM", "SIGTERM");`,
    );
    assert.deepEqual(await app.closed, [1, null], app.output);
    assert.match(app.stderr, /^QuorateShutdownWarning: failed to stop .*the pool is stuck\n$/);
  });

  test("a handler that outlasts app.close() of a NestJS microservice leaves time for the hooks, and the exit code is 1", async (t) => {
    await using app = start(
      t,
      `const { NestFactory } = await import(require.resolve("@nestjs/core"));
      const { Controller } = await import(require.resolve("@nestjs/common"));
      const { ClientTCP, MessagePattern } = await import(require.resolve("@nestjs/microservices"));
      const { QuorateModule } = await import(${urlOf("dist/recipes/nestjs/index.js")});
      class Handlers {
        held() { void app.close().then(() => process.exit(0)); return new Promise(() => {}); }
        async onModuleDestroy() { await null; console.log("hook"); }
      }
      MessagePattern("held")(Handlers.prototype, "held", Object.getOwnPropertyDescriptor(Handlers.prototype, "held"));
      Controller()(Handlers);
      const imports = [QuorateModule.forRoot({ connection, signals: [], gracePeriod: "1s" })];
      const root = { module: class Root {}, imports, controllers: [Handlers] };
      const app = await NestFactory.createMicroservice(root, { logger: false, options: { host: "127.0.0.1", port: 0 } });
      await app.listen();
      const caller = new ClientTCP({ host: "127.0.0.1", port: app.unwrap().address().port });
      caller.send("held", {}).subscribe({ error() {} });`,
    );
    assert.deepEqual([await app.closed, app.stdout], [[1, null], "hook\n"], app.output);
    assert.match(app.stderr, /failed to shut down in time/);
  });

  for (const [outcome, startup, gracePeriod, expected] of [
    ["runs the hooks if its startup continues", "await app.init();", "10m", [[0, null], "hook\n"]],
    ["exits with 1 if its hooks cannot run", "", "500ms", [[1, null], ""]],
  ] as const) {
    test(`a hybrid NestJS application with a signal before its startup hooks ${outcome}`, async (t) => {
      await using app = start(
        t,
        `const { NestFactory } = await import(require.resolve("@nestjs/core"));
        const { Controller } = await import(require.resolve("@nestjs/common"));
        const { ClientTCP, MessagePattern } = await import(require.resolve("@nestjs/microservices"));
        const { QuorateModule } = await import(${urlOf("dist/recipes/nestjs/index.js")});
        class Handlers {
          async held() { process.emit("SIGTERM", "SIGTERM"); await sleep(200); ${startup} return "done"; }
          onApplicationShutdown() { console.log("hook"); }
        }
        MessagePattern("held")(Handlers.prototype, "held", Object.getOwnPropertyDescriptor(Handlers.prototype, "held"));
        Controller()(Handlers);
        const imports = [QuorateModule.forRoot({ connection, gracePeriod: "${gracePeriod}" })];
        const app = await NestFactory.create({ module: class Root {}, imports, controllers: [Handlers] }, { logger: false });
        const microservice = app.connectMicroservice({ options: { host: "127.0.0.1", port: 0 } });
        await app.startAllMicroservices();
        new ClientTCP({ host: "127.0.0.1", port: microservice.unwrap().address().port }).send("held", {}).subscribe();`,
      );
      assert.deepEqual([await app.closed, app.stdout], expected, app.output);
    });
  }

  test("a signal while Fastify loads its plugins waits for them, and runs their close hooks", async (t) => {
    await using app = start(
      t,
      `const { fastifyQuorate } = await import(${urlOf("dist/recipes/fastify/index.js")});
      const app = require("fastify")();
      await app.register(fastifyQuorate, { connection, name: "${world.prefix()}web" });
      void sleep(600_000, undefined, { signal: app.quorate.signal });
      await app.register(async (pool) => {
        process.emit("SIGTERM", "SIGTERM");
        await once(app.quorate.signal, "abort");
        await sleep(200);
        pool.addHook("onClose", async () => console.log("pool closed"));
      });
      await app.register(async () => undefined);
      app.get("/", async () => "ok");
      await app.listen({ port: 0, host: "127.0.0.1" });`,
    );
    assert.deepEqual([await app.closed, app.stdout], [[0, null], "pool closed\n"], app.output);
  });

  for (const [when, handler, gracePeriod, code] of [
    ["at once if it closes the app", "() => app.close()", "10m", 0],
    ["at the cutoff if it does not", "() => undefined", "5s", 1],
  ] as const) {
    test(`a Fastify startup that a signal aborts runs the close hooks ${when}`, async (t) => {
      await using app = start(
        t,
        `const { fastifyQuorate } = await import(${urlOf("dist/recipes/fastify/index.js")});
        const app = require("fastify")();
        await app.register(fastifyQuorate, { connection, name: "${world.prefix()}web", gracePeriod: "${gracePeriod}" });
        app.addHook("onClose", async () => console.log("pool closed"));
        process.emit("SIGTERM", "SIGTERM");
        await sleep(600_000, undefined, { signal: app.quorate.signal }).catch(${handler});`,
      );
      assert.deepEqual([await app.closed, app.stdout], [[code, null], "pool closed\n"], app.output);
    });
  }

  test("worker.disconnect() under node:cluster deregisters the worker", async (t) => {
    const name = `${world.prefix()}cluster`;
    const registry = new Registry(await world.connect());
    await using app = start(
      t,
      `const cluster = require("node:cluster");
      if (cluster.isPrimary) {
        const worker = cluster.fork().on("exit", (code) => console.log("worker exited with", code));
        await told();
        worker.disconnect();
      } else {
        const quorate = await connect({ name: "${name}", session: { ttl: "600s" } });
        await quorate.serve(createServer().listen(0, "127.0.0.1"));
        console.log("ready");
      }`,
    );
    await app.waitForOutput("ready", 120_000);
    assert.equal((await registry.inspect(name)).length, 1);
    app.child.send("disconnect");
    await app.waitForOutput("worker exited with 0");
    assert.deepEqual(await registry.inspect(name), []);
  });
});
