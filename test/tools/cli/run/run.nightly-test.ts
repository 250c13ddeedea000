// `quorate run` as a process, on Quorate and etcd: its flags, its program's life, and its part in rollouts.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { ConfigReleases, Mutex, Registry } from "../../../../recipes/index.ts";
import { connect } from "../../../../sdk/index.ts";
import { withApi } from "../../../../tools/cli/run/api-environment.ts";
import { quorateProgram } from "../../../support/paths.ts";
import { isAlive, launchNode } from "../../../support/process.ts";
import { type Target, targets } from "../../../support/server-under-test.ts";
import { TcpProxy } from "../../../support/tcp-proxy.ts";
import { tempDir } from "../../../support/temp-dir.ts";
import { waitFor } from "../../../support/wait.ts";
import { requestsTo, token } from "../../local-api/scene.ts";
import { cleanEnvironment, longTimeouts, runInProcess } from "../run-program.ts";

/** Prints its process ID and variables, so that the test can make its requests. It ignores SIGTERM, and exits on SIGHUP. */
const program = `
process.on("SIGTERM", () => console.log("SIGTERM")).on("SIGHUP", () => process.exit(3));
console.log(JSON.stringify({ pid: process.pid, ...process.env }));
setInterval(() => undefined, 1000);
`;

async function startScene(t: TestContext, target: Target) {
  const server = await target.start();
  const proxy = await TcpProxy.start(server.endpoint);
  const client = await connect(server.endpoint);
  t.after(async () => {
    await client.close();
    await proxy.close();
    await server.dispose();
  });
  const launch = (...args: string[]) => {
    const env = { ...cleanEnvironment(), ...longTimeouts, QUORATECTL_ENCRYPTION_KEYS: "" };
    const run = launchNode([quorateProgram, "--endpoints", proxy.endpoint, "run", ...args], { env });
    t.after(() => run.kill());
    return run;
  };
  async function start(...flags: string[]) {
    const run = launch(...flags, "--", process.execPath, "-e", program);
    await run.waitForOutput("}\n");
    const { pid, QUORATECTL_API_URL: url, QUORATECTL_API_TOKEN: secret } = JSON.parse(run.stdout);
    return { run, pid, secret, ...requestsTo(url, secret) };
  }
  return { client, proxy, launch, start, mutex: new Mutex(client, "a") };
}

