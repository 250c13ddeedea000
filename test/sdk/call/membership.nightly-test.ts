// The client learns fallback endpoints from the member list, and trusts them less than the configured ones.
// It polls, because etcd reports no membership change to clients, and a client's own member may be replaced last.
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { silentLogger } from "../../../lib/log/logger.ts";
import { AuthenticateResponse, MemberListResponse, WatchResponse } from "../../../proto/gen/etcdserverpb/rpc.ts";
import { LineageResponse } from "../../../proto/gen/quoratepb/lineage.ts";
import { Mutex } from "../../../recipes/index.ts";
import { type Client, type ClientOptions, connect } from "../../../sdk/index.ts";
import { publish } from "../../../server/lifecycle/bootstrap/publish.ts";
import type { SimMember } from "../../robustness/sim/sim-member.ts";
import { startLocalMember } from "../../support/local-member.ts";
import { targets } from "../../support/server-under-test.ts";
import { type Simulation, simulate } from "../../support/simulation.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { sleep, waitFor } from "../../support/wait.ts";
import { startProxy } from "../../tools/proxy/support.ts";
import { testCertificate, testKey } from "../connection/tls-fixture.ts";
import { rejection } from "../harness.ts";
import { ScriptedServer } from "../scripted-server.ts";

const fallbacksOf = (client: Client): string[] =>
  client
    .inspect()
    .fallbacks.map(({ url }) => url)
    .sort();

function currentOf(client: Client): string | undefined {
  const { endpoints, fallbacks } = client.inspect();
  return [...endpoints, ...fallbacks].find(({ isCurrent }) => isCurrent)?.url;
}

/** Makes a member advertise a new URL, and returns the route to it. */
async function advertise(simulation: Simulation, member: SimMember, host: string) {
  const route = simulation.route(member, `http://${host}-${member.id}:2379`);
  const { core, process } = member.life!;
  const { directoryId } = core!.peerVerifier.identity;
  const attributes = { id: member.id, name: host, clientUrls: [route.endpoint], directoryId };
  await publish(core!.replica, attributes, { randomId: () => 1n, clock: process.clock, logger: silentLogger });
  return route;
}

const advertiseAll = (simulation: Simulation, host: string) =>
  Promise.all([...simulation.world.members.values()].map((member) => advertise(simulation, member, host)));

for (const loadBalancingPolicy of ["sticky", "pickFirst", "roundRobin"] as const) {
  for (const fault of ["refuse", "blackhole"] as const) {
    simulate(`a lock and a watch outlive all addresses twice (${loadBalancingPolicy}, ${fault})`, async (world) => {
      const routes = await advertiseAll(world, "first");
      const client = await world.connect({ endpoints: routes.map(({ endpoint }) => endpoint), loadBalancingPolicy });
      const lock = await new Mutex(client, "lock").acquire();
      const watch = client.watch("k");
      await watch.ready;
      for (const host of ["second", "third"]) {
        for (const [index, old] of routes.entries()) {
          routes[index] = await advertise(world, old.member, host);
          old[fault]();
          await sleep(5000);
        }
      }
      await sleep(60_000);
      await using clone = client.clone();
      await clone.kv.put("k", "v");
      assert.equal((await watch.next()).value?.events.length, 1);
      assert.equal(lock.signal.aborted, false);
      assert.deepEqual(fallbacksOf(client), routes.map(({ endpoint }) => endpoint).sort());
    });
  }
}

simulate("a working proxy is not bypassed, and the client returns to one that was down", async (world) => {
  const routes = await advertiseAll(world, "member");
  const { client, proxy } = await world.start();
  await client.watch("k").ready;
  await waitFor("the members are known", () => fallbacksOf(client).length === 3);
  // Slower than the delay between the attempts on configured endpoints.
  proxy.delay(150);
  proxy.cut();
  await waitFor("the connection is lost", () => currentOf(client) === undefined);
  await client.kv.get("k");
  assert.equal(currentOf(client), proxy.endpoint);
  assert(routes.every(({ open }) => open.size === 0));

  proxy.refuse();
  await waitFor("a fallback is used", () => currentOf(client)?.includes("member") === true);
  proxy.heal();
  await waitFor("the watch is back at the proxy", () => client.inspect().watchEndpoint === proxy.endpoint);
});

