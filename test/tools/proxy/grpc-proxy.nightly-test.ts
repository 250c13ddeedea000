// Tests the gRPC proxy's coalescing, its isolation of credentials, and its upstream failover.

import assert from "node:assert/strict";
import { once } from "node:events";
import { hostname } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { WatchRequest, WatchResponse } from "../../../proto/gen/etcdserverpb/rpc.ts";
import { type RpcMethod, rpcMethods } from "../../../sdk/for-recipes.ts";
import { bytesCodec, type Client, type ClientOptions, connect, type Watch } from "../../../sdk/index.ts";
import type { RunningMember } from "../../../server/server.ts";
import { TestClock } from "../../../server/testing/test-clock.ts";
import type { CallContext } from "../../../server/transport/call-context.ts";
import { createNamespace } from "../../../tools/proxy/grpc/namespace.ts";
import { NamespaceLeases } from "../../../tools/proxy/grpc/namespace-scope.ts";
import type { Upstream } from "../../../tools/proxy/grpc/upstream.ts";
import type { GrpcProxy } from "../../../tools/proxy/grpc-proxy.ts";
import { frame, RawGrpc } from "../../server/limits/raw-grpc.ts";
import { listOf, rangeStreamPath, watchOf, watchPath } from "../../server/limits/slow-loads.ts";
import { startLocalMember } from "../../support/local-member.ts";
import { targets } from "../../support/server-under-test.ts";
import { TcpProxy } from "../../support/tcp-proxy.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { VirtualClock } from "../../support/virtual-clock.ts";
import { sleep, waitFor } from "../../support/wait.ts";
import { runInProcess } from "../cli/run-program.ts";
import { startProxy } from "./support.ts";

async function startMemberHere(t: TestContext): Promise<RunningMember> {
  const member = await startLocalMember(tempDir(t));
  t.after(() => member.close());
  return member;
}

async function connectTo(t: TestContext, endpoint: string, options: Partial<ClientOptions> = {}): Promise<Client> {
  const client = await connect({ endpoints: endpoint, liveness: { probeAfter: "15s", deadAfter: "30s" }, ...options });
  t.after(() => client.close());
  return client;
}

async function metric(endpoint: string, page: string, name: string): Promise<number> {
  const text = await (await fetch(`${endpoint}${page}`)).text();
  return Number(new RegExp(`^${name} (\\S+)$`, "m").exec(text)?.[1]);
}

/** Keys and revisions of the next `count` events. */
async function read(watch: Watch<unknown>, count: number): Promise<string[]> {
  const found: string[] = [];
  while (found.length < count) {
    const { value } = await watch.next();
    for (const { key, modRevision, type } of value!.events) found.push(`${type} ${key} ${modRevision}`);
  }
  return found;
}

test("watches of a range share one upstream watch, and each starts at its own revision", async (t) => {
  const member = await startMemberHere(t);
  const proxy = await startProxy(t, member.clientUrls[0]!);
  const direct = await connectTo(t, member.clientUrls[0]!);
  const clients = await Promise.all(Array.from({ length: 5 }, () => connectTo(t, proxy.url)));
  const watchers = (): Promise<number> =>
    metric(member.clientUrls[0]!, "/metrics", "etcd_debugging_mvcc_watcher_total");

  const { revision: first } = await direct.kv.put("a/0", "0");
  const keys = { prefix: "a/" };
  const options = { resync: "error" } as const;
  const live = clients.flatMap((client) => [client.watch(keys, options), client.watch(keys, options)]);
  await Promise.all(live.map((watch) => watch.ready));
  assert.equal(await watchers(), 1);
  assert.equal(await metric(proxy.url, "/proxy/metrics", "etcd_grpc_proxy_watchers_coalescing_total"), 9);

  for (let index = 1; index <= 20; index++) await direct.kv.put(`a/${index}`, "x");
  const late = clients.map((client) => client.watch(keys, { ...options, startRevision: first }));
  const expected = await read(direct.watch(keys, { ...options, startRevision: first }), 21);
  for (const watch of live) assert.deepEqual(await read(watch, 20), expected.slice(1));
  for (const watch of late) assert.deepEqual(await read(watch, 21), expected);
  await waitFor("the watches are coalesced", async () => (await watchers()) <= 2); // One watcher belongs to the test.
  await direct.kv.delete("a/1");
  for (const watch of [...live, ...late]) assert.deepEqual(await read(watch, 1), [`delete a/1 ${first + 21n}`]);
  assert((await metric(proxy.url, "/proxy/metrics", "etcd_grpc_proxy_events_coalescing_total")) >= 180);
});

