// Everything that takes a namespace refuses one that ends in a letter or digit, and reaches its keys with the explicit option.
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { connectService } from "../../../../recipes/index.ts";
import { type Client, type ClientOptions, clientOptionsFromEnv, connect } from "../../../../sdk/index.ts";
import { loadCommands } from "../../../../tools/cli/client/command-description.ts";
import { commandTable } from "../../../../tools/cli/client/commands-table.ts";
import { scopeOf } from "../../../../tools/cli/client/scope.ts";
import { resolveConfig } from "../../../../tools/cli/serve/resolve-config.ts";
import { quorateTarget } from "../../../support/server-under-test.ts";
import { tempDir } from "../../../support/temp-dir.ts";
import { runInProcess } from "../run-program.ts";

const server = await quorateTarget().start();
const { endpoint: endpoints } = server;
const root = await connect(endpoints);
after(async () => {
  await root.close();
  await server[Symbol.asyncDispose]();
});

const allow = "--allow-unterminated-namespace";
const run = (line: string, env = {}) => runInProcess([`--endpoints=${endpoints}`, ...line.split(" ")], { env });

type Options = Pick<ClientOptions, "namespace" | "allowUnterminatedNamespace">;
type Opened = AsyncDisposable & { readonly client: Client };
const opened = (client: Client): Opened => ({ client, [Symbol.asyncDispose]: () => client.close() });

const openers: { readonly [name: string]: (options: Options) => Promise<Opened> } = {
  connect: async (options) => opened(await connect({ endpoints, ...options })),
  clone: async (options) => opened(root.clone(options)),
  "clientOptionsFromEnv with options": async (options) =>
    opened(await connect(clientOptionsFromEnv({ endpoints, ...options }, {}))),
  connectService: (options) => connectService({ name: "shop", connection: { endpoints, ...options } }),
};

for (const [name, open] of Object.entries(openers)) {
  test(`${name} needs the option for a namespace that ends in a letter or digit`, async () => {
    for (const text of ["prod", "eu/prod", "tenant1", "生产", "cafe\u0301", "𝒜"]) {
      await root.kv.put(`${text}key`, text);
      for (const namespace of [text, Buffer.from(text)]) {
        const message = new RegExp(`use "${text}/" for new data, or set allowUnterminatedNamespace: true`);
        const refused = async () => (await open({ namespace }))[Symbol.asyncDispose]();
        await assert.rejects(refused, { code: "INVALID_ARGUMENT", message });
      }
      await using allowed = await open({ namespace: text, allowUnterminatedNamespace: true });
      await using clone = allowed.client.clone();
      for (const { kv } of [allowed.client, clone]) assert.equal((await kv.get("key"))?.value, text);
    }
    for (const namespace of ["", "prod/", "prod:", "prod-", "prod.", "prod_", Buffer.of(0x61, 0xff)]) {
      await using accepted = await open({ namespace });
      assert.equal(accepted.client.namespace, Buffer.from(namespace).toString());
    }
  });
}

test("the variables need the option too", async () => {
  await root.kv.put("prodkey", "prod");
  const env = { QUORATECTL_ENDPOINTS: endpoints, QUORATECTL_NAMESPACE: "prod" };
  assert.throws(
    () => clientOptionsFromEnv({}, env),
    /"prod\/" for new data.*QUORATECTL_ALLOW_UNTERMINATED_NAMESPACE=true/,
  );
  const allowed = { ...env, QUORATECTL_ALLOW_UNTERMINATED_NAMESPACE: "true" };
  assert.throws(() => clientOptionsFromEnv({ allowUnterminatedNamespace: false }, allowed), /invalid namespace/);
  for (const options of [
    clientOptionsFromEnv({}, allowed),
    clientOptionsFromEnv({ allowUnterminatedNamespace: true }, env),
  ]) {
    await using client = await connect(options);
    assert.equal((await client.kv.get("key"))?.value, "prod");
  }
  assert.equal(String((await run("get key", allowed)).stdout), "key\nprod\n");
});

test("every command that acts in a namespace refuses it, and names the flag", async () => {
  const names = (await loadCommands(commandTable)).filter(({ isStandalone }) => !isStandalone).map(({ name }) => name);
  for (const name of names.filter((each) => scopeOf(each) === "namespaced")) {
    const { status, stderr } = await run(`${name} --namespace=prod`);
    assert.match(
      stderr,
      name.startsWith("app ")
        ? /use "prod\/", which selects other keys\n/
        : new RegExp(`"prod/" for new data.*${allow}`),
      name,
    );
    assert.equal(status, 1, name);
  }
  assert.match((await run("make-mirror 127.0.0.1:1 --dest-namespace=prod")).stderr, new RegExp(allow));
  // The address is invalid, so a proxy that accepts the namespace ends too.
  const proxy = ["grpc-proxy", "start", "--listen-addr=none", "--namespace=prod"];
  assert.match((await runInProcess(proxy)).stderr, new RegExp(`"prod/" for new data.*${allow}`));
  for (const flag of [allow, "--namespace=prod:"])
    assert.match((await runInProcess([...proxy, flag])).stderr, /--listen-addr/);
});

test("with the flag, a command reaches the keys, and passes the flag on to its program", async () => {
  await root.kv.put("prodkey", "prod");
  assert.equal(String((await run(`get key --namespace=prod ${allow}`)).stdout), "key\nprod\n");
  const script = "process.exit(process.env.QUORATECTL_ALLOW_UNTERMINATED_NAMESPACE==='true'?42:0)";
  const args = [
    `--endpoints=${endpoints}`,
    "lock",
    "l",
    "--namespace=prod",
    allow,
    "--",
    process.execPath,
    "-e",
    script,
  ];
  assert.equal((await runInProcess(args)).status, 42);
});

test("no application or context is created in such a namespace", async (t) => {
  const dir = tempDir(t);
  for (const line of [`app create api --output=${dir}/api.json`, "app list", `context set ${dir}/context.json`])
    assert.notEqual((await run(`${line} --namespace=prod ${allow}`)).status, 0, line);
  assert.deepEqual((await root.auth.users.list()).users, []);
});

test("a member needs the flag for the namespace of a sidecar, and passes it on", async () => {
  for (const flags of [
    ["--console-namespace=prod"],
    ["--registry-namespace=prod", "--registry-dns-addr=127.0.0.1:8600"],
  ]) {
    const refused = await resolveConfig(flags, {});
    assert(refused.kind === "problems");
    assert.match(refused.problems[0]!.expected, new RegExp(allow));
    const allowed = await resolveConfig([...flags, allow], {});
    assert(allowed.kind === "config");
    assert(allowed.config.sidecars[0]!.flags.includes(`${allow}=true`));
  }
});
