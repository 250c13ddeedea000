// Builds the application of docs/guide/nextjs.md with Next.js, and runs its standalone output through restarts of the
// store and a deploy. Next.js bundles one copy of the client package for `instrumentation.ts` and another for the route.
// The shutdown does not use `NEXT_MANUAL_SIG_HANDLE`, which gives no access to the server or pending `after` callbacks.
import assert from "node:assert/strict";
import { cpSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { request } from "node:http";
import { dirname, join } from "node:path";
import { json } from "node:stream/consumers";
import { type TestContext, test } from "node:test";
import { Mutex, Registry } from "../../../recipes/index.ts";
import { connect } from "../../../sdk/index.ts";
import { compareRelays, startRelayedBackend } from "../../recipes/registry/calls/relays.ts";
import { isRefused } from "../../recipes/support.ts";
import { clientPackageDir } from "../../support/built.ts";
import { freePorts } from "../../support/free-ports.ts";
import { installPackages } from "../../support/npm-packages.ts";
import { repositoryRoot } from "../../support/paths.ts";
import { launchNode, mustRun } from "../../support/process.ts";
import { quorateTarget } from "../../support/server-under-test.ts";
import { waitFor } from "../../support/wait.ts";

const packages = [
  ...["next@16.5.3", "react@19.3.1", "react-dom@19.3.1"],
  ...["typescript@7.1.2", "@types/react@19.3.5", "@types/node@26.6.13"],
];

/** Returns the response of a backend, which it gets by name or with the global fetch. */
const relayRoute = `
export async function GET(request, { params }) {
  const { side, use, name } = await params;
  const origin = side === "name" ? "http://backend" : new URL(request.url).searchParams.get("origin");
  const response = await (side === "name" ? quorate.fetch : fetch)(origin + "/" + name);
  if (use === "cloned") return response.clone();
  return use === "wrapped" ? new Response(response.body, response) : response;
}
`;

/** Copies a package into the project, with the installed versions of its dependencies. */
function copyPackage(from: string, name: string, project: string): void {
  const to = join(project, "node_modules", name);
  if (existsSync(to)) return;
  cpSync(from, to, { recursive: true });
  const { dependencies = {} } = JSON.parse(readFileSync(join(from, "package.json"), "utf8"));
  for (const dependency of Object.keys(dependencies)) {
    if (existsSync(join(from, "node_modules", dependency)) || dependency.startsWith("@types/")) continue;
    copyPackage(join(repositoryRoot, "node_modules", dependency), dependency, project);
  }
}

/** Builds the page's files, and returns the path of the standalone server. */
async function build(t: TestContext): Promise<string> {
  const root = await installPackages(packages);
  // The bundler follows no link out of the root, so the project is inside the installation.
  const project = mkdtempSync(join(root, "project-"));
  t.after(() => rmSync(project, { recursive: true, force: true }));
  const page = readFileSync(join(repositoryRoot, "docs", "guide", "nextjs.md"), "utf8");
  const files = [...page.matchAll(/`([^`\n]+)`:\n\n```\w+\n(.*?)^```$/gms)];
  assert.equal(files.length, page.match(/^```\w+$/gm)!.length, "every code block of the page is a file");
  for (const [, path = "", code = ""] of [...files, ["", "app/relay/[side]/[use]/[name]/route.js", relayRoute]]) {
    mkdirSync(dirname(join(project, path)), { recursive: true });
    writeFileSync(join(project, path), code);
  }
  writeFileSync(join(project, "package.json"), "{}");
  copyPackage(clientPackageDir, "quorate-client", project);
  const env = { ...process.env, NEXT_TELEMETRY_DISABLED: "1" };
  const next = join(root, "node_modules", "next", "dist", "bin", "next");
  const { output } = await mustRun(process.execPath, [next, "build"], { cwd: project, env, timeoutMs: 600_000 });
  assert.doesNotMatch(output, /warning/i);
  return join(project, ".next", "standalone", project.slice(root.length), "server.js");
}

