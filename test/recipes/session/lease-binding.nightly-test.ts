// The session option `revokeOnDisconnect` with real processes, connections and proxies.
import assert from "node:assert/strict";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { Mutex, openSession, Registry } from "../../../recipes/index.ts";
import { type Client, type ClientOptions, connect } from "../../../sdk/index.ts";
import { startHttp2Proxy } from "../../support/http2-proxy.ts";
import { LocalCluster } from "../../support/local-cluster.ts";
import { repositoryRoot } from "../../support/paths.ts";
import { launchNode } from "../../support/process.ts";
import { TcpProxy } from "../../support/tcp-proxy.ts";
import { waitFor } from "../../support/wait.ts";
import { runInProcess } from "../../tools/cli/run-program.ts";
import { startProxy } from "../../tools/proxy/support.ts";
import { eachTarget } from "../support.ts";

/** No test waits for this TTL, so only the option can end a session. */
const options = { ttl: "4m", revokeOnDisconnect: true } as const;
const bindPath = "/quoratepb.LeaseBinding/Bind";

const exists = async (observer: Client, id: bigint): Promise<boolean> =>
  (await observer.lease.timeToLive(id)) !== undefined;

/** Resolves once the client has bound `count` more leases. The member's second response acknowledges a binding. */
function countingBindings() {
  let count = 0;
  const middleware: NonNullable<ClientOptions["middleware"]>[number] = async function* (call, callOptions) {
    if (!call.responseStream || call.method.path !== bindPath) return yield* call.next(call.request, callOptions);
    const responses = call.next(call.request, callOptions);
    let received = 0;
    for await (const response of responses) {
      yield response;
      if (++received === 2) count++;
    }
    return undefined as never;
  };
  return { middleware: [middleware], reach: (wanted: number) => waitFor(`binding ${wanted}`, () => count >= wanted) };
}

test("SIGKILL frees a lock and removes an instance, on three members with auth", async () => {
  await using cluster = await LocalCluster.start(3);
  await using root = await cluster.connectAsRoot();
  await root.auth.roles.add("app");
  await root.auth.roles.grantPermission("app", "readwrite", { prefix: "" });
  await root.auth.users.add("app", "secret");
  await root.auth.users.grantRole("app", "app");
  const packageUrl = pathToFileURL(`${repositoryRoot}/recipes/everything.ts`).href;
  const program = `import { connect, Mutex, Registry } from ${JSON.stringify(packageUrl)};
    const credentials = { username: "app", password: "secret" };
    const client = await connect({ endpoints: ${JSON.stringify(cluster.endpoints)}, credentials });
    const session = ${JSON.stringify(options)};
    await new Registry(client, { session }).register({ service: "api", address: "a:1" });
    await new Mutex(client, "lock", { session }).acquire();
    console.log("ready");
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);`;
  const child = launchNode(["--input-type=module", "-e", program]);
  try {
    await child.waitForOutput("ready");
    await using resolver = await new Registry(root).resolve("api");
    assert.equal(resolver.endpoints.length, 1);
    const acquiring = new Mutex(root, "lock").acquire({ timeout: "1m" });
    await child.kill();
    await acquiring;
    await waitFor("the removal", async () => (await new Registry(root).inspect("api")).length === 0);
    const counts = () => Promise.all([0, 1, 2].map((i) => cluster.metric(i, "quorate_lease_disconnect_revokes_total")));
    await waitFor("the metric", async () => (await counts()).includes(1));
  } finally {
    await child.kill();
  }
});

/** Returns a client logger that records the message and the fields of each warning. */
function recordingWarnings() {
  const warnings: string[] = [];
  const logger = {
    debug() {},
    info() {},
    error() {},
    warn: (fields: object, text: string) => warnings.push(text + JSON.stringify(fields)),
  };
  return { logger, warnings };
}