test("watches with different credentials are not coalesced", async (t) => {
  const member = await startMemberHere(t);
  const proxy = await startProxy(t, member.clientUrls[0]!);
  const watches = await Promise.all(
    ["one", "two", "two"].map(async (token) =>
      (await connectTo(t, proxy.url, { token })).watch("a", { resync: "error" }),
    ),
  );
  await Promise.all(watches.map((watch) => watch.ready));
  assert.equal(await metric(member.clientUrls[0]!, "/metrics", "etcd_debugging_mvcc_watcher_total"), 2);
});

for (const target of targets()) {
  test(`joining a watch checks the current permissions (${target.name})`, async (t) => {
    const server = await target.start();
    t.after(() => server.dispose());
    const admin = await connectTo(t, server.endpoint);
    const can = (method: keyof typeof rpcMethods.auth, request: object): Promise<unknown> =>
      admin.raw.call(rpcMethods.auth[method] as RpcMethod<object, object>, request);
    await can("roleAdd", { name: "reader" });
    const options = { noPassword: false };
    for (const name of ["root", "u"]) await can("userAdd", { name, password: "pw", options, hashedPassword: "" });
    const perm = { permType: 0, key: Buffer.from("a"), rangeEnd: new Uint8Array(0) };
    await can("roleGrantPermission", { name: "reader", perm });
    await can("userGrantRole", { user: "root", role: "root" });
    await can("userGrantRole", { user: "u", role: "reader" });
    await can("enable", {});
    const { token } = await admin.raw.call(rpcMethods.auth.authenticate, { name: "u", password: "pw" });
    const proxy = await startProxy(t, server.endpoint);
    const root = await connectTo(t, proxy.url, { credentials: { username: "root", password: "pw" } });
    const watch = async (): Promise<void> =>
      (await connectTo(t, proxy.url, { token })).watch("a", { resync: "error" }).ready;
    await Promise.all([watch(), watch()]);
    const range = { role: "reader", key: perm.key, rangeEnd: perm.rangeEnd };
    await root.raw.call(rpcMethods.auth.roleRevokePermission, range);
    await sleep(1_100);
    await assert.rejects(watch(), /permission denied/);
    const other = (await connectTo(t, proxy.url)).watch("a", { resync: "error" });
    await assert.rejects(other.ready, /user name is empty/);
  });
}

test("repeated upstream disconnections lose no event and no lease", async (t) => {
  const member = await startMemberHere(t);
  const line = await TcpProxy.start(member.clientUrls[0]!);
  t.after(() => line.close());
  const proxy = await startProxy(t, line.endpoint);
  const direct = await connectTo(t, member.clientUrls[0]!);
  const client = await connectTo(t, proxy.url);
  const watch = client.watch({ prefix: "a/" }, { resync: "error" });
  await watch.ready;
  const lease = await client.lease.open({ ttl: "10s" });
  const expected: string[] = [];
  for (let index = 0; index < 60; index++) {
    if (index % 20 === 10) line.cut();
    const { revision } = await direct.kv.put(`a/${index}`, "x");
    expected.push(`put a/${index} ${revision}`);
  }
  assert.deepEqual(await read(watch, 60), expected);
  await waitFor("no keepalive is overdue", () => lease.state !== "suspended");
  assert.equal(lease.state, "held");
});