for (const target of targets()) {
  const on = (title: string, body: (scene: Awaited<ReturnType<typeof startScene>>, t: TestContext) => Promise<void>) =>
    test(`${title} (${target.name})`, async (t) => body(await startScene(t, target), t));

  on("the program's exit frees its lock and its registration, and is the exit status", async ({ start, client }) => {
    const { run, lock, secret } = await start("--name=reports", "--address=10.0.0.7:80", "--ttl=10m");
    await run.waitForOutput("is registered");
    await lock("/v1/lock/a");
    run.signal("SIGHUP");
    assert.deepEqual(await run.waitForExit(60_000), [3, null]);
    assert.equal(await client.kv.count({ prefix: "" }), 0);
    assert(!run.stderr.includes(secret));
  });

  for (const fault of ["a partition", "a partition that heals", "a closed response", "the kill of quorate run"]) {
    on(`after ${fault}, the program has ended before its lock passes on`, async ({ start, proxy, mutex }) => {
      const { run, pid, lock } = await start("--ttl=8s");
      const held = await lock("/v1/lock/a");
      const next = mutex.acquire({ timeout: "2m" }).then(() => isAlive(pid));
      if (fault.includes("kill")) run.signal("SIGKILL");
      else if (fault.includes("closed")) held.response.destroy();
      else {
        proxy.blackhole();
        assert.equal((await held.nextLine()).code, "LOCK_LOST");
        if (fault.includes("heals")) proxy.heal();
      }
      assert.equal(await next, false);
      if (fault.includes("kill")) return;
      assert.deepEqual(await run.waitForExit(60_000), [1, null]);
      assert.match(run.stderr, /stopped the program, because it did not release a within 800 ms/);
      assert.match(run.stdout, /SIGTERM/);
    });
  }

  on("the program rejects a canary, and then a first version", async ({ start, client }) => {
    const releases = new ConfigReleases(client, "releases/a");
    await releases.publish({ level: 1 });
    const flags = ["--config=releases/a", "--instance=one", "--start-period=5m", "--stop-timeout=0s"];
    const reject = (api: ReturnType<typeof requestsTo>, version: string) =>
      api.json("POST", "/v1/config/reject", { body: JSON.stringify({ version, reason: "too high" }) });
    const first = await start(...flags);
    const next = first.json("GET", `/v1/config?wait=5m&after=${(await first.json("GET", "/v1/config")).version}`);
    await waitFor("the instance has reported", async () => (await releases.status()).instances.length === 1);
    const rollout = releases.publish({ level: 2 }, { canary: { instances: ["one"] }, wait: true });
    assert.equal((await reject(first, (await next).version)).status, 200);
    assert.partialDeepStrictEqual(await rollout, { state: "rolledBack" });
    assert.match((await rollout).reason!, /one rejected it: .*too high/);
    await first.run.stop();
    assert.deepEqual((await releases.status()).instances, []);

    await releases.publish({ level: 3 });
    const second = await start(...flags);
    const { version, values } = await second.json("GET", "/v1/config");
    assert.deepEqual(values, { level: 3 });
    await reject(second, version);
    assert.deepEqual((await second.json("GET", `/v1/config?after=${version}`)).values, { level: 1 });
  });

  on(
    "a sidecar reuses its socket after a kill, and keeps a lock until its release",
    async ({ launch, client, mutex }, t) => {
      const [socket, tokenFile] = ["api.sock", "token"].map((name) => join(tempDir(t), name)) as [string, string];
      writeFileSync(tokenFile, `\uFEFF${token}\r\n`);
      const flags = [`--listen=unix:${socket}`, `--token-file=${tokenFile}`, "--ttl=10m"];
      const killed = launch(...flags);
      await killed.waitForOutput("serving the local API");
      assert.deepEqual(await launch(...flags).waitForExit(60_000), [1, null]);
      await killed.kill();
      const sidecar = launch(...flags, "--name=reports", "--address=10.0.0.7:80", "--drain-delay=0s");
      await sidecar.waitForOutput("is registered");
      const held = await requestsTo(`unix:${socket}`).lock("/v1/lock/a");
      sidecar.signal("SIGTERM");
      assert.equal((await held.nextLine()).code, "CLOSED");
      assert.deepEqual(await new Registry(client).inspect("reports"), []);
      assert.equal(await mutex.tryAcquire(), undefined);
      assert.equal((await held.release()).status, 200);
      assert.deepEqual(await sidecar.waitForExit(60_000), [0, null]);
    },
  );
}

test("flags without effect and addresses off the machine are refused before anything starts", async () => {
  for (const [args, message] of [
    ["", /requires a program after --, or --listen and --token-file/],
    ["true", /takes no arguments but a program after --/],
    ["--name=a -- true", /--name requires --address/],
    ["--address=a:1 -- true", /--address requires --name/],
    ["--check-tcp=a:1 -- true", /--check-tcp requires --name/],
    ["--labels=a=b --config=a/ --source=prefix -- true", /--labels requires --source release/],
    ["--ttl=1s -- true", /invalid --ttl/],
    ["--token-file=/dev/null -- true", /invalid --token-file/],
    ...[":80", "0.0.0.0:80", "[::]:80", "10.0.0.1:80"].map(
      (address) => [`--listen=${address} -- true`, /expected a loopback address/] as const,
    ),
  ] as const) {
    const { status, stderr } = await runInProcess(["run", ...args.split(" ").filter(Boolean)]);
    assert.match(stderr, message);
    assert.equal(status, 128);
  }
});

test("a proxy of the program does not get the API's requests", () => {
  const exceptions = (environment: { [name: string]: string }) => {
    const { no_proxy, NO_PROXY } = withApi(environment, "http://127.0.0.1:80", token);
    return [no_proxy, NO_PROXY];
  };
  assert.deepEqual(exceptions({}), [undefined, undefined]);
  assert.deepEqual(exceptions({ http_proxy: "a" }), ["127.0.0.1", "127.0.0.1"]);
  assert.deepEqual(exceptions({ ALL_PROXY: "a", NO_PROXY: "b" }), ["b,127.0.0.1", "b,127.0.0.1"]);
  assert.deepEqual(exceptions({ HTTP_PROXY: "a", no_proxy: "*" }), ["*", "*"]);
});
