// Discovery of lock holders and waiters through their leases.
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { classifyKey } from "../../../recipes/for-tools.ts";
import { Election, Mutex, Queue, ReadWriteLock, Semaphore, startShards } from "../../../recipes/index.ts";
import { findLocksBelow } from "../../../recipes/inspect/lock-scan.ts";
import { parseQueueKey } from "../../../recipes/inspect/name-scan.ts";
import { type Client, connect } from "../../../sdk/index.ts";
import { startTestServer } from "../../../server/testing/index.ts";
import { scanName } from "../../../tools/console/live/lock-scan.ts";
import { LockView } from "../../../tools/console/live/lock-view.ts";
import { scanQueues } from "../../../tools/console/live/queue-scan.ts";
import type { ContenderInfo, Coordination, LockDetail } from "../../../tools/console/shared/coordination.ts";
import type { LeasePage } from "../../../tools/console/shared/leases.ts";
import { lenientLiveness } from "../../sdk/harness.ts";
import { testEachStore } from "../../support/each-store.ts";
import { fill } from "../../support/fill.ts";
import { VirtualClock } from "../../support/virtual-clock.ts";
import { waitFor } from "../../support/wait.ts";
import { callApi } from "./api-client.ts";
import { startConsole } from "./console.ts";

test("recognizes the lock key layouts of all clients and tells them from other keys", () => {
  const lease = 0x694d7a1bn;
  const read = (key: string): string => {
    const found = classifyKey(key, lease);
    return found === undefined ? "" : [found.kind, found.name, found.wants].filter((part) => part).join(" ");
  };
  const expected = {
    "a/b/694d7a1b": "lock a/b",
    [`election/a/${lease}`]: "lock election/a",
    "a/write/694d7a1b": "lock a/write",
    "a/read/read-694d7a1b-00ff": "readWriteLock a read",
    "a/write/1734000000000000000": "readWriteLock a write",
    "a/write-Lock:abcdefg": "readWriteLock a write",
    "a/holders/694d7a1b-00ff": "semaphore a",
    "/locks/a": "flatLock /locks/a",
    "/tooz/locksa": "flatLock /tooz/locksa",
    "a//shards/owners/694d7a1b": "shards a",
    "/locks/a//shards/members/x": "shards /locks/a",
    "billing/10.0.0.7:80": "",
    "a/694d7a1c": "",
    "694d7a1b": "",
    "__a//claims/00100-0-x": "queue a",
  };
  for (const [key, found] of Object.entries(expected)) assert.equal(read(key), found, key);
  const queues = ["__a/b/00100", "__a//claimed/x", "__a//writers/x", "__a/b"].map(parseQueueKey);
  assert.deepEqual(queues, ["a/b", "a", undefined, undefined]);
  assert.deepEqual(["a/b//queue", "a//delayed/1/x", "a/00100", "http://queue/a"].map(parseQueueKey), [
    "a/b",
    "a",
    undefined,
    undefined,
  ]);
});

testEachStore("finds queues of both layouts behind bulk data and backlogs", async (member) => {
  await using client = await connect(member.endpoint);
  await fill(client, "app/data/", 2600);
  await new Queue(client, "app/mails").addAll(Array.from({ length: 600 }, String));
  await new Queue(client, "app/mails/urgent").add("a", { delay: "1h" });
  await new Queue(client, "go", { keyLayout: "go" }).add("a");
  await new Queue(client, "mixed", { keyLayout: "go" }).add("a", { delay: "1h" });
  await client.kv.put("mixed//queue", "");
  await using viewer = await connect(member.endpoint);
  const { queues, isTruncated } = await scanQueues(viewer, "", new AbortController().signal);
  assert.deepEqual(
    queues.map(({ name, ready, delayed }) => [name, ready, delayed]),
    [
      ["app/mails", 600, 0],
      ["app/mails/urgent", 0, 1],
      ["go", 1, 0],
    ],
  );
  assert.equal(isTruncated, true);
});

async function contend(one: Client, two: Client): Promise<void> {
  await new Mutex(one, "l/lock", { label: "nightly" }).acquire();
  void new Mutex(two, "l/lock").acquire().catch(() => undefined);
  await new Election(one, "e/leader").campaign("10.0.0.1:80");
  const shared = [new ReadWriteLock(one, "l/shared"), new ReadWriteLock(two, "l/shared")] as const;
  await shared[0].read.acquire();
  await shared[1].read.acquire();
  void shared[0].write.acquire().catch(() => undefined);
  for (const client of [one, two]) await new Semaphore(client, "s/permits", { permits: 3 }).acquire();
  const queue = new Queue(one, "q/mails");
  await queue.addAll(["a", "b", "c"]);
  await queue.take();
}