test("a slow client does not block others and later receives all events", async (t) => {
  const member = await startMemberHere(t);
  const proxy = await startProxy(t, member.clientUrls[0]!);
  const direct = await connectTo(t, member.clientUrls[0]!);
  const [slow, quick] = [await connectTo(t, proxy.url), await connectTo(t, proxy.url)];
  const other = quick.watch("a", { codec: bytesCodec, resync: "error" });
  await other.ready;

  const seen: bigint[] = [];
  let onCreated = (): void => undefined;
  const created = new Promise<void>((resolve) => {
    onCreated = resolve;
  });
  const call = await slow.raw.forwardStream(
    "/etcdserverpb.Watch/Watch",
    {},
    {
      onMessage: (message) => {
        const response = WatchResponse.decode(message);
        if (response.created) onCreated();
        for (const event of response.events) seen.push(event.kv!.modRevision);
      },
      onEnd: () => undefined,
    },
  );
  const request = { key: Buffer.from("a"), rangeEnd: new Uint8Array(0), startRevision: 0n, progressNotify: false };
  const value = { ...request, filters: [], prevKv: false, watchId: 0n, fragment: false };
  call.write(WatchRequest.encode({ requestUnion: { $case: "createRequest", value } }).finish());
  await created;
  call.pause();
  const expected: bigint[] = [];
  for (let index = 0; index < 20; index++) {
    expected.push((await direct.kv.put("a", new Uint8Array(1_000_000), { codec: bytesCodec })).revision);
    assert.equal((await read(other, 1)).length, 1);
  }
  call.resume();
  await waitFor("all events arrive", async () => seen.length >= expected.length);
  assert.deepEqual(seen, expected);
  call.cancel();
});

test("when the watch queues are full, stalled clients are dropped and a reading one is served", async (t) => {
  const member = await startMemberHere(t);
  // The queues get a quarter of this, 16 MiB. Stalled responses do not time out.
  const limits = { maxServerSendBufferBytes: 64 * 1024 * 1024, sendStallTimeoutMs: 600_000 };
  const proxy = await startProxy(t, member.clientUrls[0]!, { limits });
  const direct = await connectTo(t, member.clientUrls[0]!);
  using raw = new RawGrpc(proxy.url);
  const stalled = Array.from({ length: 8 }, () => raw.open(watchPath));
  for (const [index, stream] of stalled.entries()) {
    stream.write(watchOf(`a/${index}/`));
    await once(stream, "response");
  }
  const reader = (await connectTo(t, proxy.url)).watch({ prefix: "a/" }, { codec: bytesCodec, resync: "error" });
  await reader.ready;
  for (let index = 0; index < 8 * stalled.length; index++) {
    const key = `a/${index % stalled.length}/key`;
    const { revision } = await direct.kv.put(key, new Uint8Array(400_000), { codec: bytesCodec });
    assert.deepEqual(await read(reader, 1), [`put ${key} ${revision}`]);
  }
  await waitFor("a stalled stream is reset", () => stalled.some(({ closed }) => closed), 30_000);
});

test("stalled range streams are dropped when the queues are full", async (t) => {
  const member = await startMemberHere(t);
  const limits = { maxServerSendBufferBytes: 64 * 1024 * 1024, sendStallTimeoutMs: 600_000 };
  const proxy = await startProxy(t, member.clientUrls[0]!, { limits });
  const direct = await connectTo(t, member.clientUrls[0]!);
  for (let index = 0; index < 10; index++) await direct.kv.put(`a/${index}`, "v".repeat(900_000));
  using raw = new RawGrpc(proxy.url);
  const request = frame(listOf("a/"));
  // Each queues about 7 MB of the 16 MiB.
  const stalled = Array.from({ length: 4 }, () => raw.open(rangeStreamPath).end(request));
  const open = (): number => stalled.filter(({ closed }) => !closed).length;
  await waitFor("the streams above the limit are reset", () => open() <= 2, 30_000);
  const { status, sizeBytes } = await raw.call(rangeStreamPath, request);
  assert.deepEqual([status, sizeBytes > 9e6], [0, true]);
});

