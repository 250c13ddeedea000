// One namespace setting in the client commands, the SDK and the sidecars, and isolation between namespaces under RBAC.
import assert from "node:assert/strict";
import { Resolver } from "node:dns/promises";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { Mutex, openSession, Registry } from "../../../../recipes/index.ts";
import { type Client, clientOptionsFromEnv, connect } from "../../../../sdk/index.ts";
import { resolveConfig } from "../../../../tools/cli/serve/resolve-config.ts";
import { freePorts } from "../../../support/free-ports.ts";
import { quorateTarget, type ServerUnderTest, targets } from "../../../support/server-under-test.ts";
import { waitFor } from "../../../support/wait.ts";
import { runInProcess, runQuorate } from "../run-program.ts";

const quorate = quorateTarget();
const denied = { code: "PERMISSION_DENIED" };

for (const target of targets()) {
  describe(`--namespace on ${target.name}`, () => {
    let server: ServerUnderTest;
    let root: Client;
    before(async () => {
      server = await target.start();
      root = await connect(server.endpoint);
    });
    after(async () => {
      await root.close();
      await server.dispose();
    });
    const run = (namespace: string, args: readonly string[], input = "") =>
      runInProcess(args, { input, env: { QUORATECTL_ENDPOINTS: server.endpoint, QUORATECTL_NAMESPACE: namespace } });
    async function must(namespace: string, args: readonly string[], input = ""): Promise<string> {
      const { status, stdout, stderr } = await run(namespace, args, input);
      assert.equal(status, 0, stderr);
      return stdout.toString();
    }
    const keysOf = async (prefix: string) => (await root.kv.keys({ prefix })).map(({ key }) => key);

    test("get, put, del and txn stay inside it, even for open ranges", async () => {
      for (const key of ["pro", "prod0", "production/a"]) await root.kv.put(key, "outside");
      assert.equal(await must("prod/", ["put", "a", "1"]), "OK\n");
      assert.equal(await must("prod/", ["put", "a", "2", "--prev-kv"]), "OK\na\n1\n");
      assert.equal(await must("prod/", ["txn"], 'value("a") = "2"\n\nput b 3\nget a\n\n\n'), "SUCCESS\n\nOK\n\na\n2\n");
      assert.deepEqual(await keysOf("prod/"), ["prod/a", "prod/b"]);
      for (const range of ["--prefix", "--from-key"])
        assert.equal(await must("prod/", ["get", "", range]), "a\n2\nb\n3\n");
      assert.equal(await must("prod/", ["del", "a", "--from-key", "--prev-kv"]), "2\na\n2\nb\n3\n");
      assert.deepEqual(await keysOf("pro"), ["pro", "prod0", "production/a"]);
      assert.match((await run("prod", ["del", "", "--prefix"])).stderr, /must end with a slash; use "prod\/"/);
    });

    test("history, explain, top and undo use relative keys", async () => {
      const { revision } = await root.kv.put("h/app/a", "old");
      for (const key of ["h/app/a", "h/", "app/a"]) await root.kv.put(key, "new");
      const { versions } = JSON.parse(await must("h/", ["history", "app/a"]));
      assert.equal(versions.length, 2);
      assert.equal(versions[0].attribution !== undefined, target.name === "quorate");
      assert.equal(JSON.parse(await must("h/", ["history", "app/a"])).versions.length, 2);
      const { prefixes } = JSON.parse(await must("h/", ["top", "--prefixes", "--limit=1"]));
      assert.equal(prefixes[0].prefix, "app/");
      const plan = `--plan-file=${join(server.dataDir, "plan")}`;
      const { command } = JSON.parse(await must("h/", ["undo", "--dry-run", "--prefix=", `--to=${revision}`, plan]));
      await must("other/", command.replace("''", "").split(" ").slice(1));
      assert.deepEqual([(await root.kv.get("h/app/a"))?.value, (await root.kv.get("app/a"))?.value], ["old", "new"]);
    });

    test("a lease with keys outside it is neither revoked nor renewed", async () => {
      const { id } = await root.lease.grant({ ttl: "60s" });
      for (const key of ["l/a", "lx"]) await root.kv.put(key, "", { leaseId: id });
      const hex = id.toString(16);
      assert.match(await must("l/", ["lease", "timetolive", hex, "--keys"]), /attached keys\(\[a\]\)/);
      assert.match(await must("l/", ["explain", "lease", hex]), /"lease.outside"/);
      for (const args of [["revoke"], ["keep-alive", "--once"]]) {
        assert.match((await run("l/", ["lease", ...args, hex])).stderr, /has keys outside the namespace l\//);
      }
      await root.kv.delete("lx");
      await must("l/", ["lease", "revoke", hex]);
      assert.deepEqual(await keysOf("l/"), []);
    });

    test("commands that change or copy the whole cluster fail in it", async () => {
      const grant = "role grant-permission r readwrite  --prefix";
      for (const line of [
        "compaction 1",
        "snapshot save x",
        "quota export",
        "quota set a --max-keys=1",
        grant,
        "check perf --auto-compact",
      ]) {
        const { status, stderr } = await run("n/", line.split(" "));
        assert.notEqual(status, 0, line);
        assert.match(stderr, /add --namespace=""/, line);
      }
      for (const line of ["defrag", "user add u:pw", "alarm disarm", "member remove 1"]) {
        const { stderr } = await run("", [...line.split(" "), "--namespace=n/"]);
        assert.match(stderr, /does not act within a namespace/, line);
      }
    });

    test("commands that report on the whole cluster accept it, and say that it does not limit them", async () => {
      const { id } = await root.lease.grant({ ttl: "60s" });
      await root.kv.put("elsewhere", "", { leaseId: id });
      const lists = ["alarm", "lease", "member", "role", "user"].map((noun) => `${noun} list`);
      const own = target.name === "quorate" ? ["quota list", "rate-limit list"] : [];
      for (const line of ["doctor", "endpoint status", "auth status", ...lists, ...own]) {
        const args = line.split(" ");
        const notice = `${line} covers the whole cluster, not only the namespace n/.\n`;
        for (const { stderr } of [await run("n/", args), await run("", [...args, "--namespace=n/"])])
          assert.equal(stderr, notice);
        assert.equal((await run("", args)).stderr, "", line);
      }
      assert.match(await must("n/", ["lease", "list"]), new RegExp(id.toString(16)));
      assert.match((await run("", ["doctor", "--namespace=n"])).stderr, /must end with a slash/);
    });

    test("lock and its program share it, and so does watch", async () => {
      const flags = [`--endpoints=${server.endpoint}`, "--namespace=w/"];
      const { revision } = await root.kv.put("job/outside", "");
      const locked = await runQuorate([...flags, "lock", "job", "--", "sh", "-c", "echo $QUORATECTL_NAMESPACE"]);
      assert.equal(locked.stdout.toString(), "w/\n");
      const watched = await runQuorate([...flags, "watch", "", "--prefix", `--rev=${revision}`, "--", "false"]);
      assert.match(watched.stdout.toString(), /^PUT\njob\/[\da-f]+\n/);
    });

    test("make-mirror copies between namespaces and deletes nothing outside them", async () => {
      for (const key of ["from/a", "to/old", "tokeep"]) await root.kv.put(key, "1");
      const args = [`--endpoints=${server.endpoint}`, "--namespace=from/", "make-mirror", server.endpoint, "--delete"];
      assert.match((await runInProcess(args)).stderr, /prefixes overlap/);
      let stop = (): void => undefined;
      const mirror = runQuorate([...args, "--dest-namespace=to/"], {
        onStart: (child) => (stop = () => void child.kill("SIGINT")),
      });
      await waitFor("the copy is complete", async () => (await keysOf("to")).join() === "to/a,tokeep").finally(() =>
        stop(),
      );
      await mirror;
    });
  });
}

test("with RBAC, a user of prod/ can neither read nor disturb production/", async (t) => {
  const server = await quorate.start({ args: ["--bcrypt-cost=4"] });
  t.after(() => server.dispose());
  await using root = await connect(server.endpoint);
  for (const name of ["root", "prod", "production"]) {
    await root.auth.users.add(name, "secret");
    await root.auth.roles.add(name);
    await root.auth.roles.grantPermission(name, "readwrite", { prefix: `${name}/` });
    await root.auth.users.grantRole(name, name);
  }
  await root.auth.enable();
  const envOf = (user: string, namespace: string) => ({
    QUORATECTL_ENDPOINTS: server.endpoint,
    QUORATECTL_USER: `${user}:secret`,
    QUORATECTL_NAMESPACE: namespace,
  });
  await using production = await connect(clientOptionsFromEnv({}, envOf("production", "production/")));
  await using own = await connect(clientOptionsFromEnv({}, envOf("prod", "prod/")));
  await using session = await openSession(production);
  await using lock = await new Mutex(production, "job", { session }).acquire();
  await using _registration = await new Registry(production).register({ service: "web", address: "10.0.0.1:80" });
  await using _sameName = await new Mutex(own, "job").acquire();
  assert.deepEqual(await new Registry(own).inspect("web"), []);

  await using intruder = own.clone({ namespace: "production/" });
  await assert.rejects(intruder.kv.get(lock.key), denied);
  await assert.rejects(intruder.kv.delete({ prefix: "" }), denied);
  await assert.rejects(intruder.watch({ prefix: "" }).next(), denied);
  await assert.rejects(new Mutex(intruder, "job").acquire(), denied);
  await assert.rejects(new Registry(intruder).register({ service: "web", address: "10.0.0.2:80" }), denied);
  await assert.rejects(own.lease.revoke(session.id), denied);
  await assert.rejects(own.raw.keepAliveOnce(session.id), denied);
  await assert.rejects(own.lease.timeToLive(session.id, { keys: true }), denied);
  await assert.rejects(own.lease.list(), denied);
  await assert.rejects(own.kv.put("a", "", { leaseId: session.id }), denied);
  await assert.rejects(own.kv.compact(own.revision), denied);
  const lists = ["service", "config", "job", "queue"].map((word) => `${word} list`);
  for (const line of ["history job --prefix", "top --prefixes", ...lists]) {
    const { status, stderr } = await runInProcess(line.split(" "), { env: envOf("prod", "production/") });
    assert.match(`${status} ${stderr}`, /^1 .*permission/s, line);
    assert.equal((await runInProcess(line.split(" "), { env: envOf("prod", "prod/") })).status, 0, line);
  }
  const explained = await runInProcess(["explain", "lock", "job"], { env: envOf("prod", "production/") });
  assert.match(
    explained.stdout.toString(),
    /--namespace='' --user=root role grant-permission prod read production\/job\/ --prefix/,
  );
  assert.equal((await production.kv.get(lock.key))?.leaseId, session.id);
});

test("a member's sidecars serve their namespace, and use no context", async (t) => {
  const [consolePort, dnsPort, httpPort] = await freePorts(3);
  const env = { XDG_CONFIG_HOME: mkdtempSync(join(tmpdir(), "quorate-test-")) };
  t.after(() => rmSync(env.XDG_CONFIG_HOME, { recursive: true }));
  await runInProcess(["context", "set", "other", "--endpoints=127.0.0.1:1"], { env });
  await runInProcess(["context", "use", "other"], { env });
  const server = await quorate.start({
    env: { ...env, QUORATECTL_CONTEXT: "other" },
    args: [
      ...["--console-write", `--console-addr=127.0.0.1:${consolePort}`, "--console-namespace=staging/"],
      ...[`--registry-dns-addr=127.0.0.1:${dnsPort}`, `--registry-http-addr=127.0.0.1:${httpPort}`],
      ...["--registry-namespace=staging/", "--registry-consul-kv-prefix=*"],
    ],
  });
  t.after(() => server.dispose());
  await using production = await connect({ endpoints: server.endpoint, namespace: "production/" });
  await using staging = production.clone({ namespace: "staging/" });
  await using _other = await new Registry(production).register({ service: "web", address: "10.0.0.1:80" });
  await using _own = await new Registry(staging).register({ service: "web", address: "10.0.0.2:80" });
  await using lock = await new Mutex(production, "job").acquire();
  await using _ownLock = await new Mutex(staging, "report").acquire();
  await staging.kv.put("color", "blue");

  const resolver = new Resolver({ timeout: 500, tries: 1 });
  resolver.setServers([`127.0.0.1:${dnsPort}`]);
  const resolve = () => resolver.resolve4("web.service.quorate").catch(() => []);
  await waitFor("DNS answers", async () => (await resolve()).length > 0);
  assert.deepEqual(await resolve(), ["10.0.0.2"]);
  const consul = async (path: string) => (await fetch(`http://127.0.0.1:${httpPort}/v1/${path}`)).text();
  assert.deepEqual(Object.keys(JSON.parse(await consul("catalog/services"))), ["web"]);
  assert.equal(await consul("kv/color?raw"), "blue");

  const api = async (path: string, body?: object): Promise<string> => {
    const headers = { "quorate-console": "page", "content-type": "application/json" };
    const request = body === undefined ? { headers } : { headers, method: "POST", body: JSON.stringify(body) };
    return (await fetch(`http://127.0.0.1:${consolePort}/ui/api/${path}`, request)).text();
  };
  await waitFor("the console responds", async () => (await api("session").catch(() => "")).includes('"staging/"'));
  assert.match(await api("keys/list?prefix="), /^\{"keys":\[\{"id":"[^"]*color"/);
  const locks = await api("coordination");
  assert.deepEqual([locks.includes('"report"'), locks.includes("job")], [true, false]);
  assert.match(await api(`leases/${lock.session.id.toString(16)}/revoke`, {}), /outside the namespace/);
  const grant = { do: "grant", role: "r", access: "read", scope: "all", path: "" };
  assert.match(await api("rbac", grant), /manages the namespace staging\//);
});

test("a sidecar namespace that is invalid or has no effect prevents startup", async () => {
  for (const flag of ["--console-namespace=prod", "--registry-namespace=prod/"]) {
    assert.equal((await resolveConfig([flag], {})).kind, "problems", flag);
  }
});