test("a binding has only its caller's permissions, even for keys that are attached later", async () => {
  await using cluster = await LocalCluster.start(1);
  await using root = await cluster.connectAsRoot();
  await root.auth.users.add("guest", "secret");
  await using proxy = await TcpProxy.start(cluster.endpoints[0]!);
  const { middleware, reach } = countingBindings();
  const { logger, warnings } = recordingWarnings();
  const credentials = { username: "guest", password: "secret" };
  await using guest = await connect({ endpoints: proxy.endpoint, credentials, middleware, logger });
  const lease = await guest.lease.open(options);
  await reach(1);
  await guest.lease.timeToLive(lease.id);
  await root.kv.put("protected", "", { leaseId: lease.id });
  proxy.cut();
  await waitFor("the denied binding", () => warnings.some((text) => /\(lease \w+ at .*permission denied/.test(text)));
  await waitFor("the denial", () => cluster.logged("failed to revoke the lease of a disconnected client").length > 0);
  assert.notEqual(await root.kv.get("protected"), undefined);
  lease.detach();
});

test("all leases return after a reset, despite the rate limit, in fewer writes", async () => {
  await using cluster = await LocalCluster.start(1);
  await using root = await cluster.connectAsRoot();
  await root.auth.users.add("app", "secret");
  await using proxy = await TcpProxy.start(cluster.endpoints[0]!);
  const { middleware, reach } = countingBindings();
  const { logger, warnings } = recordingWarnings();
  const credentials = { username: "app", password: "secret" };
  await using app = await connect({ endpoints: proxy.endpoint, credentials, middleware, logger });
  const leases = [];
  for (let i = 0; i < 30; i++) leases.push(await app.lease.open({ ttl: "4m", revokeOnDisconnect: { grace: "3m" } }));
  await reach(30);
  const limit = ["rate-limit", "set", "app", "--requests-per-second=1", "--user=root:secret"];
  assert.equal((await runInProcess([...limit, `--endpoints=${cluster.endpoints[0]}`])).status, 0);
  const applied = () => cluster.metric(0, "etcd_server_proposals_applied_total");
  const before = await applied();
  proxy.cut();
  await reach(60);
  assert.deepEqual(
    warnings.filter((text) => /rate limit|too many/.test(text)),
    [],
  );
  assert((await applied()) - before < 30);
  for (const lease of leases) lease.detach();
});

test("bindings leave half of a connection's streams to other calls", async () => {
  await using cluster = await LocalCluster.start(1, ["--max-concurrent-streams=8"]);
  const { middleware, reach } = countingBindings();
  const { logger, warnings } = recordingWarnings();
  await using client = await connect({ endpoints: cluster.endpoints, middleware, logger });
  const leases = [];
  for (let i = 0; i < 10; i++) leases.push(await client.lease.open(options));
  await waitFor("the warnings", () => warnings.filter((text) => text.includes("already has 4 bindings")).length === 6);
  await client.lease.keepAliveOnce(leases[0]!.id);
  await leases[0]!.close();
  await reach(5);
});

for (const kind of ["grpc-proxy", "an HTTP/2 proxy"]) {
  test(`a lease is not bound to the connection of ${kind}, and the process is warned`, async (t) => {
    const cluster = await LocalCluster.start(1);
    using http2Proxy = await startHttp2Proxy(cluster.endpoints[0]!);
    const endpoint = kind !== "grpc-proxy" ? http2Proxy.endpoint : (await startProxy(t, cluster.endpoints[0]!)).url;
    t.after(() => cluster[Symbol.asyncDispose]());
    await using client = await connect(endpoint);
    const warn = t.mock.method(process, "emitWarning", () => undefined);
    await client.lease.open(options);
    await waitFor("the warning", () => warn.mock.callCount() > 0);
    const reason = kind === "grpc-proxy" ? "unknown service" : "etcd or an HTTP/2 proxy";
    assert.match(String(warn.mock.calls[0]!.arguments[0]), new RegExp(`only the TTL applies .*${reason}`));
  });
}

eachTarget((world) => {
  test("the option works on Quorate, and only warns on etcd", async () => {
    await using proxy = await TcpProxy.start(world.server.endpoint);
    const { middleware, reach } = countingBindings();
    const warnings: string[] = [];
    const logger = { debug() {}, info() {}, error() {}, warn: (_: object, text: string) => warnings.push(text) };
    const [client, observer] = [
      await world.connect({ endpoints: proxy.endpoint, middleware, logger }),
      await world.connect(),
    ];
    const session = await openSession(client, options);
    if (world.target.name === "etcd") {
      await waitFor("the warning", () => warnings.length > 0);
      assert.match(warnings.join("\n"), /^failed to enable revokeOnDisconnect; only the TTL applies \(lease .*\)$/);
      assert.equal(session.state, "held");
      await session.close();
      return;
    }
    await reach(1);
    await client.lease.timeToLive(session.id);
    await proxy.refuse();
    await waitFor("the revoke", async () => !(await exists(observer, session.id)));
    await proxy.accept();
    await waitFor("the loss", () => session.state === "lost");
  });
});