test("a namespace rejects the calls that reach outside it", async (t) => {
  const url = (await startMemberHere(t)).clientUrls[0]!;
  // With a running clock, a slow check would let the keepalive pass.
  const clock = new TestClock();
  clock.stop();
  const proxy = await startProxy(t, url, { namespace: Buffer.from("staging/"), clock });
  t.after(() => clock.close());
  const [direct, client] = [await connectTo(t, url), await connectTo(t, proxy.url)];
  const [outside, inside] = [await direct.lease.grant({ ttl: "1h" }), await direct.lease.grant({ ttl: "1h" })];
  await direct.kv.put("production/a", "", { leaseId: outside.id });
  await client.kv.put("a", "", { leaseId: inside.id });
  const run = (endpoint: string, args: string) => runInProcess([`--endpoints=${endpoint}`, ...args.split(" ")]);
  await run(url, "quota set production/ --max-keys=5");
  const id = outside.id.toString(16);
  for (const command of [
    `snapshot save ${join(tempDir(t), "snapshot.db")}`,
    "endpoint hashkv",
    "compaction 2",
    "lease list",
    `lease revoke ${id}`,
    `lease keep-alive --once ${id}`,
    "role list",
    "user add intruder:secret",
    "member add m2 --learner --peer-urls=http://127.0.0.1:1",
  ]) {
    const { status, stderr } = await run(proxy.url, command);
    assert.notEqual(status, 0, command);
    assert.match(stderr, /outside the proxy's namespace/, command);
  }
  const alarm = client.raw.call(rpcMethods.maintenance.alarm, { action: 1, alarm: 1, memberID: 1n });
  await assert.rejects(alarm, { code: "PERMISSION_DENIED" });
  assert.doesNotMatch(await (await fetch(`${proxy.url}/metrics`)).text(), /production/);

  assert.equal((await run(proxy.url, "endpoint health")).status, 0);
  await client.lease.keepAliveOnce(inside.id);
  await client.lease.revoke(inside.id);
  assert.deepEqual(
    (await direct.kv.keys({ prefix: "" })).map(({ key }) => key),
    ["production/a"],
  );
  clock.start();
});

test("a namespace check that hangs delays a keepalive by only 500 ms", async () => {
  const clock = new VirtualClock();
  const upstream = { unary: () => new Promise(() => undefined) } as unknown as Upstream;
  const leases = new NamespaceLeases(upstream, createNamespace(Buffer.from("staging/")), clock);
  let hasPassed = false;
  void leases.checkRenewal(1n, {} as CallContext)?.then(() => {
    hasPassed = true;
  });
  await clock.advance(499);
  assert.equal(hasPassed, false);
  await clock.advance(1);
  assert.equal(hasPassed, true);
});

test("MemberList returns the registered proxies, and /health reports the cluster", async (t) => {
  const member = await startMemberHere(t);
  const direct = await connectTo(t, member.clientUrls[0]!);
  const start = (address: string, namespace = ""): Promise<GrpcProxy> =>
    startProxy(t, member.clientUrls[0]!, {
      namespace: Buffer.from(namespace),
      advertiseAddress: address,
      resolver: { prefix: "proxies", ttlSeconds: 10 },
    });
  const [one] = [await start("one:1"), await start("two:2")];
  // A client that took this proxy from the list of the others would see different keys.
  const staging = await start("three:3", "staging/");
  await waitFor("all proxies are registered", async () => (await direct.kv.count({ prefix: "" })) === 3);
  const listed = await (await connectTo(t, staging.url)).cluster.list();
  assert.deepEqual(
    listed.members.flatMap(({ clientUrls }) => clientUrls),
    ["three:3"],
  );
  const { members } = await (await connectTo(t, one.url)).cluster.list();
  assert.deepEqual(
    members.map(({ name, clientUrls }) => [name, ...clientUrls]),
    [
      [hostname(), "one:1"],
      [hostname(), "two:2"],
    ],
  );
  for (const page of ["/health", "/proxy/health"]) {
    assert.deepEqual(await (await fetch(one.url + page)).json(), { health: "true", reason: "" });
  }
  assert(Number.isFinite(await metric(one.url, "/metrics", "etcd_server_has_leader")));
  await member.close();
  assert.equal((await fetch(`${one.url}/health`)).status, 503);
  assert.equal((await fetch(`${one.url}/metrics`)).status, 503);
});