simulate("unreachable fallbacks do not delay the reconnect to a proxy, and are not logged", async (world) => {
  for (const route of await advertiseAll(world, "member")) route.blackhole();
  const warnings: string[] = [];
  const warn = (_: object, message: string): void => void warnings.push(message);
  const logger = { debug() {}, info() {}, warn, error: warn };
  const { client, proxy } = await world.start({ logger });
  await waitFor("the members are known", () => fallbacksOf(client).length === 3);
  proxy.refuse();
  await sleep(2000);
  proxy.heal();
  // The longest backoff is 1 s, whereas an attempt on a fallback lasts 5 s.
  await client.waitForReady({ timeout: 1200 });
  assert.deepEqual(warnings, []);
});

simulate(
  "the client leaves a fallback that has lost its quorum, and does not return to such a member",
  async (world) => {
    const routes = await advertiseAll(world, "member");
    const [first] = routes;
    const client = await world.connect({ endpoints: first!.endpoint });
    await waitFor("the members are known", () => fallbacksOf(client).length === 2);
    first!.refuse();
    await waitFor("a fallback is used", () => client.inspect().fallbacks.some(({ isCurrent }) => isCurrent));
    for (const { member, endpoint } of [routes.find((route) => route.endpoint === currentOf(client))!, first!]) {
      const { network, members } = world.world;
      network.healAll();
      for (const id of members.keys()) {
        network.cut(member.id, id);
        network.cut(id, member.id);
      }
      if (member === first!.member) first!.heal();
      const succeeds = () =>
        client.kv.get("k").then(
          () => true,
          () => false,
        );
      await waitFor("a read succeeds", succeeds, 60_000);
      for (let second = 0; second < 90; second++) {
        await sleep(1000);
        assert.notEqual(currentOf(client), endpoint);
      }
    }
  },
);

simulate("a client for given members stays with them", async (world) => {
  await advertiseAll(world, "member");
  const { client, proxy } = await world.start({ followMembership: false });
  await using clone = (await world.connect()).clone({ endpoints: proxy.endpoint });
  await clone.waitForReady();
  await sleep(20_000);
  assert.deepEqual([fallbacksOf(client), fallbacksOf(clone)], [[], []]);
});

