// Tests the lifecycle that Express, Fastify and NestJS share, with real processes and a least-privilege role.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createWriteStream, readFileSync } from "node:fs";
import { createServer } from "node:http";
import { networkInterfaces } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { inspect } from "node:util";
import { fastify } from "fastify";
import { fastifyQuorate } from "../../recipes/fastify/index.ts";
import { connectService, Registry } from "../../recipes/index.ts";
import { configuredAddress, detectAddress, remoteHosts } from "../../recipes/service/detect-address.ts";
import { ClosedError, connect } from "../../sdk/index.ts";
import { testEachStore } from "../support/each-store.ts";
import { repositoryRoot } from "../support/paths.ts";
import { type Exit, launchNode } from "../support/process.ts";
import { tempDir } from "../support/temp-dir.ts";
import { waitFor } from "../support/wait.ts";
import { isRefused } from "./support.ts";

const program = join(repositoryRoot, "dist", "test", "recipes", "framework-app.js");
const kinds: readonly (readonly [kind: string, exit: Exit, runsHooks: boolean])[] = [
  ["express", [0, null], false],
  ["fastify", [0, null], false],
  ["fastify with app.close()", [0, null], false],
  ["nest with a listener that flushes", [0, null], true],
  ["nest with enableShutdownHooks", [null, "SIGTERM"], true],
  ["nest", [0, null], true],
];

