// `quorate config`: publishing, inspecting and rolling back releases, with auth enabled.
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { z } from "zod";
import { loadConfig, type ReleaseInfo, type ReleaseStatus, releaseSource } from "../../../../recipes/index.ts";
import { targets } from "../../../support/server-under-test.ts";
import { tempDir } from "../../../support/temp-dir.ts";
import { runInProcess } from "../run-program.ts";
import { type ConfigCluster, startConfigCluster } from "./config-cluster.ts";

/** JSON Schema cannot express the refinement, so only a running instance rejects 13. */
const schema = z.object({ limit: z.number().refine((limit) => limit !== 13, "unlucky") });
const logger = { debug() {}, info() {}, warn() {}, error() {} };

const keygen = async (): Promise<string> => (await runInProcess(["config", "keygen"])).stdout.toString().trim();

for (const target of targets()) {
  describe(target.name, () => {
    let cluster: ConfigCluster;
    before(async () => {
      cluster = await startConfigCluster(target, [
        "canary",
        "killed",
        "manual",
        "default",
        "fallback",
        "crashing",
        "wide",
        "unattended",
      ]);
    });
    after(() => cluster.close());

    const startInstance = (name: string, instance: string) =>
      loadConfig({
        schema,
        logger,
        sources: [releaseSource(cluster.app, name, { instance, labels: { id: instance }, required: false })],
      });

    test("publishes YAML and JSON, shows differences and history, and rolls back", async (t) => {
      const { json, run, publish } = cluster;
      const name = "config/basic";
      const file = join(tempDir(t), "values.yaml");
      writeFileSync(file, "http:\n  port: 8080\nhosts: [a, b]\n");
      assert.deepEqual(await json(["publish", name, file, "--create", "-m", "first \u001b[2J"]), {
        state: "released",
        version: 1,
        stableVersion: 1,
      });
      assert.equal((await json(["publish", name, file]))["state"], "unchanged");
      const diff = await run("deploy", ["diff", name, "-", "-w", "simple"], { input: '{"http":{"port":81}}' });
      assert.equal(diff.stdout, '- http.port: 8080\n+ http.port: 81\n- hosts: ["a","b"]\n');
      assert.equal((await publish(name, { http: { port: 81 } }, ["--base-version=1"])).status, 0);
      assert.equal((await publish(name, { http: { port: 82 } }, ["--base-version=1"])).status, 7);
      assert.equal((await publish(name, { http: { port: 82 } }, ["--base-version=0"])).status, 7);
      assert.equal(await json(["get", name, "http.port"]), 81);
      assert.equal((await run("deploy", ["get", name, "-w=simple"])).stdout, "# version 2\nhttp:\n  port: 81\n");
      assert.match((await run("deploy", ["diff", name, "--to=1", "-w=simple"])).stdout, /^\+ http.port: 8080$/m);

      assert.equal((await json(["rollback", name, "-m", "wrong port"]))["stableVersion"], 3);
      assert.deepEqual(await json(["get", name]), await json(["get", name, "--version=1"]));
      const history = await json<ReleaseInfo[]>(["history", name]);
      assert.deepEqual(
        history.map(({ version, state, author }) => `${version} ${state} ${author}`),
        ["3 released deploy", "2 rolledBack deploy", "1 released deploy"],
      );
      const { stdout: table } = await run("deploy", ["history", name, "-w=table"]);
      assert(table.includes("first \\x1b[2J") && table.includes("Version 2 was rolled back: wrong port"), table);
      assert.match((await run("deploy", ["list", "config/", "-w=table"])).stdout, /│ config\/basic │ +3 │/);
    });

    test("invalid arguments and missing permissions publish nothing", async () => {
      const name = "config/never";
      const cases: readonly (readonly [args: readonly string[], input: string, status: number, message: RegExp])[] = [
        [[], "", 3, /stdin: it is empty/],
        [[], "a: [hunter2", 3, /^(?!.*hunter2).*failed to parse stdin/s],
        [
          [],
          "pwd: 000415\nversion: 1.10\ncommit: 1234e56",
          3,
          /pwd: .*quote it.*; version: .*; commit: \D*as 007 becomes 7\D*$/,
        ],
        [["--create=false"], "a: 1", 1, /it has no release.*--create/],
        [[], "[1]", 3, /failed to parse stdin/],
        [["--canary-instances="], "a: 1", 128, /--canary-instances: the value is empty/],
        [["--canary-percent=0"], "a: 1", 128, /above 0 and at most 100/],
        [["--canary-labels=eu"], "a: 1", 128, /expected name=value/],
        [["--canary-labels=a=b", "--canary-percent=1"], "a: 1", 128, /mutually exclusive/],
        [["--canary-percent=10"], "a: 1", 7, /instance/],
        [["--timeout=1s", "--wait=false"], "a: 1", 128, /--timeout requires --wait/],
        [["--auto-promote"], "a: 1", 128, /--auto-promote requires --canary-percent/],
        [["--auto-promote", "--canary-percent=10", "--wait=false"], "a: 1", 128, /--auto-promote requires --wait/],
        [["--secret=a"], "a: 1", 3, /key/],
        [["-w=fields"], "a: 1", 4, /fields not supported/],
      ];
      for (const [args, input, status, message] of cases) {
        const result = await cluster.run("deploy", ["publish", name, "-", "--create", ...args], { input });
        assert.match(result.stderr, message);
        assert.equal(result.status, status, result.stderr);
      }
      const denied = await cluster.run("app", ["publish", name, "-"], { input: "a: 1" });
      assert.equal(denied.status, 1);
      assert.match(
        denied.stderr,
        /permission denied\n.*\n {2}config-releases: \[config\/never\]\nThen run quorate app apply .*\n$/,
      );
      for (const command of ["get", "history", "status", "finish"]) {
        const { status, stderr } = await cluster.run("deploy", [command, name]);
        assert.equal(status, 1);
        assert.match(stderr, /config\/never has no (stable )?release/);
      }
    });

    test("secrets are encrypted, masked unless revealed, and survive an edit and a key rotation", async (t) => {
      const { json, run, publish } = cluster;
      const name = "config/secrets";
      const [oldKey, newKey] = [await keygen(), await keygen()];
      const env = { QUORATECTL_ENCRYPTION_KEYS: oldKey };
      const values = { db: { user: "shop", password: "hunter2" } };
      assert.equal((await publish(name, values, ["--secret=db.password"], env)).status, 0);
      const masked = await json(["get", name], { env });
      assert.deepEqual(masked, { db: { user: "shop", password: "***" } });
      const diff = await run("deploy", ["diff", name, "-", "-w=simple"], { input: "db: {password: hunter3}", env });
      assert(diff.stdout.includes('+ db.password: "***"') && !diff.stdout.includes("hunter"), diff.stdout);
      assert.equal((await run("deploy", ["get", name, "--reveal"])).status, 3);

      assert.equal((await publish(name, { ...masked, pool: 5 })).status, 0);
      const keysFile = join(tempDir(t), "keys");
      writeFileSync(keysFile, `${newKey}\n${oldKey}\n`);
      const misnamed = await run("deploy", ["get", name], { env: { QUORATE_CONFIG_KEYS: oldKey } });
      assert.match(misnamed.stderr, /set QUORATECTL_ENCRYPTION_KEYS instead/);
      const incomplete = await run("deploy", ["rotate-keys", name], { env: { QUORATECTL_ENCRYPTION_KEYS: newKey } });
      assert.equal(incomplete.status, 3, incomplete.stdout);
      assert.equal((await json(["rotate-keys", name, "--encryption-keys-file", keysFile]))["version"], 3);
      const revealed = await json(["get", name, "--reveal"], { env: { QUORATECTL_ENCRYPTION_KEYS: newKey } });
      assert.deepEqual(revealed, { ...values, pool: 5 });
      assert.equal((await run("deploy", ["get", name, "--reveal"], { env })).status, 3);
      const stored = await runInProcess([
        "get",
        "--prefix",
        name,
        `--endpoints=${cluster.endpoint}`,
        "--user=root:password",
      ]);
      assert(stored.stdout.includes("shop") && !stored.stdout.includes("hunter2"));
    });

    test("publish --auto-promote validates, rolls back a rejected canary, and promotes one that passes", async () => {
      const { publish, run, waitForInstances } = cluster;
      const name = "config/canary";
      await publish(name, { limit: 1 });
      await using _a = await startInstance(name, "a");
      await using b = await startInstance(name, "b");
      await waitForInstances(name, "a 1 applied", "b 1 applied");
      const events: unknown[] = [];
      b.on("rejected", (rejection) => events.push(rejection)).on("change", (next) => events.push(next));

      for (const command of ["diff", "publish"]) {
        const invalid = await run("deploy", [command, name, "-"], { input: "limit: many" });
        assert.equal(invalid.status, 3);
        assert.match(invalid.stderr, /limit: .*number/);
      }
      const rejected = await publish(name, { limit: 13 }, ["--canary-instances=a", "--auto-promote"]);
      assert.equal(rejected.status, 8);
      assert.match(rejected.stderr, /version 2 was rolled back: .*\ba\b.*unlucky/);
      assert.equal(JSON.parse(rejected.stdout).state, "rolledBack");

      const passed = await publish(name, { limit: 2 }, ["--canary-labels=id=a", "--bake-time=0s", "--auto-promote"]);
      assert.equal(passed.status, 0, passed.stderr);
      assert.match(passed.stderr, /Rolling out version 3 to the canaries\nInstances: \d+ %, [01] of 1 applied/);
      assert.deepEqual(events, [{ limit: 2 }]);
    });

    test("by default, a name must exist, and a release that an instance rejects is rolled back", async () => {
      const { json, publish, run } = cluster;
      const name = "config/default";
      await publish(name, { limit: 1 });
      assert.equal((await run("deploy", ["publish", "config/defualt", "-"], { input: "limit: 2" })).status, 1);
      await using a = await startInstance(name, "a");
      for (const flags of [[], ["--canary-percent=100"]]) {
        const { status, stderr } = await run("deploy", ["publish", name, "-", ...flags], { input: "limit: 13" });
        assert.match(stderr, /was rolled back: a rejected it: limit: unlucky/);
        assert.deepEqual([status, await json(["get", name])], [8, { limit: 1 }]);
      }
      const typo = await publish(name, { limit: 2, timeot: 1 });
      assert.match(typo.stderr, /^Warning: timeot: no registered schema has this key/m);
      assert.deepEqual([typo.status, a.current.limit], [0, 2]);

      await using _b = await loadConfig({
        schema: z.object({}),
        sources: [releaseSource(cluster.app, name, { instance: "b", required: false })],
      });
      const canary = await publish(name, { limit: 13 }, ["--canary-instances=b", "--bake-time=0s"]);
      assert.equal(JSON.parse(canary.stdout).state, "canary");
      assert.equal((await run("deploy", ["promote", name])).status, 8);
      const restored = await run("deploy", ["rollback", name, "--to=2", "--force"]);
      assert.match(restored.stderr, /a rejected version 8: limit: unlucky/);
      assert.equal(restored.status, 1);
    });

    test("an application's role suffices to start from an earlier release, and exec keeps the text", async (t) => {
      const { publish, run, waitForInstances } = cluster;
      const name = "config/fallback";
      await publish(name, { limit: 1 });
      for (const text of ["a\0", "b\0"]) await publish(name, { limit: 13, text });
      await using a = await startInstance(name, "a");
      assert.equal(a.current.limit, 1);
      await waitForInstances(name, "a 1 rejected");
      const file = join(tempDir(t), "output");
      const exec = (...args: string[]) =>
        run("app", ["exec", ...args, "--", "/bin/sh", "-c", `echo $APP_LIMIT >${file}`]);
      assert.match((await exec(name)).stderr, /starting with version 1 .*NUL/);
      assert.equal(readFileSync(file, "utf8"), "1\n");
      await cluster.root.kv.put("plain/document", "limit: 000415");
      await exec("plain/document", "--source=key");
      assert.equal(readFileSync(file, "utf8"), "000415\n");
    });

    test("exec --restart starts from an earlier release if the program fails with the stable one", async (t) => {
      const { publish, start, waitForInstances } = cluster;
      const name = "config/crashing";
      const flags = ["--restart", "--instance=a", "--start-period=1h"];
      const script = "echo $APP_STATUS; [ $APP_STATUS = 0 ] && exec sleep 1000; exit $APP_STATUS";
      const exec = () => start(t, "app", ["exec", name, ...flags, "--", "/bin/sh", "-c", script]);
      await publish(name, { status: 4 });
      const failed = exec();
      assert.deepEqual([await failed.closed, failed.stdout], [[4, null], "4\n"]);
      for (const status of [0, 5, 6]) await publish(name, { status });
      const child = exec();
      await child.waitForOutput(() => child.stdout === "6\n5\n0\n");
      await waitForInstances(name, "a 2 rejected");
      await child.waitForOutput(() => /starting with version 2 .*status 6 within the start period/.test(child.stderr));
      await child.stop();
    });

    test("a known secret is published in plain text only with --plain-text", async () => {
      const { json, publish } = cluster;
      const [name, env] = ["config/moved", { QUORATECTL_ENCRYPTION_KEYS: await keygen() }];
      await publish(name, { password: "hunter2" }, ["--secret=password"], env);
      const moved = await publish(name, { login: "hunter2" }, ["--force"], env);
      assert.match(moved.stderr, /^(?!.*hunter2).*login: .*--secret.*--plain-text/s);
      assert.equal(moved.status, 3);
      await publish(name, { login: "hunter2" }, ["--plain-text=login"], env);
      assert.deepEqual(await json(["get", name]), { login: "hunter2" });
    });

    test("set and unset change single values, and print no secret", async () => {
      const { json, run } = cluster;
      const [name, env] = ["config/set", { QUORATECTL_ENCRYPTION_KEYS: await keygen() }];
      assert.equal((await run("deploy", ["set", name, "a=1"])).status, 1);
      await json(["set", name, "--create", "a=1", 'b.c="2"', "d=1.10", "e=x=y,z", 'f=["g"]', "old=true"]);
      await json(["set", name, "--from-file=pin=-", "--secret=pin"], { input: "1234", env });
      await json(["unset", name, "old"]);
      const values = { a: 1, b: { c: "2" }, d: "1.10", e: "x=y,z", f: ["g"], pin: "1234" };
      assert.deepEqual(await json(["get", name, "--reveal"], { env }), values);
      for (const [status, verb, ...args] of [
        [128, "set"],
        [128, "set", "pin", "hunter2"],
        [128, "set", "a=1", "a=2"],
        [3, "set", "--from-file=pin=-"],
        [3, "set", "pin=hunter2"],
        [7, "set", "a=2", "--base-version=1"],
        [128, "unset"],
        [3, "unset", "old"],
      ] as const) {
        const result = await run("deploy", [verb, name, ...args]);
        assert.deepEqual([result.status, result.stderr.includes("hunter2")], [status, false], result.stderr);
      }
    });

    test("set stores a file exactly or rejects it, and get --raw returns it", async (t) => {
      const { json, run } = cluster;
      const [name, env] = ["config/exact", { QUORATECTL_ENCRYPTION_KEYS: await keygen() }];
      const file = join(tempDir(t), "key,1");
      for (const text of ["-----BEGIN-----\r\nabc\r\n", "\uFEFFtoken\n"]) {
        const input = text.replace("\n", " secret\n");
        writeFileSync(file, text);
        await json(["set", name, "--create", "--from-file=piped=-", "--secret=piped"], { input, env });
        assert.equal(await json(["get", name, "piped", "--reveal"], { env }), input);
        await json(["set", name, `--from-file=key=${file}`], { env });
        assert.equal((await run("deploy", ["get", name, "key", "--raw"])).stdout, text);
        await json(["unset", name, "key"], { env });
      }
    });

    test("set, publish and render reject input that they would change", async (t) => {
      const name = "config/changed";
      const file = join(tempDir(t), "latin1");
      writeFileSync(file, Buffer.from("a: gr\xfcn", "latin1"));
      for (const [message, verb, ...args] of [
        [/not UTF-8.*base64/, "set", `--from-file=a=${file}`, "--create"],
        [/not UTF-8/, "publish", file, "--create"],
        [/not UTF-8/, "render", `--template=${file}`, `--output=${file}.out`],
        [/not UTF-8/, "set", "a=gr\udcfcn", "--create"],
        [/a.v: the unquoted value/, "set", 'a={"v":1.10}', "--create"],
        [/duplicate key/, "set", 'a={"v":1,"v":2}', "--create"],
        [/a.__proto__: the name is reserved/, "set", 'a={"__proto__":1}', "--create"],
        [/has no release.*\n.*quorate get --prefix config\/changed/, "get"],
      ] as const) {
        const { status, stderr } = await cluster.run("deploy", [verb, name, ...args]);
        assert.match(stderr, message);
        assert.notEqual(status, 0);
      }
    });

    test("a quoted path names the same value in set, get, --secret and unset", async () => {
      const { json, run } = cluster;
      const [name, env] = ["config/paths", { QUORATECTL_ENCRYPTION_KEYS: await keygen() }];
      const path = 'limits."a.example.com,b=c"';
      await json(["set", name, "--create", `${path}=3`, `--secret=${path}`], { env });
      assert.deepEqual(await json(["get", name]), { limits: { "a.example.com,b=c": "***" } });
      assert.equal(await json(["get", name, path, "--reveal"], { env }), 3);
      assert((await run("deploy", ["get", name, path.replaceAll('"', "")])).stderr.includes(`write '${path}'`));
      await json(["unset", name, path, "--force"]);
      assert.deepEqual(await json(["get", name]), { limits: {} });
    });

    test("an application's role suffices to roll back a rejected release, and delete protects instances", async () => {
      const { json, run, publish, waitForInstances } = cluster;
      const name = "config/unattended";
      await publish(name, { limit: 1 });
      await using _strict = await startInstance(name, "a");
      const sources = [releaseSource(cluster.app, name, { instance: "b", required: false })];
      await using lenient = await loadConfig({ schema: z.object({ limit: z.number() }), logger, sources });
      const warned = once(lenient, "warning");
      await json(["set", name, "limit=13", "--wait=false"]);
      assert.match(String(await warned), /version 2 of .* was rolled back/);
      await waitForInstances(name, "a 1 applied", "b 1 applied");
      assert.equal((await run("deploy", ["delete", name])).status, 7);
      assert.deepEqual(await json(["delete", name, "--force"]), { deleted: name });
      await waitForInstances(name, "a 1 rejected", "b 1 rejected");
      assert.equal(lenient.current.limit, 1);
    });

    test("diff and copy read another namespace, or another cluster through its context", async (t) => {
      const { json, run } = cluster;
      const dir = tempDir(t);
      const [file, keysFile, overrides] = [join(dir, "staging.json"), join(dir, "keys"), join(dir, "overrides.yaml")];
      const env = { QUORATECTL_ENCRYPTION_KEYS: await keygen() };
      writeFileSync(keysFile, await keygen());
      writeFileSync(overrides, "host: production");
      await using other = await target.start();
      writeFileSync(file, JSON.stringify({ version: 1, endpoints: [other.endpoint], namespace: "staging/" }));
      const set = [
        "set",
        "shop",
        "--create",
        "host=staging",
        "token=hunter2",
        "--secret=token",
        `--encryption-keys-file=${keysFile}`,
      ];
      assert.equal((await runInProcess([`--context=${file}`, "config", ...set])).status, 0);

      const source = ["shop", "--namespace=config/production/", `--source-context=${file}`];
      const copy = ["copy", ...source, `--overrides=${overrides}`, "--create", "-w=simple"];
      const secrets = ["--copy-secrets=token", `--source-encryption-keys-file=${keysFile}`];
      const outputs = [];
      for (const [status, args] of [
        [3, copy],
        [3, [...copy, "--dry-run"]],
        [3, [...copy, "--copy-secrets=token"]],
        [0, [...copy, ...secrets, "--dry-run"]],
        [0, [...copy, ...secrets, "--base-version=0"]],
        [7, [...copy, "--base-version=0"]],
        [128, ["copy", "shop"]],
        [128, ["copy", "shop", "--source-namespace=config"]],
        [128, ["diff", ...source, "--to=1"]],
        [128, ["diff", "shop", "--to=1", "--source-version=1"]],
        [1, ["diff", "shop", "--namespace=config/production/", "--source-namespace=forbidden/"]],
      ] as const) {
        const result = await run("deploy", args, { env });
        assert.equal(result.status, status, `${args}: ${result.stderr}`);
        outputs.push(result.stdout + result.stderr);
      }
      assert.match(outputs[4]!, /\+ host: "production"\n\+ token: "\*\*\*"/);
      assert.doesNotMatch(outputs.join(), /hunter2/);
      const { differences } = await json(["diff", ...source, `--source-encryption-keys-file=${keysFile}`], { env });
      assert.deepEqual(differences, [{ path: "host", before: "production", after: "staging" }]);

      const local = ["shop", "--namespace=config/test/", "--source-namespace=config/production/"];
      await json(["copy", ...local, "--create", "--copy-secrets=*"], { env });
      assert.deepEqual((await json(["diff", ...local], { env }))["differences"], []);
    });

    test("an application's role suffices to join a canary, which widen then spreads", async () => {
      const { json, publish, run } = cluster;
      const name = "config/wide";
      await publish(name, { limit: 1 });
      const startPod = (instance: string) =>
        loadConfig({
          schema,
          sources: [releaseSource(cluster.app, name, { instance, labels: { track: "canary" }, required: false })],
        });
      const first = await startPod("pod-1");
      await using b = await startInstance(name, "b");
      await using c = await startInstance(name, "c");
      await json(["set", name, "limit=2", "--canary-labels=track=canary", "--bake-time=0s", "--wait"]);
      await first.close();
      await (await startPod("pod-2")).close();
      await using pod = await startPod("pod-3");
      assert.equal((await run("deploy", ["widen", name])).status, 128);
      assert.equal((await json(["widen", name, "--canary-instances=b", "--wait"]))["state"], "canary");
      assert.deepEqual([pod.current.limit, b.current.limit, c.current.limit], [2, 2, 1]);
      assert.equal((await json(["widen", name, "--canary-percent=100", "--auto-promote"]))["state"], "released");
    });

    test("an interrupted wait leaves the canary, which promote then releases", async (t) => {
      const { json, run, publish, start, waitForInstances } = cluster;
      const name = "config/manual";
      await publish(name, { limit: 1 });
      await using a = await startInstance(name, "a");
      await waitForInstances(name, "a 1 applied");
      const canary = await publish(name, { limit: 2 }, ["--canary-percent=50", "--bake-time=1h"]);
      assert.match(JSON.parse(canary.stdout).next, / config finish config\/manual$/);
      const waiter = start(t, "deploy", ["finish", name]);
      await waiter.waitForOutput("Rolling out version 2 to the canaries");
      waiter.signal("SIGINT");
      assert.deepEqual(await waiter.closed, [9, null]);
      assert.match(waiter.stderr, /interrupted\n.* config status config\/manual\n$/);
      await waitForInstances(name, "a 2 baking");
      assert.equal((await run("deploy", ["promote", name, "--force", "--version=1"])).status, 7);
      assert.equal((await json(["promote", name, "--version=2"]))["stableVersion"], 2);
      assert.equal(a.current.limit, 2);
    });

    test("after SIGKILL during publish --auto-promote, status names the command that finishes the rollout", async (t) => {
      const { json, run, publish, start, waitForInstances } = cluster;
      const name = "config/killed";
      await publish(name, { limit: 1 });
      // The canary does not apply version 2 until the publisher is dead.
      let resume!: () => void;
      const resumed = new Promise<void>((resolve) => {
        resume = resolve;
      });
      await using _a = await loadConfig({
        schema,
        apply: ({ limit }) => (limit === 2 ? resumed : undefined),
        sources: [releaseSource(cluster.app, name, { instance: "a", required: false })],
      });
      await using b = await startInstance(name, "b");
      await waitForInstances(name, "a 1 applied", "b 1 applied");
      const flags = ["--canary-instances=a", "--bake-time=0s", "--auto-promote"];
      const publisher = start(t, "deploy", ["publish", name, "-", ...flags], { input: "limit: 2" });
      await publisher.waitForOutput("Rolling out version 2 to the canaries").finally(() => publisher.kill("SIGKILL"));
      resume();

      await waitForInstances(name, "a 2 applied", "b 1 applied");
      assert.equal((await publish(name, { limit: 3 })).status, 7);
      const { rollout, summary, next } = await json<ReleaseStatus & { next: string }>(["status", name]);
      assert.deepEqual([rollout?.stage, rollout?.verdict], ["canary", "passed"]);
      assert.match(summary, /canary of version 2 has passed/);
      const { stdout: text } = await run("deploy", ["status", name, "-w=simple"]);
      assert(text.startsWith(summary) && text.endsWith(`finish the rollout with: ${next}\n`), text);

      const [program, ...args] = next.split(" ");
      const finished = await runInProcess(args, { env: cluster.login });
      assert.deepEqual([program, finished.status], ["quorate", 0], finished.stderr);
      assert.equal(b.current.limit, 2);
      assert.equal((await json(["status", name]))["next"], undefined);
    });
  });
}
