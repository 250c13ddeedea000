// Programs on Node.js, tsx, Deno and Bun, which each deliver signals in their own way.
import assert from "node:assert/strict";
import { cpSync, mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import { networkInterfaces } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { connect } from "../../../sdk/index.ts";
import { clientPackageDir } from "../../support/built.ts";
import { installPackages } from "../../support/npm-packages.ts";
import { repositoryRoot } from "../../support/paths.ts";
import { mustRun } from "../../support/process.ts";
import { quorateTarget } from "../../support/server-under-test.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { compare, probeUrl } from "./comparison.ts";

const root = await installPackages(["bun@1.5.0", "deno@2.9.11", "tsx@4.23.18"]);
const binOf = (name: string): string => join(root, "node_modules", ".bin", name);
/** tsx kills a program that does not confirm a signal within 30 ms. This slows its clock, because tests share the CPU. */
const slowClock = "const set = setTimeout; globalThis.setTimeout = (run, ms) => set(run, ms === 30 ? 900 : ms);";

const runtimes = {
  "Node.js": [process.execPath],
  tsx: [process.execPath, "--import", `data:text/javascript,${encodeURIComponent(slowClock)}`, binOf("tsx")],
  Deno: [binOf("deno"), "run", "--allow-all", "--node-modules-dir=manual"],
  Bun: [binOf("bun")],
};

const nodeServer = `
  import { createServer } from "node:http";
  const server = createServer(async (request, response) => response.end(await probe.respond(request.url)));
  server.listen(Number(process.env.PORT), "127.0.0.1");
  const stop = () => new Promise((resolve) => server.close(resolve));`;
const handler = `
  const respond = async ({ url }) => new Response(await probe.respond(url));
  async function handler() {
    await stop();
    await probe.close();
    await probe.cleanup();
  }`;

const programs: Record<string, { source: string; only?: string; needsExitOn?: boolean }> = {
  "no handler": {
    source: `${nodeServer} await probe.start(server, { exitOn: ["SIGTERM", "SIGINT"] });`,
    needsExitOn: true,
  },
  "its own handler": {
    source: `${nodeServer} ${handler}
      process.on("SIGTERM", () => probe.drain().then(handler));
      await probe.start(server);`,
  },
  "a library that exits only if it is the last listener": {
    source: `${nodeServer} ${handler}
      process.on("SIGTERM", () => process.listeners("SIGTERM").length === 1 && handler().then(() => process.exit(5)));
      await probe.start(server);
      probe.drainBeforeListeners(["SIGTERM"]);`,
  },
  "Deno.serve and Deno.addSignalListener": {
    only: "Deno",
    source: `${handler}
      const server = Deno.serve({ hostname: "127.0.0.1", port: Number(process.env.PORT) }, respond);
      const stop = () => server.shutdown();
      Deno.addSignalListener("SIGTERM", () => probe.drain().then(handler).then(() => Deno.exit(6)));
      await probe.start();`,
  },
  "Bun.serve": {
    only: "Bun",
    source: `${handler}
      const server = Bun.serve({ hostname: "127.0.0.1", port: Number(process.env.PORT), idleTimeout: 0, fetch: respond });
      const stop = () => server.stop();
      process.on("SIGTERM", () => probe.drain().then(handler));
      await probe.start();`,
  },
};

/** Returns the URL of the client's entry point. Deno loads a package's CommonJS files only from `node_modules`. */
function installClient(project: string): string {
  const client = join(project, "node_modules", "quorate-client");
  mkdirSync(client, { recursive: true });
  cpSync(clientPackageDir, client, { recursive: true });
  symlinkSync(join(repositoryRoot, "node_modules"), join(client, "node_modules"));
  return pathToFileURL(join(client, "index.js")).href;
}

for (const [runtime, [program, ...args]] of Object.entries(runtimes)) {
  test(runtime, async (t) => {
    await using store = await quorateTarget().start();
    await using client = await connect(store.endpoint);
    const project = tempDir(t);
    const PROBE_CLIENT = installClient(project);
    let programCount = 0;
    const write = (source: string): string => {
      const path = join(project, `program-${programCount++}.mjs`);
      writeFileSync(path, `import process from "node:process";\n${source}`);
      return path;
    };

    for (const [name, { source, only = runtime, ...trial }] of Object.entries(programs)) {
      if (only !== runtime) continue;
      const command = [program!, ...args, write(`import "${probeUrl}";\n${source}`)];
      await t.test(`${runtime}: a program with ${name} stops as it does without Quorate`, () =>
        compare({ endpoint: store.endpoint, client }, { ...trial, command, env: { PROBE_CLIENT } }),
      );
    }

    await t.test(`${runtime}: a server on a wildcard address registers an address of this machine`, async () => {
      const main = write(`
        import { createServer } from "node:http";
        import { connectService } from "${PROBE_CLIENT}";
        for (const host of ["port only", undefined, "0.0.0.0", "::", "::ffff:0.0.0.0"]) {
          const quorate = await connectService({ name: "wildcard", drainDelay: 0 });
          await quorate.serve(host === "port only" ? { port: 8080 } : createServer().listen(0, host));
          console.log(quorate.registration.address.replace(/^\\[|\\]?:\\d+$/g, ""));
          await quorate.close();
        }`);
      const env = { ...process.env, QUORATECTL_ENDPOINTS: store.endpoint };
      const hosts = (await mustRun(program!, [...args, main], { env })).stdout.trim().split("\n");
      const own = Object.values(networkInterfaces()).flatMap((list = []) => list.map(({ address }) => address));
      assert.deepEqual([hosts.length, hosts.filter((host) => !own.includes(host))], [5, []]);
    });
  });
}