testEachStore("lists locks, elections, semaphores and queues with their holders and waiters", async (member) => {
  await using one = await connect(member.endpoint);
  await using two = await connect(member.endpoint);
  await using server = await startConsole({ endpoints: member.endpoint });
  await contend(one, two);
  const list = async (): Promise<Coordination> => (await callApi<Coordination>(server, "/coordination")).body;
  await waitFor(
    "both waiters are listed",
    async () => (await list()).locks.reduce((all, { waiting }) => all + waiting, 0) === 2,
  );
  const { locks, queues, isTruncated, isHidden } = await list();
  assert.deepEqual(
    locks.map(({ kind, name, held, waiting, permits }) => [kind, name, held, waiting, permits]),
    [
      ["lock", "l/lock", 1, 1, undefined],
      ["sharedLock", "l/shared", 2, 1, undefined],
      ["election", "e/leader", 1, 0, undefined],
      ["semaphore", "s/permits", 2, 0, 3],
    ],
  );
  assert.equal(locks[2]?.holders[0]?.value, "10.0.0.1:80");
  const { host, processId, label } = locks[0]!.holders[0]!;
  assert.deepEqual([typeof host, processId, label], ["string", process.pid, "nightly"]);
  assert.deepEqual(queues, [{ name: "q/mails", ready: 2, delayed: 0, claimed: 1, deadLetters: 0 }]);
  assert.deepEqual([isTruncated, isHidden], [false, false]);
});

testEachStore("lists sets of shards, and takes none of their keys for a lock or a queue", async (member) => {
  await using client = await connect(member.endpoint);
  await using server = await startConsole({ endpoints: member.endpoint });
  const ids = ["read-1", "x//queue", "x/holders/y"];
  await using rooms = startShards(client, "rooms", { shards: ids }, ({ signal }) => once(signal, "abort"));
  await waitFor("all tasks run", () => rooms.running.length === 3);
  const { locks, queues, shards } = (await callApi<Coordination>(server, "/coordination")).body;
  assert.deepEqual([locks, queues, shards], [[], [], [{ name: "rooms", members: 1, owned: 3 }]]);
  assert.match(JSON.stringify((await callApi(server, "/explanations/shards/rooms")).body), /Owned shards: 3/);
});

testEachStore("scans seek past the keys of shards", async ({ endpoint }) => {
  await using client = await connect({ endpoints: endpoint, ...lenientLiveness });
  const { signal } = new AbortController();
  // More keys than a scan lists, behind the backlog of a queue with the same name.
  await fill(client, "a//delayed/", 600);
  await fill(client, "a//shards/owners/", 20_001);
  await new Mutex(client, "a", { session: { ttl: "5m" } }).acquire();
  for (const prefix of ["", "a/"]) {
    const { locks, isTruncated } = await findLocksBelow(client, [prefix], { maxKeys: 20_000, signal });
    assert.deepEqual([locks.map(({ name }) => name), isTruncated], [["a"], false]);
  }
  assert.equal((await scanName(client, "a", signal)).length, 1);
  const { shards, isTruncated } = await scanQueues(client, "", signal);
  assert.deepEqual([shards, isTruncated], [[{ name: "a", members: 0, owned: 20_001 }], false]);
});

