// How a graceful shutdown starts and ends under npm, PM2 and NestJS's own signal handlers.
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { repositoryRoot } from "../support/paths.ts";
import { launchNode } from "../support/process.ts";
import { eachTarget } from "./support.ts";

const urlOf = (path: string): string => JSON.stringify(pathToFileURL(join(repositoryRoot, "dist", "recipes", path)));

function start(body: string, env: object = {}) {
  const source = `import * as quorate from ${urlOf("index.js")}; setInterval(() => {}, 1000); ${body}; console.log("ready");`;
  return launchNode(["--input-type=module", "-e", source], {
    ...{ cwd: repositoryRoot, env: { ...process.env, ...env }, ipc: true, stopSignal: "SIGKILL" },
  });
}

test("a signal that npm repeats at once does not abort the shutdown", async () => {
  await using app = start(
    'await quorate.connectService({ connection: { lazy: true } }); process.emit("SIGINT", "SIGINT"); process.emit("SIGINT", "SIGINT")',
  );
  assert.deepEqual(await app.closed, [130, null]);
});

eachTarget((world) => {
  const serve = (options: object): string => `
    const service = await quorate.connectService(${JSON.stringify({ name: `${world.prefix()}web`, connection: { endpoints: world.server.endpoint }, ...options })});
    await service.serve((await import("node:http")).createServer().listen(0, "127.0.0.1"))`;

  test("under PM2, the drain delay fits into its time limit, and a slow step is reported before the kill", async () => {
    // Lists the timers of the shutdown, so that the test does not depend on elapsed time.
    const spy = `
      const real = setTimeout;
      globalThis.setTimeout = (callback, ms) => (console.log("timer", Math.round(ms)), real(callback, ms));
      service.addResource(() => new Promise(() => {}))`;
    await using app = start(`${serve({})}; ${spy}`, { pm_id: "0", shutdown_with_message: "true" });
    await app.waitForOutput("ready");
    app.child.send("shutdown");
    await app.waitForOutput(/still waiting for .*PM2 kills the process 1600 ms after its stop signal/);
    await app.waitForOutput("timer 1280\n");
    await app.waitForOutput(() => app.stdout.split("timer 400\n").length > 2);
    assert.doesNotMatch(app.stdout, /timer (2000|3000)\n/);
  });

  test("under PM2, a drain delay beyond kill_timeout is reported at the start", async () => {
    await using app = start(serve({ drainDelay: "5s" }), { pm_id: "0", kill_timeout: "4000" });
    await app.waitForOutput(/cannot finish with a drain delay of 5000 ms: PM2 kills the process 4000 ms/);
  });

  for (const hasHooks of [false, true]) {
    test(`PM2's shutdown message stops a NestJS application ${hasHooks ? "with" : "without"} enableShutdownHooks`, async () => {
      const options = { name: `${world.prefix()}nest`, connection: { endpoints: world.server.endpoint } };
      const body = `
        const [{ NestFactory }, { QuorateModule }] = [await import("@nestjs/core"), await import(${urlOf("nestjs/index.js")})];
        const app = await NestFactory.create(QuorateModule.forRoot(${JSON.stringify(options)}), { logger: false });
        if (${hasHooks}) app.enableShutdownHooks();
        app.get(quorate.QuorateService).addWorker(() => console.log("worker stopped"));
        await app.listen(0, "127.0.0.1")`;
      await using app = start(body, { pm_id: "0", shutdown_with_message: "true" });
      await app.waitForOutput("ready");
      app.child.send("shutdown");
      await app.waitForOutput("worker stopped");
      assert.deepEqual(await app.exited, [0, null]);
    });
  }

  test("gracePeriod limits a shutdown that NestJS's enableShutdownHooks has started", async () => {
    await using app = start(`
      const [{ NestFactory }, { QuorateModule }] = [await import("@nestjs/core"), await import(${urlOf("nestjs/index.js")})];
      const module = QuorateModule.forRoot({ connection: { endpoints: "${world.server.endpoint}" }, gracePeriod: 50 });
      const app = await NestFactory.createApplicationContext(module, { logger: false });
      app.enableShutdownHooks().get(quorate.QuorateService).addWorker(() => new Promise(() => {}))`);
    await app.waitForOutput("ready");
    app.signal("SIGTERM");
    await app.waitForOutput(/grace period of 50 ms is ending, still waiting for workers\[0\]/);
    assert.deepEqual(await app.exited, [1, null]);
  });
});