test("a Next.js application survives restarts of the store and a deploy with a long request", async (t) => {
  const program = await build(t);
  await using store = await quorateTarget().start();
  await using client = await connect(store.endpoint);
  const registry = new Registry(client);
  const start = async () => {
    const [port] = (await freePorts(1)) as [number];
    const address = { PORT: String(port), HOSTNAME: "127.0.0.1", QUORATECTL_ADVERTISE_ADDRESS: "127.0.0.1" };
    const app = launchNode([program], { env: { ...process.env, ...address, QUORATECTL_ENDPOINTS: store.endpoint } });
    t.after(() => app.kill());
    const isRegistered = async () =>
      (await registry.inspect("web")).some(({ address }) => address.endsWith(`:${port}`));
    await waitFor("the instance registers", async () => !app.isRunning || (await isRegistered()), 120_000);
    assert(app.isRunning, app.output);
    return { app, port };
  };
  const old = await start();

  using backend = await startRelayedBackend();
  await registry.register({ service: "backend", address: backend.address });
  await compareRelays(
    ["returned", "cloned", "wrapped"],
    (side, use, name) => `http://127.0.0.1:${old.port}/relay/${side}/${use}/${name}?origin=http://${backend.address}`,
  );

  await using fetch = registry.createFetch();
  const versions: number[] = [];
  const failures: string[] = [];
  let isStopped = false;
  t.after(() => (isStopped = true));
  const callers = Array.from({ length: 4 }, async () => {
    while (!isStopped && failures.length === 0) {
      try {
        const signal = AbortSignal.timeout(120_000);
        const response = await fetch("http://web/reports/daily", { method: "POST", body: "text", signal });
        assert.equal(response.status, 200);
        versions.push(((await response.json()) as { version: number }).version);
      } catch (error) {
        failures.push(String(error));
      }
    }
  });
  const makesProgress = async (): Promise<void> => {
    const target = versions.length + 20;
    await waitFor("calls succeed", () => versions.length >= target || failures.length > 0, 120_000);
    assert.deepEqual(failures, [], old.app.output);
  };
  await makesProgress();
  for (let restart = 0; restart < 5; restart++) {
    await store.kill();
    await store.start();
    await makesProgress();
  }

  // The route holds its lock until the request's body is complete.
  const long = request(`http://127.0.0.1:${old.port}/reports/long`, { method: "POST", agent: false });
  const response = new Promise((resolve, reject) =>
    long.on("response", (body) => resolve(json(body))).on("error", reject),
  );
  long.write("first ");
  const lock = new Mutex(client, "locks/reports/long");
  await waitFor("the long request holds its lock", async () => (await lock.inspect()).holder !== undefined, 60_000);
  const replacement = await start();
  old.app.signal("SIGTERM");
  await waitFor("the old instance deregisters", async () => (await registry.inspect("web")).length === 1, 60_000);
  await makesProgress();
  // The drain waits for the lock's callback, so Next.js has not received the signal yet.
  assert.notEqual((await lock.inspect()).holder, undefined);
  assert.equal(await isRefused(old.port), false);
  long.end("last");
  assert.deepEqual(await response, { version: 1, length: 10 });
  assert.deepEqual(await old.app.closed, [143, null], old.app.output);
  assert.doesNotMatch(old.app.output, /QuorateShutdownWarning: (?!shutdown is still waiting)/);
  await makesProgress();

  isStopped = true;
  await Promise.all(callers);
  assert.deepEqual(failures, []);
  assert.deepEqual(
    versions.toSorted((a, b) => a - b),
    versions.map((_, index) => index + 1),
  );
  assert.equal(await client.kv.count({ prefix: "locks/" }), 0);
  replacement.app.signal("SIGTERM");
  assert.deepEqual(await replacement.app.closed, [143, null], replacement.app.output);
});
