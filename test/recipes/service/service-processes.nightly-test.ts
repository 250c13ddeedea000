// Tests the shutdown of a service in real processes: workers without a server, the deadline, gRPC and node:cluster.
import assert from "node:assert/strict";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { connect as connectTcp } from "node:net";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { pathToFileURL } from "node:url";
import { createChannel, createClient } from "nice-grpc";
import { Election, Mutex, Registry } from "../../../recipes/index.ts";
import { repositoryRoot } from "../../support/paths.ts";
import { launchNode } from "../../support/process.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { waitFor } from "../../support/wait.ts";
import { eachTarget, isRefused } from "../support.ts";
import { call } from "./bytes-method.ts";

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
      import { connectService, Election, Mutex, Queue, runOnce } from ${urlOf("recipes/index.ts")};
      const require = createRequire(${urlOf("package.json")});
      const connection = { endpoints: ${JSON.stringify(world.server.endpoint)}, connectTimeout: "60s" };
      const connect = (options) => connectService({ connection, gracePeriod: "10m", exitOn: ["SIGTERM"], ...options });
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
        await client.kv.put("${prefix}done/" + name, "yes", name === "lead" ? {} : { signal });
      };
      quorate.signal.addEventListener("abort", () => console.log("stopping"));
      new Mutex(client, "${prefix}held/lock").runExclusive(work("lock"));
      new Election(client, "${prefix}held/election").lead("me", work("lead"));
      runOnce(client, "${prefix}once", work("once"));
      await new Election(client, "${prefix}standby").lead("me", () => console.log("elected")).catch(() => undefined);`,
    );
    await app.waitForOutput("ready", 120_000);
    app.signal("SIGTERM");
    await app.waitForOutput("stopping");
    assert.equal(await client.kv.count({ prefix: `${prefix}held/` }), 2);
    app.child.send("finish");
    assert.deepEqual(await app.closed, [0, null], app.output);
    const count = (path: string) => client.kv.count({ prefix: prefix + path });
    assert.deepEqual(await Promise.all(["done/", "held/", "once", "standby"].map(count)), [3, 0, 1, 1]);
  });

  test("after the grace period, connections close and callbacks are interrupted, and the exit code is 1", async (t) => {
    const [client, prefix] = [await world.connect(), world.prefix()];
    await using app = start(
      t,
      `const quorate = await connect({ gracePeriod: "3s", session: { ttl: "600s" } });
      const server = createServer((_, response) => response.write("endless")).on("upgrade", (_, socket) => socket.write("upgraded"));
      server.on("close", () => console.log("server closed"));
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
    assert.deepEqual(app.stdout.trim().split("\n").slice(1).sort(), ["server closed", "told to stop"]);
    assert.match(app.stderr, new RegExp(`failed to stop lock ${prefix}deaf.*failed to stop the server`, "s"));
    assert.equal(await new Mutex(client, `${prefix}deaf`).tryAcquire(), undefined);
  });

  test("a grpc-js server is registered by its port, and finishes its call on SIGTERM", async (t) => {
    const name = `${world.prefix()}grpc`;
    const registry = new Registry(await world.connect());
    await using app = start(
      t,
      `const grpc = require("@grpc/grpc-js");
      const { call } = await import(${urlOf("test/recipes/service/bytes-method.ts")});
      const server = new grpc.Server();
      server.addService({ call }, { call: (_, reply) => (console.log("called"), told().then(() => reply(null, Buffer.from("done")))) });
      const port = await new Promise((resolve) => server.bindAsync("127.0.0.1:0", grpc.ServerCredentials.createInsecure(), (_, port) => resolve(port)));
      const quorate = await connect({ name: "${name}", address: "127.0.0.1", drainDelay: 0, exitOn: [] });
      process.on("SIGTERM", () => quorate.drain().then(() => server.tryShutdown(() => quorate.close())));
      await quorate.serve({ port });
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
        sleep(50).then(() => response.writableEnded || response.end(Buffer.alloc(32e6)));
        const [body] = await once(request, "response");
        // Several sweeps for idle connections pass while the caller does not read.
        await sleep(500);
        console.log((await require("node:stream/consumers").buffer(body)).length);
        await closed;`,
      );
      assert.deepEqual([await app.closed, app.stdout], [[0, null], "32000000\n"], app.output);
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