testEachStore("frameworks with auth enabled", async ({ endpoint }, t) => {
  await using anonymous = await connect(endpoint);
  const { auth } = anonymous;
  for (const name of ["root", "app"]) {
    await auth.roles.add(name);
    await auth.users.add(name, "secret");
    await auth.users.grantRole(name, name);
  }
  for (const prefix of [...kinds.keys()].flatMap((index) => [`app${index}/`, `services/app${index}/`])) {
    await auth.roles.grantPermission("app", "readwrite", { prefix });
  }
  await auth.enable();
  await using client = await connect({ endpoints: endpoint, credentials: { username: "root", password: "secret" } });
  const env = { ...process.env, QUORATECTL_ENDPOINTS: endpoint, QUORATECTL_USER: "app", QUORATECTL_PASSWORD: "secret" };

  for (const [index, [kind, exit, runsHooks]] of kinds.entries()) {
    await t.test(`${kind}: registers, deregisters, and finishes its work on SIGTERM`, async () => {
      const name = `app${index}`;
      await using instances = await new Registry(client).resolve(name);
      await using app = launchNode([program, kind, name], { env, ipc: true, stopSignal: "SIGKILL" });
      await waitFor("it registers", () => instances.endpoints.length > 0 || !app.isRunning, 120_000);
      assert(app.isRunning, app.output);
      const { address, port } = instances.endpoints[0]!;
      // A rejection is kept as the result. Unhandled, it would hide the assertion that ended the process.
      const held = fetch(`http://${address}/held`).then((response) => response.text(), inspect);
      await app.waitForOutput("request held");

      app.signal("SIGTERM");
      await app.waitForOutput("worker stopping");
      assert.equal(await client.kv.count({ prefix: `services/${name}/` }), 0);
      assert(await isRefused(port!));
      app.child.send("worker");
      if (runsHooks) await app.waitForOutput("application hook");
      app.child.send("request");

      assert.equal(await held, "finished");
      assert.deepEqual(await app.closed, exit, app.output);
      assert.deepEqual(app.output.trim().split("\n"), [
        "request held",
        "worker stopping",
        ...(runsHooks ? ["application hook"] : []),
        "request finished",
        "resource closed while the client is connected",
      ]);
      assert.equal((await client.kv.get(`${name}/.worker`))?.value, "finished");
    });
  }

  for (const kind of ["fastify", "nest"]) {
    await t.test(`${kind}: a registration that is denied ends the process`, async () => {
      await using app = launchNode([program, kind, "forbidden"], { env, timeoutMs: 120_000 });
      assert.deepEqual(await app.closed, [1, null], app.output);
      assert.match(app.stderr, /permission denied.*forbidden\//);
    });
  }
});

testEachStore("a service that starts during an outage registers afterwards, or closes cleanly", async (store) => {
  store.partition();
  const handlers = process.listenerCount("SIGTERM");
  const options = { name: "late", connection: { endpoints: store.endpoint, lazy: true }, drainDelay: 0 };
  const [kept, abandoned] = [fastify(), fastify()];
  try {
    for (const app of [kept, abandoned]) {
      // The plugin must also work inside an encapsulated context.
      await app.register(async (child) => void (await child.register(fastifyQuorate, { ...options, name: undefined })));
      await app.register(fastifyQuorate, options);
      await app.listen({ port: 0, host: "127.0.0.1" });
    }
    await abandoned.close();
    await assert.rejects(abandoned.quorate.waitForRegistration(), ClosedError);
    store.heal();
    const { address } = await kept.quorate.waitForRegistration();
    assert.equal(`http://${address}`, kept.listeningOrigin);
    assert.equal((await kept.quorate.registry.inspect("late")).length, 1);
  } finally {
    await Promise.all([kept.close(), abandoned.close()]);
  }
  assert.deepEqual([kept.quorate.client.state, process.listenerCount("SIGTERM")], ["closed", handlers]);
});

testEachStore("a service is reachable by name, and close() stops it even if a worker fails", async (store, t) => {
  const service = await connectService({ name: "any", connection: { endpoints: store.endpoint }, drainDelay: 0 });
  const server = createServer((_, response) => response.end("ok")).listen(0, "127.0.0.1");
  t.after(() => server.close());
  await once(server, "listening");
  await service.serve(server);
  assert.equal(await (await service.fetch("http://any/")).text(), "ok");
  service.addWorker(() => Promise.reject(new Error("stuck")));
  await assert.rejects(service.close(), { code: "SHUTDOWN_INCOMPLETE", message: /failed to stop workers\[0\]: stuck/ });
  assert.deepEqual([service.client.state, server.listening], ["closed", false]);
});

testEachStore("the server stops listening before a worker that was added earlier is stopped", async (store) => {
  const service = await connectService({ connection: { endpoints: store.endpoint } });
  const server = createServer();
  let wasListening: boolean | undefined;
  service.addWorker(() => void (wasListening = server.listening));
  await service.serve(server.listen(0, "127.0.0.1"));
  await service.close();
  assert.equal(wasListening, false);
});

testEachStore("a writable stream that is a resource is flushed", async (store, t) => {
  const service = await connectService({ connection: { endpoints: store.endpoint } });
  const path = join(tempDir(t), "rows");
  const stream = createWriteStream(path);
  service.addResource(stream);
  service.addResource(() => {
    for (let row = 0; row < 100; row++) stream.write("row\n");
  });
  await service.close();
  assert.equal(readFileSync(path, "utf8"), "row\n".repeat(100));
});

test("the address comes from QUORATECTL_ADVERTISE_ADDRESS, and the variable is rejected with a member's prefix", () => {
  const wrong = { QUORATE_ADVERTISE_ADDRESS: "10.0.0.1" };
  assert.throws(() => configuredAddress(undefined, wrong), /set QUORATECTL_ADVERTISE_ADDRESS/);
  assert.equal(configuredAddress(undefined, { QUORATECTL_ADVERTISE_ADDRESS: "10.0.0.2" }), "10.0.0.2");
  assert.equal(configuredAddress("10.0.0.3", { QUORATECTL_ADVERTISE_ADDRESS: "10.0.0.2" }), "10.0.0.3");
});

test("the advertised address is the configured one, the bound one, or one that other machines can reach", async () => {
  const bound = (address: string) => ({ address, port: 80, family: "" });
  assert.deepEqual(await detectAddress(bound("::"), "pod.example", []), { address: "pod.example", port: 80 });
  assert.deepEqual(await detectAddress(bound("::"), "2001:db8::7", []), { address: "2001:db8::7", port: 80 });
  assert.deepEqual(await detectAddress(bound("::"), "10.0.0.7:8080", []), { address: "10.0.0.7:8080" });
  assert.deepEqual(await detectAddress(bound("10.0.0.7"), undefined, []), { address: "10.0.0.7", port: 80 });
  assert.deepEqual(await detectAddress("/run/app", undefined, []), { address: "unix:/run/app" });
  const urls = ["http://127.0.0.1:1", "https://[::1]:1", "unix:///run/q", "https://a:1", "http://[2001:db8::7]:1"];
  assert.deepEqual(remoteHosts(urls), ["a", "2001:db8::7"]);
  const external = Object.values(networkInterfaces())
    .flatMap((entries = []) => entries)
    .filter(({ internal, family, address }) => !internal && family === "IPv4" && !address.startsWith("169.254."))
    .map(({ address }) => address);
  const { address } = await detectAddress(bound("0.0.0.0"), undefined, []);
  assert((external.length === 0 ? ["127.0.0.1"] : external).includes(address), address);
  // The route to one of this machine's addresses starts at that address.
  for (const own of external) assert.equal((await detectAddress(bound("::"), undefined, [own])).address, own);
});
