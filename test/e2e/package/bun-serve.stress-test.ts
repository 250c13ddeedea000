// Tests that a server of `Bun.serve` is registered by its port and takes part in the shutdown.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { Registry } from "../../../recipes/index.ts";
import { connect } from "../../../sdk/index.ts";
import { isRefused } from "../../recipes/support.ts";
import { installPackages } from "../../support/npm-packages.ts";
import { repositoryRoot } from "../../support/paths.ts";
import { launch } from "../../support/process.ts";
import { quorateTarget } from "../../support/server-under-test.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { waitFor } from "../../support/wait.ts";

const source = `
  const { connectService, Mutex } = await import(${JSON.stringify(join(repositoryRoot, "dist", "recipes", "index.js"))});
  const quorate = await connectService({ name: "web", address: "127.0.0.1", drainDelay: 0, gracePeriod: process.argv[2] });
  const finish = new Promise((resolve) => process.once("SIGUSR2", resolve));
  async function fetch() {
    console.log("request");
    await finish;
    return new Response(await new Mutex(quorate.client, "lock").runExclusive(() => "done"));
  }
  const server = Bun.serve({ hostname: "127.0.0.1", port: 0, idleTimeout: 0, fetch });
  quorate.addResource(() => console.log("resource closed"));
  await quorate.serve({ port: server.port, server });
  console.log("ready");`;

test("Bun.serve finishes its request on SIGTERM, or has it cut off before the deadline", async (t) => {
  const bun = join(await installPackages(["bun@1.5.0"]), "node_modules", ".bin", "bun");
  const program = join(tempDir(t), "program.mjs");
  writeFileSync(program, source);
  await using store = await quorateTarget().start();
  await using client = await connect(store.endpoint);
  const registry = new Registry(client);
  for (const isFinished of [true, false]) {
    const env = { ...process.env, QUORATECTL_ENDPOINTS: store.endpoint };
    await using app = launch(bun, [program, isFinished ? "10m" : "2s"], { env, stopSignal: "SIGKILL" });
    await app.waitForOutput("ready", 120_000);
    const { address } = (await registry.inspect("web"))[0]!;
    const response = fetch(`http://${address}/`).then(
      (response) => response.text(),
      () => "cut off",
    );
    await app.waitForOutput("request");
    app.signal("SIGTERM");
    await waitFor("the server stops listening", () => isRefused(Number(address.split(":")[1])));
    assert.deepEqual(await registry.inspect("web"), []);
    if (isFinished) app.signal("SIGUSR2");
    assert.deepEqual([await response, await app.closed], isFinished ? ["done", [0, null]] : ["cut off", [1, null]]);
    assert.match(app.stdout, /resource closed/);
  }
});

test("in Bun, a signal handler can be added once, be removed, and close its server", async (t) => {
  const bun = join(await installPackages(["bun@1.5.0"]), "node_modules", ".bin", "bun");
  const program = join(tempDir(t), "program.mjs");
  writeFileSync(
    program,
    `const { connectService } = await import(${JSON.stringify(join(repositoryRoot, "dist", "recipes", "index.js"))});
    const server = (await import("node:http")).createServer().listen(0, "127.0.0.1");
    const [removed, send] = [() => process.exit(9), () => process.kill(process.pid, "SIGTERM")];
    process.on("SIGTERM", removed).once("SIGTERM", () => server.close(() => (console.log("cleanup"), send())));
    await (await connectService({ connection: { lazy: true } })).serve(server);
    process.off("SIGTERM", removed);
    setInterval(() => {}, 1000);
    send();`,
  );
  await using app = launch(bun, [program], { timeoutMs: 60_000, stopSignal: "SIGKILL" });
  assert.deepEqual([await app.closed, app.output], [[null, "SIGTERM"], "cleanup\n"]);
});