testEachStore("force-releases a lock by deleting its key or revoking its lease", async (member) => {
  await using one = await connect(member.endpoint);
  await using two = await connect(member.endpoint);
  await using server = await startConsole({ endpoints: member.endpoint });
  const detail = async (): Promise<LockDetail> =>
    (await callApi<LockDetail>(server, "/coordination/names/l/lock")).body;
  const held = await new Mutex(one, "l/lock").acquire();
  const other = await new Mutex(one, "l/other").acquire();
  const next = new Mutex(two, "l/lock").acquire();
  await waitFor("the waiter is listed", async () => (await detail()).lines[0]?.waiters.length === 1);
  const request = ({ key, token, leaseId }: ContenderInfo, scope: string) => ({ body: { key, token, leaseId, scope } });

  const [holder] = (await detail()).lines[0]!.holders;
  assert.equal(holder?.token, held.token.toString());
  assert.equal((await callApi(server, "/coordination/release", request({ ...holder, token: "1" }, "key"))).status, 409);
  assert.equal((await callApi(server, "/coordination/release", request(holder, "all"))).status, 400);
  assert.equal((await callApi(server, "/coordination/release", request(holder, "key"))).status, 200);
  await waitFor("the holder detects the loss", () => held.lost !== undefined);
  assert.equal(other.lost, undefined);

  const taken = await next;
  const { lines, earlier } = await detail();
  assert.deepEqual([lines[0]?.holders[0]?.token, lines[0]?.waiters], [taken.token.toString(), []]);
  assert.equal(typeof lines[0]?.holders[0]?.heldMs, "number");
  assert.deepEqual(
    earlier.map(({ contender }) => contender.token),
    [holder.token],
  );

  assert.equal((await callApi(server, "/coordination/release", request(lines[0]!.holders[0]!, "lease"))).status, 200);
  await waitFor("the holder detects the loss", () => taken.lost !== undefined);
  assert.deepEqual((await detail()).lines, []);
  // A released lock keeps its history but is not listed.
  const { locks } = (await callApi<Coordination>(server, "/coordination")).body;
  assert.deepEqual(
    locks.map(({ name }) => name),
    ["l/other"],
  );
  assert.equal((await detail()).earlier.length, 2);
});

testEachStore("a non-root user sees only the locks under readable prefixes", async (member) => {
  await using client = await connect(member.endpoint);
  await using elsewhere = await connect(member.endpoint);
  const { users, roles } = client.auth;
  await users.add("root", "r");
  await roles.add("root");
  await users.grantRole("root", "root");
  await users.add("ann", "a");
  await roles.add("mine");
  await roles.grantPermission("mine", "read", { prefix: "mine/" });
  await users.grantRole("ann", "mine");
  await new Mutex(client, "mine/lock").acquire();
  await new Mutex(elsewhere, "theirs").acquire();
  for (const name of ["mine/rooms", "rooms"]) {
    for (const key of ["members/m", "owners/0", "owners/1"]) await client.kv.put(`${name}//shards/${key}`, "");
  }
  await client.auth.enable();
  await using server = await startConsole({ endpoints: member.endpoint });
  const { cookie } = await callApi(server, "/login", { body: { name: "ann", password: "a" } });
  const { status, body } = await callApi<Coordination>(server, "/coordination", { cookie });
  assert.equal(status, 200, JSON.stringify(body));
  assert.deepEqual([body.locks.map(({ name }) => name), body.isHidden], [["mine/lock"], true]);
  assert.deepEqual(body.shards, [{ name: "mine/rooms", members: 1, owned: 2 }]);
  assert.match(JSON.stringify((await callApi(server, "/explanations/shards/rooms", { cookie })).body), /name\.denied/);
  assert.equal((await callApi(server, "/coordination/names/theirs", { cookie })).status, 403);
  // The holders have no credentials, and could not release their locks.
  await using root = await connect({ endpoints: member.endpoint, credentials: { username: "root", password: "r" } });
  await root.auth.disable();
});

testEachStore("the holder and its lease are found among older data keys", async ({ endpoint }) => {
  await using client = await connect({ endpoints: endpoint, ...lenientLiveness });
  await using server = await startConsole({ endpoints: endpoint });
  const holder = async () =>
    (await callApi<LockDetail>(server, "/coordination/names/orders")).body.lines[0]?.holders[0]?.key;
  await fill(client, "orders/!", 2500);
  const { key } = await new Mutex(client, "orders", { session: { ttl: "5m" } }).acquire();
  assert.equal(await holder(), key);
  assert.equal((await callApi<LeasePage>(server, `/leases?find=${key}`)).body.leases.length, 1);
  await fill(client, "orders/#", 18_000);
  assert.equal(await holder(), key);
});

test("the time of an acquisition is known only if the previous scan was recent", async (t) => {
  await using server = await startTestServer();
  await using client = await connect(server.endpoint);
  const clock = new VirtualClock();
  let nowMs = 0;
  t.mock.method(clock, "nowMs", () => nowMs);
  const view = new LockView(client, "", clock);
  await view.all.get();
  const heldSince: unknown[] = [];
  for (const gapMs of [30_000, 2000, 30_000]) {
    await using _held = await new Mutex(client, "lock").acquire();
    nowMs += gapMs;
    const [holder] = (await view.all.get()).locks[0]!.holders;
    heldSince.push(view.observationOf("lock", holder!)?.heldSinceMs);
  }
  assert.deepEqual(heldSince, [undefined, 32_000, undefined]);
});
