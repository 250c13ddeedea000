// Runs etcd's clients for Python and Go with the credentials that the commands of docs/guide/python-and-go.md export.
import assert from "node:assert/strict";
import { cpSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { Mutex, Registry } from "../../../recipes/index.ts";
import { connect } from "../../../sdk/index.ts";
import { caFileOf, leafFileOf } from "../../../server/pki/pki-paths.ts";
import { blockWith } from "../../e2e/guide/js-examples.ts";
import { quorateProgram } from "../../support/paths.ts";
import { launch, mustRun } from "../../support/process.ts";
import { requires } from "../../support/requirements.ts";
import { SecureCluster } from "../../support/secure-cluster.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { waitFor } from "../../support/wait.ts";
import { cleanEnvironment, longTimeouts } from "../../tools/cli/run-program.ts";
import { pythonWith, sources } from "./prepare.ts";

const block = (part: string): string => blockWith("python-and-go.md", part);
const shellArgs = (commands: string): string[] => [
  "-ec",
  `quorate() { "${process.execPath}" "${quorateProgram}" "$@"; }\n${commands}`,
];
const timeoutMs = 120_000;

/** Starts `cluster`, and creates an application on it. */
async function createApplication(t: TestContext, cluster: SecureCluster) {
  await cluster.start(1, []);
  const pkiDir = join(cluster.dir, "m1", "pki");
  const cwd = tempDir(t);
  const env = { ...cleanEnvironment(), ...longTimeouts };
  const runOnMember = (commands: string) =>
    mustRun("bash", shellArgs(commands), { cwd, env: { ...env, QUORATECTL_PKI_DIR: pkiDir }, timeoutMs });
  await runOnMember(
    "quorate --namespace staging/ app create reports --calls billing --locks locks/report --plain-config config/reports",
  );
  await runOnMember("quorate --namespace staging/ put config/reports/level info");
  return { pkiDir, cwd, env, runOnMember };
}

async function runExample(t: TestContext, command: string, address: string): Promise<void> {
  await using cluster = new SecureCluster();
  const { pkiDir, cwd, env, runOnMember } = await createApplication(t, cluster);
  const root = leafFileOf(pkiDir, "root");
  const tls = { caFile: caFileOf(pkiDir, "client"), certFile: root, keyFile: root };
  await using client = await connect({
    endpoints: cluster.endpoints,
    tls,
    namespace: "staging/",
    requestTimeout: "30s",
  });
  const registry = new Registry(client);
  await using _billing = await registry.register({ service: "billing", address: "10.0.0.1:80" });
  await client.kv.put("services/billing/.registry/reserved", "not an instance");
  const mutex = new Mutex(client, "locks/report");
  const held = await mutex.acquire({ timeout: timeoutMs });

  // Only the context file is available here, and not the member's directory.
  await using program = launch("bash", shellArgs(`${block("cert export")}exec ${command}`), { cwd, env });
  const lockKeys = (): Promise<number> => client.kv.count({ prefix: "locks/report/" });
  await program.waitForOutput("billing is at 10.0.0.1:80\n", timeoutMs);
  await waitFor("the program waits for the lock", async () => (await lockKeys()) === 2, timeoutMs);
  await using reports = await registry.resolve("reports");
  assert.deepEqual(
    reports.endpoints.map((instance) => instance.address),
    [address],
  );
  assert.doesNotMatch(program.stdout, /holding/);

  await held.release();
  await program.waitForOutput("level is info\n", timeoutMs);
  assert.equal(await lockKeys(), 0);
  await client.kv.put("config/reports/level", "debug");
  // Less than the interval at which Python reads the key without an event.
  await program.waitForOutput("level is debug\n", 25_000);
  assert.equal(
    program.stdout.slice(program.stdout.indexOf("billing is")),
    "billing is at 10.0.0.1:80\nholding the lock\nlevel is info\nlevel is debug\n",
  );

  // The revocation closes the program's connections, so it must load the new key.
  const replaceKey = [
    "quorate --namespace staging/ app reissue reports",
    block("cert export").split("\n")[0],
    "quorate --namespace staging/ app revoke reports --keep staging-reports.context.json",
  ];
  await runOnMember(replaceKey.join("\n"));
  await client.kv.put("config/reports/level", "warn");
  await program.waitForOutput("level is warn\n", timeoutMs);

  const instance = await client.kv.get(`services/reports/${address}`);
  await client.lease.revoke(instance!.leaseId);
  await waitFor("the program exits", () => !program.isRunning, timeoutMs);
  assert.match(program.stderr, /lost the lease/);
}

function pythonCommand(t: TestContext, source: string): string {
  const file = join(tempDir(t), "main.py");
  writeFileSync(file, source);
  return `"${pythonWith("etcd3gw")}" -u "${file}"`;
}

async function goCommand(t: TestContext, source: string): Promise<string> {
  const cwd = join(tempDir(t), "module");
  mkdirSync(cwd);
  // The suite's module pins the versions.
  for (const file of ["go.mod", "go.sum"]) cpSync(join(sources, "go", file), join(cwd, file));
  writeFileSync(join(cwd, "main.go"), source);
  await mustRun("go", ["build", "-o", "program", "."], { cwd, timeoutMs: 900_000 });
  return `"${join(cwd, "program")}"`;
}

const [python, go] = ["main.py", "main.go"].map((name) =>
  readFileSync(join(import.meta.dirname, "exported-credentials", name), "utf8"),
) as [string, string];

test("etcd3gw works with exported credentials", requires("python3"), async (t) => {
  await runExample(t, pythonCommand(t, python), "10.0.0.7:8080");
});

test("etcd's Go client works with exported credentials", requires("go"), async (t) => {
  await runExample(t, await goCommand(t, go), "10.0.0.8:8080");
});
