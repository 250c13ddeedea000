// Real hosts and libraries that handle signals.
import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { type TestContext, test } from "node:test";
import { connect } from "../../../sdk/index.ts";
import { freePorts } from "../../support/free-ports.ts";
import { installPackages } from "../../support/npm-packages.ts";
import { repositoryRoot } from "../../support/paths.ts";
import { launch, launchNode, mustRun } from "../../support/process.ts";
import { quorateTarget } from "../../support/server-under-test.ts";
import { compare, probeUrl } from "./comparison.ts";
import { express, type Program, packages, programs } from "./programs.ts";

const root = await installPackages(packages);
const binOf = (name: string): string => join(root, "node_modules", ".bin", name);

/** Returns the path of the program's main file. */
async function build(t: TestContext, { files, builder, main = "app.js" }: Program): Promise<string> {
  const project = mkdtempSync(join(root, "project-"));
  t.after(() => rmSync(project, { recursive: true, force: true }));
  for (const [path, text] of Object.entries({ ...files, "package.json": '{ "type": "module" }' })) {
    mkdirSync(dirname(join(project, path)), { recursive: true });
    writeFileSync(join(project, path), text);
  }
  const env = { ...process.env, NEXT_TELEMETRY_DISABLED: "1" };
  if (builder) await mustRun(process.execPath, [binOf(builder), "build"], { cwd: project, env, timeoutMs: 600_000 });
  return join(project, main.replace("PROJECT", basename(project)));
}

test("real programs", async (t) => {
  await using server = await quorateTarget().start();
  await using client = await connect(server.endpoint);
  const cluster = { endpoint: server.endpoint, client };
  const REDIS_PORT = String((await freePorts(1))[0]);
  await using redis = launch("redis-server", ["--bind", "127.0.0.1", "--port", REDIS_PORT, "--save", ""]);
  await redis.waitForOutput("Ready to accept");
  const env = { REDIS_PORT, HOST: "127.0.0.1", HOSTNAME: "127.0.0.1", NODE_ENV: "production" };

  const commandOf = async (t: TestContext, program: Program) => [
    process.execPath,
    "--import",
    probeUrl,
    await build(t, program),
  ];

  for (const [name, program] of Object.entries(programs)) {
    await t.test(`${name} stops as it does without Quorate`, async (t) =>
      compare(cluster, { command: await commandOf(t, program), env, cannotClose: program.cannotClose ?? false }),
    );
  }

  await t.test("a program whose only listener is signal-exit stops as it does without Quorate", async (t) => {
    const program = express('import { onExit } from "signal-exit"; onExit(() => {});', '{ exitOn: ["SIGTERM"] }');
    await compare(cluster, { command: await commandOf(t, program), env, needsExitOn: true });
  });

  await t.test("a process that nodemon restarts gets its locks back", async (t) => {
    const main = await build(t, express("", '{ exitOn: ["SIGTERM"] }'));
    const PROBE = JSON.stringify({ use: "documented", name: "restarted", background: "leader" });
    const env = { ...process.env, PROBE, PORT: "0", QUORATECTL_ENDPOINTS: server.endpoint, NO_UPDATE_NOTIFIER: "1" };
    const args = [binOf("nodemon"), "--signal", "SIGTERM", "--exec", `${process.execPath} --import ${probeUrl}`, main];
    await using nodemon = launchNode(args, { env, cwd: dirname(main), detached: true, stopSignal: "SIGKILL" });
    await nodemon.waitForOutput("probe: started", 60_000);
    writeFileSync(main, readFileSync(main));
    await nodemon.waitForOutput(/probe: started.*probe: started/s, 60_000);
    assert.doesNotMatch(nodemon.output, /crashed/);
  });
});

test("the guide lists every program", () => {
  const page = readFileSync(join(repositoryRoot, "docs", "guide", "existing-applications.md"), "utf8");
  const rows = page.match(/^\|.*/gm)!.join("\n");
  for (const name of Object.keys(programs)) assert(rows.includes(name), name);
});