describe("which advertised URLs are used", () => {
  const memberList = "/etcdserverpb.Cluster/MemberList";
  const lineage = "/quoratepb.Lineage/Get";
  const tls = { key: testKey, cert: testCertificate };

  /** Connects to `given`, which advertises `own` for itself and `others` for another member. */
  async function learn(given: ScriptedServer, own: string, others: string[], options: Partial<ClientOptions> = {}) {
    const members = [
      { ID: 1n, clientURLs: [own] },
      { ID: 2n, clientURLs: others },
    ];
    const list = MemberListResponse.encode(MemberListResponse.fromPartial({ header: given.header, members })).finish();
    given.on(memberList, (call) => call.answer(list));
    const client = await connect({ endpoints: given.endpoint, connectTimeout: "60s", ...options });
    await client.refreshEndpoints();
    return client;
  }

  /** Stops `given`, and returns why the only fallback is not used. */
  async function failureOfFallback(client: Client, given: ScriptedServer): Promise<string> {
    await given[Symbol.asyncDispose]();
    void client.kv.get("k").catch(() => undefined);
    const isSettled = () => client.inspect().fallbacks.some((one) => one.lastFailure !== undefined || one.isConnected);
    await waitFor("the fallback has been tried", isSettled);
    assert.equal(client.state, "suspended");
    return (await rejection(client.waitForReady({ timeout: 10 }))).message;
  }

  function serveLineage(server: ScriptedServer, lineageId: number): void {
    server.on(lineage, (call) => call.answer(LineageResponse.encode({ header: server.header, lineageId }).finish()));
  }

  /** Responds like etcd with auth enabled. */
  function requireAuth(server: ScriptedServer): void {
    server.on("/etcdserverpb.Maintenance/Status", (call) => call.end(3, "etcdserver: user name is empty"));
    server.on("/etcdserverpb.Watch/Watch", (call) =>
      call.send(WatchResponse.encode(WatchResponse.fromPartial({ header: server.header, canceled: true })).finish()),
    );
  }

  test("no plaintext after TLS, no Unix socket, and no loopback address through a tunnel", async () => {
    await using given = await ScriptedServer.start({ tls });
    serveLineage(given, 1);
    const others = ["http://10.0.0.2:2379", "https://10.0.0.2:2379", "unixs:///run/q", "https://[::1]:1", "ftp://x"];
    await using client = await learn(given, "https://localhost:2379", others, { tls: { ca: testCertificate } });
    assert.deepEqual(fallbacksOf(client), ["https://10.0.0.2:2379"]);
  });

  test("no URL from an endpoint that may be a namespace proxy in front of etcd", async () => {
    await using given = await ScriptedServer.start();
    const samePort = given.endpoint.replace("127.0.0.1", "127.0.0.2");
    // In the last case the proxy is a sidecar, at the loopback address that the member advertises on its own host.
    for (const own of ["http://10.0.0.1:2379", samePort, given.endpoint]) {
      await using client = await learn(given, own, ["http://10.0.0.2:2379"]);
      assert.deepEqual(fallbacksOf(client), [], own);
    }
  });

  test("no URL from a namespace proxy, even if an earlier endpoint was a member", async (t) => {
    const member = await startLocalMember(tempDir(t), undefined, ["--advertise-client-urls=http://10.0.0.1:2379"]);
    t.after(() => member.close());
    const url = member.clientUrls[0]!;
    const proxy = await startProxy(t, url, { namespace: Buffer.from("staging/") });
    const nested = await startProxy(t, proxy.url);
    await using client = await connect({ endpoints: url, connectTimeout: "60s" });
    assert((await client.refreshEndpoints()).includes("http://10.0.0.1:2379"));
    for (const endpoint of [proxy.url, nested.url]) {
      client.setEndpoints([endpoint]);
      assert.deepEqual(await client.refreshEndpoints(), [endpoint]);
    }
  });

  test("a fallback's certificate is verified even if that of a configured endpoint is not", async () => {
    const given = await ScriptedServer.start({ tls });
    await using other = await ScriptedServer.start({ tls });
    await using client = await learn(given, given.endpoint, [other.endpoint], { tls: { rejectUnauthorized: false } });
    assert.match(await failureOfFallback(client, given), /fallback https:.* signed by an unknown authority/);
  });

  const strangers: readonly (readonly [string, (other: ScriptedServer, given: ScriptedServer) => void, RegExp])[] = [
    ["another cluster", (other) => (other.clusterId = 8n), /belongs to cluster 8/],
    ["another etcd cluster with auth", (other) => requireAuth(Object.assign(other, { clusterId: 8n })), /cluster 8/],
    ["a server that names no cluster", (other) => (other.clusterId = 0n), /not identified/],
    ["etcd with this cluster's ID", (_, given) => serveLineage(given, 1), /not identified/],
    ["Quorate, unlike the configured endpoint", (other) => serveLineage(other, 1), /not identified/],
    [
      "another lineage with this cluster's ID",
      (other, given) => [other, given].forEach((server, index) => void serveLineage(server, index + 1)),
      /another cluster with the same cluster ID/,
    ],
    [
      "a restore at an address that the client has not needed",
      (other, given) => {
        Object.assign(other, { clusterId: 8n, revision: 200n });
        for (const server of [other, given]) serveLineage(server, 1);
      },
      /belongs to cluster 8/,
    ],
  ];
  for (const [title, prepare, reason] of strangers) {
    test(`a fallback gets no token and is not followed if it is ${title}`, async () => {
      const given = await ScriptedServer.start();
      await using other = await ScriptedServer.start();
      prepare(other, given);
      const options = { token: "secret", storeReplacedPolicy: "follow" } as const;
      await using client = await learn(given, given.endpoint, [other.endpoint], options);
      assert.match(await failureOfFallback(client, given), reason);
      assert.deepEqual(
        other.calls.filter((path) => !/Status|Lineage|Watch|Pipeline/.test(path)),
        [],
      );
    });
  }

  test("an idle client logs in again if its token no longer permits reading the list", async () => {
    await using given = await ScriptedServer.start();
    let logins = 0;
    given.on("/etcdserverpb.Auth/Authenticate", (call) =>
      call.answer(AuthenticateResponse.encode({ header: given.header, token: `${++logins}` }).finish()),
    );
    await using _ = await learn(given, given.endpoint, [], { credentials: { username: "a", password: "b" } });
    given.on(memberList, (call) => call.end(16, "etcdserver: invalid auth token"));
    await waitFor("the second login", () => logins === 2);
  });

  test("a client that is using a fallback follows a restore there", async () => {
    const given = await ScriptedServer.start();
    await using other = await ScriptedServer.start();
    for (const server of [other, given]) serveLineage(server, 1);
    await using client = await learn(given, given.endpoint, [other.endpoint]);
    await given[Symbol.asyncDispose]();
    await waitFor("the fallback is used", () => currentOf(client) === other.endpoint);
    Object.assign(other, { clusterId: 8n, revision: 200n }).cut();
    await waitFor("the restore is used", () => client.clusterId === 8n && client.state === "connected");
  });

  for (const isRestore of [true, false]) {
    test(`a client leaves a working fallback once its endpoint leads to ${isRestore ? "a restore" : "another cluster"}`, async () => {
      await using given = await ScriptedServer.start();
      await using other = await ScriptedServer.start();
      for (const server of [other, given]) serveLineage(server, 1);
      await using client = await learn(given, given.endpoint, [other.endpoint], {
        logger: { debug() {}, info() {}, warn() {}, error() {} },
      });
      // Like a proxy that is stopped, and then pointed elsewhere.
      given.on("/etcdserverpb.Maintenance/Status", () => given.cut());
      given.cut();
      await waitFor("the fallback is used", () => currentOf(client) === other.endpoint);
      serveLineage(Object.assign(given, { clusterId: 8n, revision: 200n }), isRestore ? 1 : 2);
      given.on("/etcdserverpb.Maintenance/Status", (call) => call.answer(given.status()));
      const isDone = () =>
        isRestore ? client.clusterId === 8n && currentOf(client) === given.endpoint : client.state === "rejected";
      await waitFor("the client has left the old cluster", isDone);
    });
  }
});

for (const target of targets()) {
  test(`a user without permissions on the cluster follows the members of ${target.name}`, async (t) => {
    const servers = await target.startCluster(3, { args: ["--bcrypt-cost=4"] });
    t.after(() => Promise.all(servers.map((server) => server.dispose())));
    const [first, ...others] = servers.map(({ endpoint }) => endpoint);
    const withLongTimeouts = { endpoints: first!, connectTimeout: "30s", requestTimeout: "30s" } as const;
    await using root = await connect(withLongTimeouts);
    for (const name of ["root", "app"]) {
      await root.auth.users.add(name, "secret");
      await root.auth.roles.add(name);
      await root.auth.users.grantRole(name, name);
    }
    await root.auth.roles.grantPermission("app", "readwrite", "k");
    await root.auth.enable();
    await using client = await connect({ ...withLongTimeouts, credentials: { username: "app", password: "secret" } });
    await using watch = client.watch("k");
    await watch.ready;
    await waitFor("the members are known", () => fallbacksOf(client).join() === others.sort().join());
    await servers[0]!.stop();
    await client.kv.get("k");
    await client.kv.put("k", "v");
    assert.equal((await watch.next()).value?.events.length, 1);
  });
}
