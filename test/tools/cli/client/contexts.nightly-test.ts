// Contexts: their commands, their precedence, and the variable that selects one for commands and applications.
import assert from "node:assert/strict";
import { mkdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { clientOptionsFromEnv, connect } from "../../../../sdk/index.ts";
import { startTestServer } from "../../../../server/testing/index.ts";
import { connectToContext } from "../../../../tools/cli/client/connect.ts";
import { FlagValues } from "../../../../tools/cli/client/flag-values.ts";
import { globalFlags } from "../../../../tools/cli/client/global-flags.ts";
import { processIo } from "../../../../tools/cli/client/io.ts";
import { freePorts } from "../../../support/free-ports.ts";
import { quorateProgram } from "../../../support/paths.ts";
import { launch } from "../../../support/process.ts";
import { tempDir } from "../../../support/temp-dir.ts";
import { cleanEnvironment, runInProcess, runQuorate } from "../run-program.ts";

type Variables = { readonly [name: string]: string };

/** Returns a user with an empty configuration directory. Command lines are split at spaces. */
function createUser(t: TestContext) {
  const dir = tempDir(t);
  const env = { XDG_CONFIG_HOME: dir };
  async function run(line: string, more: Variables = {}, input = "") {
    const { status, stdout, stderr } = await runInProcess(line.split(" "), { env: { ...env, ...more }, input });
    assert.doesNotMatch(stdout + stderr, /hunter2|PRIVATE KEY/);
    return { status, stdout: stdout.toString(), stderr };
  }
  async function must(line: string, more: Variables = {}, input = "") {
    const result = await run(line, more, input);
    assert.equal(result.status, 0, `${line}: ${result.stderr}`);
    return result;
  }
  async function fails(line: string, message: RegExp, more: Variables = {}): Promise<void> {
    const { status, stderr } = await run(line, more);
    assert.match(stderr, message, line);
    assert.notEqual(status, 0, line);
  }
  return { dir, env, must, fails, pathOf: (name: string) => join(dir, "quorate", "contexts", `${name}.json`) };
}

test("set, use, list, show and delete manage private files and print no secret", async (t) => {
  const { must, fails, pathOf } = createUser(t);
  await fails("context set a", /requires --endpoints/, { QUORATECTL_ENDPOINTS: "a:1" });
  await fails("context set a --endpoints=a:1 --namespace=prod", /must end with a slash/);
  await fails("context set a --endpoints=a:1 --pki-dir=x", /does not accept --pki-dir/);
  await must("context set a --endpoints=a:1 --user=ann --prompt-password", {}, "hunter2\n");
  await must("context set a --namespace=x/");
  await must("context set b --endpoints=b:1 --auth-jwt-token=hunter2");
  assert.equal(statSync(pathOf("a")).mode & 0o777, 0o600);
  const stored = { version: 1, endpoints: ["http://a:1"], namespace: "x/", username: "ann" };
  assert.deepEqual(JSON.parse(readFileSync(pathOf("a"), "utf8")), { ...stored, password: "hunter2" });
  await fails("context set a --endpoints=b:1", /could go to another cluster/);
  await must("context set a --user=bob");
  assert.deepEqual(JSON.parse(readFileSync(pathOf("a"), "utf8")), { ...stored, username: "bob" });

  await fails("context use c", /does not exist/);
  await fails("context delete ../a", /invalid context name/);
  assert.match((await must("context use b", { ETCDCTL_ENDPOINTS: "c:1" })).stderr, /ETCDCTL_ENDPOINTS is set/);
  assert.match((await must("context list -w table")).stdout, /\* +│ b /);
  assert.match((await must("context show -w simple")).stdout, /^name: b\n.*token: \(hidden\)\n$/s);
  await must("context delete b");
  await fails("context show", /no context is in use/);

  for (const text of ['{"password": hunter2}', '{"version":2}', JSON.stringify({ ...stored, extra: "hunter2" })]) {
    writeFileSync(pathOf("a"), text);
    await fails("get k --context=a", /^Error: failed to read context a: /);
    await fails("get k", /not its contents/, { QUORATECTL_CONTEXT: text });
  }
});

test("flags override variables, which override the current context, and credentials stay with their cluster", async (t) => {
  const { env, must, fails, pathOf } = createUser(t);
  await using one = await startTestServer();
  await using two = await startTestServer();
  await using root = await connect(one.clientOptions);
  await root.auth.users.add("root", "hunter2");
  await root.auth.roles.add("root");
  await root.auth.users.grantRole("root", "root");
  await root.auth.enable();
  await must(`context set one --endpoints=${one.endpoint} --user=root:hunter2 --namespace=a/`);
  await must(`context set two --endpoints=${two.endpoint} --namespace=b/`);
  await must("context use one");

  assert.deepEqual(await must("put k 1"), {
    status: 0,
    stdout: "OK\n",
    stderr: `Context: one (${one.endpoint}; namespace a/)\n`,
  });
  await must("put k 2", { QUORATECTL_CONTEXT: pathOf("two") });
  assert.deepEqual(await must("get a/k --namespace="), { status: 0, stdout: "a/k\n1\n", stderr: "" });
  const others = {
    QUORATECTL_CONTEXT: "one",
    ETCDCTL_ENDPOINTS: one.endpoint,
    ETCDCTL_USER: "x:y",
    QUORATECTL_NAMESPACE: "c/",
  };
  assert.equal((await must("get k --context=two", others)).stdout, "k\n2\n");
  assert.equal((await must("get k", { QUORATECTL_NAMESPACE: "c/" })).stdout, "");
  assert.equal((await must(`get k --endpoints=${one.endpoint.slice("http://".length)}`)).stdout, "k\n1\n");
  assert.match((await must("user add x:y")).stderr, /whole cluster/);
  await fails("get k --user=x:y", /permission denied/);
  await fails("get k", /user name is empty/, { QUORATECTL_ENDPOINTS: one.endpoint });
  assert.match(
    (await must(`put k 3 --endpoints=${two.endpoint}`)).stderr,
    /one is not used, because --endpoints is set/,
  );
  await fails(`get k --context=one --endpoints=${two.endpoint}`, /names an endpoint that is not one of/);
  await fails("get k", /ETCDCTL_ENDPOINTS names/, { QUORATECTL_CONTEXT: "one", ETCDCTL_ENDPOINTS: two.endpoint });
  for (const flag of ["--insecure-skip-tls-verify", "--discovery-srv=example.com", "--pki-dir=x"]) {
    await fails(`get k --context=one ${flag}`, /is also set/);
  }
  await fails("registry serve", /does not use the current context/);
  await fails("version --context=one", /does not use a context/);

  const flags = new FlagValues(globalFlags, new Map([["namespace", ["c/"]]]), {}, []);
  await using second = await connectToContext("one", flags, { ...processIo(), environment: { ...env, ...others } });
  assert.equal((await second.kv.get("k"))?.value, "1");

  const printEnv = async (...more: string[]) => {
    const args = [
      "lock",
      "l",
      ...more,
      "--",
      "sh",
      "-c",
      "env | grep -E '^(QUORATE|ETCD)CTL_' | grep -v TIMEOUT | sort",
    ];
    return (await runQuorate(args, { env: { ...env, ...others } })).stdout.toString();
  };
  const inherited = `QUORATECTL_ENDPOINTS=${one.endpoint}\nQUORATECTL_NAMESPACE=a/\n`;
  assert.equal(await printEnv("--context=one"), inherited);
  assert.equal(
    await printEnv("--context=one", "--pass-env=QUORATECTL_CONTEXT"),
    `QUORATECTL_CONTEXT=${pathOf("one")}\n${inherited}`,
  );
});

test("the SDK uses only the context that QUORATECTL_CONTEXT selects", async (t) => {
  const { env, must } = createUser(t);
  await must("context set a --endpoints=a:1,a:2 --user=ann --namespace=x/");
  await must("context use a");
  assert.deepEqual(clientOptionsFromEnv({}, env), { endpoints: ["127.0.0.1:2379"] });
  const selected = { ...env, QUORATECTL_CONTEXT: "a" };
  assert.throws(() => clientOptionsFromEnv({}, selected), /it has no password/);
  assert.deepEqual(clientOptionsFromEnv({}, { ...selected, QUORATECTL_PASSWORD: "p", ETCDCTL_ENDPOINTS: "a:2" }), {
    endpoints: ["http://a:2"],
    credentials: { username: "ann", password: "p" },
    namespace: "x/",
  });
});

test("a context with inline PEM is self-contained, and never gains the local member's root certificate", async (t) => {
  const { dir, env, must, fails, pathOf } = createUser(t);
  const [clientUrl, peerUrl] = (await freePorts(2)).map((port) => `https://127.0.0.1:${port}`);
  const urls = [`--listen-client-urls=${clientUrl}`, `--advertise-client-urls=${clientUrl}`];
  urls.push(`--listen-peer-urls=${peerUrl}`, `--initial-advertise-peer-urls=${peerUrl}`);
  const cwd = join(dir, "member");
  mkdirSync(cwd);
  const member = launch(process.execPath, [quorateProgram, "init", "--data-dir=data", ...urls], {
    cwd,
    env: { ...cleanEnvironment(), ...env },
  });
  try {
    await member.waitForOutput("recovery key");
    assert.doesNotMatch(member.output, /qrk1/, "redirected output must not contain the recovery key");
    for (const line of ["user add app --no-password", "role add app", "user grant-role app app"]) await must(line);
    await must("role grant-permission app readwrite staging/ --prefix");
    const out = join(dir, "app");
    await must(`cert issue app --output=${out}`);
    const cluster = `--endpoints=${clientUrl} --cacert=${out}/ca.pem`;
    await must(`context set app ${cluster} --cert=${out}/cert.pem --key=${out}/key.pem --namespace=staging/`);
    await must("put k 1 --context=app");
    await must("context set app --embed-certs");
    rmSync(out, { recursive: true });
    assert.equal((await must("context use app")).stderr, "");
    assert.equal((await must("get k")).stdout, "k\n1\n");
    await fails("get k --namespace=", /permission denied/);
    assert.equal((await must("get staging/k --context=")).stdout, "staging/k\n1\n");
    await using client = await connect(clientOptionsFromEnv({}, { QUORATECTL_CONTEXT: pathOf("app") }));
    assert.equal((await client.kv.get("k"))?.value, "1");
  } finally {
    await member.kill("SIGKILL");
  }
});
