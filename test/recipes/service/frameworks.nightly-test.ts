// Tests the lifecycle that Express, Fastify and NestJS share, with real processes and a least-privilege role.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { networkInterfaces } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { inspect } from "node:util";
import { fastify } from "fastify";
import { fastifyQuorate } from "../../../recipes/fastify/index.ts";
import { connectService, Registry } from "../../../recipes/index.ts";
import { configuredAddress, detectAddress, remoteHosts } from "../../../recipes/service/detect-address.ts";
import { ClosedError, connect } from "../../../sdk/index.ts";
import { testEachStore } from "../../support/each-store.ts";
import { repositoryRoot } from "../../support/paths.ts";
import { type Exit, launchNode } from "../../support/process.ts";
import { waitFor } from "../../support/wait.ts";
import { isRefused } from "../support.ts";

const program = join(repositoryRoot, "test/recipes/service/framework-app.ts");
const kinds: readonly (readonly [kind: string, exit: Exit, runsHooks: boolean])[] = [
  ["express", [0, null], false],
  ["fastify", [0, null], true],
  ["nest", [null, "SIGTERM"], true],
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
      await app.waitForOutput("callback stopping");
      assert.equal(await client.kv.count({ prefix: `services/${name}/` }), 0);
      app.child.send("callback");
      await waitFor("the server stops listening", () => isRefused(port!));
      app.child.send("request");

      assert.equal(await held, "finished");
      assert.deepEqual(await app.closed, exit, app.output);
      assert.deepEqual(app.output.trim().split("\n"), [
        "request held",
        "callback stopping",
        "request finished",
        ...(runsHooks ? ["application hook"] : []),
      ]);
      assert.equal((await client.kv.get(`${name}/.callback`))?.value, "finished");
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
  assert.equal(kept.quorate.client.state, "closed");
});

testEachStore("a service is reachable by name, and close() stops it", async (store, t) => {
  const service = await connectService({ name: "any", connection: { endpoints: store.endpoint }, drainDelay: 0 });
  const server = createServer((_, response) => response.end("ok")).listen(0, "127.0.0.1");
  t.after(() => server.close());
  await once(server, "listening");
  await service.serve(server);
  assert.equal(await (await service.fetch("http://any/")).text(), "ok");
  await service.close();
  assert.deepEqual([service.client.state, server.listening], ["closed", false]);
});

test("the Fastify plugin rejects exitOn, which would skip the app's hooks", async () => {
  await assert.rejects(
    async () => fastify().register(fastifyQuorate, { exitOn: ["SIGTERM"] } as never),
    /invalid exitOn/,
  );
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
  for (const wildcard of ["", "0", "::", "0:0:0:0:0:0:0:0", "::ffff:0.0.0.0"]) {
    assert.doesNotMatch((await detectAddress(bound(wildcard), undefined, [])).address, /^(::ffff:)?[0.:]*$/);
  }
  // The route to one of this machine's addresses starts at that address.
  for (const own of external) assert.equal((await detectAddress(bound("::"), undefined, [own])).address, own);
});
