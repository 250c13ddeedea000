// Tests every explainer with real holders, waiters and instances, including missing names and missing permissions.
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import {
  Election,
  Mutex,
  openSession,
  Queue,
  ReadWriteLock,
  Registry,
  Semaphore,
  startShards,
  startSingleton,
} from "../../../recipes/index.ts";
import { type Client, connect } from "../../../sdk/index.ts";
import { explainShards } from "../../../tools/diagnostics/explain/shards.ts";
import { type Explanation, explain } from "../../../tools/diagnostics/index.ts";
import { lenientLiveness } from "../../sdk/harness.ts";
import { testEachStore } from "../../support/each-store.ts";
import { fill } from "../../support/fill.ts";
import { waitFor } from "../../support/wait.ts";
import { goValue } from "../discovery/http-support.ts";
import { eachServer } from "./each-server.ts";

const codes = ({ findings }: Explanation): readonly string[] => findings.map(({ code }) => code);
const adviceFor = ({ findings }: Explanation, code: string): string | undefined =>
  findings.find((finding) => finding.code === code)?.advice;

eachServer((world) => {
  /** Waits until a lock has the given number of keys. */
  const untilInLine = (client: Client, prefix: string, count: number): Promise<void> =>
    waitFor(`${count} keys below ${prefix}`, async () => (await client.kv.count({ prefix })) === count);

  test("explains a lock's holder, waiters and previous holder", async () => {
    const client = await world.connect();
    const name = `${world.prefix()}orders/42`;
    const sessions = await Promise.all([1, 2, 3].map(() => openSession(client, { ttl: "30s" })));
    const [first, second, third] = sessions.map((session) => new Mutex(client, name, { session, label: "report" }));
    const earlier = await first!.acquire();
    await earlier.release();
    const held = await second!.acquire();
    const waiting = third!.acquire();
    await untilInLine(client, `${name}/`, 2);

    const explanation = await explain(client, "lock", name);
    assert.deepEqual(codes(explanation), [
      "lock.heldSince",
      "holder.lease",
      "lock.waitingSince",
      "lock.revoke",
      "lock.before",
    ]);
    const [holder, waiter, past] = explanation.parties;
    assert.deepEqual([holder?.role, holder?.pid, holder?.token], ["present", process.pid, Number(held.token)]);
    assert.deepEqual([waiter?.role, past?.role], ["waiting", "past"]);
    assert.match(explanation.findings[0]!.text, new RegExp(`\\(pid ${process.pid}, report\\) holds .*orders/42`));
    assert.equal(adviceFor(explanation, "lock.revoke"), `quorate lease revoke ${sessions[1]!.id.toString(16)}`);
    assert.deepEqual(JSON.parse(JSON.stringify(explanation)), explanation);

    await held.release();
    await (await waiting).release();
    assert.deepEqual(codes(await explain(client, "lock", name)).slice(0, 2), ["lock.none", "lock.before"]);
    await Promise.all(sessions.map((session) => session.close()));
  });

  test("explains read-write locks and semaphores", async () => {
    const client = await world.connect();
    const prefix = world.prefix();
    await using session = await openSession(client, { ttl: "30s" });
    const catalogue = new ReadWriteLock(client, `${prefix}catalogue`, { session });
    const reading = await catalogue.read.acquire();
    const writing = catalogue.write.acquire();
    await untilInLine(client, `${prefix}catalogue/`, 2);
    const readWrite = await explain(client, "lock", `${prefix}catalogue`);
    assert.equal(readWrite.findings[0]?.code, "lock.readWrite");
    assert.deepEqual(readWrite.findings[0]?.values, { name: `${prefix}catalogue`, readers: 1, writers: 0, waiters: 1 });
    await reading.release();
    await (await writing).release();

    const exports = new Semaphore(client, `${prefix}exports`, { permits: 2, session });
    const permit = await exports.acquire();
    const semaphore = await explain(client, "lock", `${prefix}exports`);
    assert.deepEqual(semaphore.findings[0]?.values, { name: `${prefix}exports`, taken: 1, permits: 2, waiters: 0 });

    const exclusive = new Mutex(client, `${prefix}exports`, { session }).acquire();
    await untilInLine(client, `${prefix}exports/`, 2);
    const mixed = await explain(client, "lock", `${prefix}exports`);
    assert.deepEqual(
      mixed.findings.map(({ code }) => code).filter((code) => /mixed|semaphore|held|waiting/.test(code)),
      ["lock.mixed", "lock.heldSince", "lock.waitingSince"],
    );
    await permit.release();
    await (await exclusive).release();
  });

  test("recognizes the same keys of a read-write lock as the lock itself", async () => {
    const client = await world.connect();
    const { id: leaseId } = await client.lease.grant({ ttl: "1h" });
    for (const side of ["read", "write"]) {
      for (const suffix of ["-1", `/${side}-1`, "/1", "/other", "-cache/1", "ers/1", `/${side}-cache/1`]) {
        const name = `${world.prefix()}catalogue`;
        await client.kv.put(`${name}/${side}${suffix}`, "", { leaseId });
        const { readers, writer } = await new ReadWriteLock(client, name).inspect();
        const isReadWrite = codes(await explain(client, "lock", name)).includes("lock.readWrite");
        assert.equal(isReadWrite, readers.length > 0 || writer !== undefined, `${side}${suffix}`);
      }
    }
  });

  test("does not list the past holder of a nested lock", async () => {
    const client = await world.connect();
    const name = `${world.prefix()}orders`;
    await using session = await openSession(client, { ttl: "30s" });
    await (await new Mutex(client, `${name}/42`, { session }).acquire()).release();
    await using _lock = await new Mutex(client, name, { session }).acquire();
    const { parties } = await explain(client, "lock", name);
    assert.deepEqual(
      parties.map(({ role }) => role),
      ["present"],
    );
  });

  test("names the active instance of a singleton, whose election has the values of a lock", async () => {
    const client = await world.connect();
    const name = `${world.prefix()}job`;
    await using job = startSingleton(client, name, async ({ signal }) => void (await once(signal, "abort")));
    while (job.state !== "running") await once(job, "state");
    const { isThere, parties } = await explain(client, "election", name);
    assert.deepEqual([isThere, parties.map(({ role }) => role)], [true, ["present"]]);
  });

  test("explains an election's current and previous leader, and distinguishes it from a lock", async () => {
    const client = await world.connect();
    const name = `${world.prefix()}scheduler`;
    const sessions = await Promise.all([1, 2].map(() => openSession(client, { ttl: "30s" })));
    const [first, second] = sessions.map((session) => new Election(client, name, { session }));
    await (await first!.campaign("node-1")).resign();
    const leadership = await second!.campaign("node-2");
    const explanation = await explain(client, "election", name);
    assert.deepEqual(codes(explanation), ["election.leader", "holder.lease", "election.before"]);
    assert.deepEqual(
      explanation.parties.map(({ role, who }) => [role, who]),
      [
        ["present", "node-2"],
        ["past", "node-1"],
      ],
    );
    const asLock = await explain(client, "lock", name);
    assert.equal(asLock.isThere, false);
    assert.equal(adviceFor(asLock, "near.election"), `quorate explain election ${name}`);
    await leadership.resign();
    assert.deepEqual((await explain(client, "lock", name)).parties, [], "who led has held no lock");
    await Promise.all(sessions.map((session) => session.close()));
  });

  test("explains a queue's items, consumers and dead letters", async () => {
    const client = await world.connect();
    const name = `${world.prefix()}mails`;
    const queue = new Queue(client, name, { retry: { maxAttempts: 1 } });
    await queue.addAll(["bad", "slow", "later"]);
    const bad = await queue.take();
    await bad.fail(new Error("no such recipient"));
    const idle = await explain(client, "queue", name);
    assert.deepEqual(codes(idle), ["queue.items", "queue.idle", "queue.deadLetter"]);
    assert.match(idle.findings[2]!.text, /no such recipient/);
    const slow = await queue.take();
    const busy = await explain(client, "queue", name);
    assert.deepEqual(busy.items, { ready: 1, claimed: 1, delayed: 0, deadLetters: 1 });
    assert.equal(busy.parties[0]?.pid, process.pid);
    await slow.done();
    await queue.addAll(Array(6).fill("bad"));
    for (let left = 7; left > 0; left--) await (await queue.take()).fail("no");
    assert.equal((await explain(client, "queue", name)).findings.at(-1)?.text, "Dead letters that are not listed: 3.");
  });

  test("explains the members of a set of shards, a failing task, a hung shutdown and unowned shards", async () => {
    const client = await world.connect();
    const name = `${world.prefix()}rooms`;
    const hanging = new AbortController();
    const returned = once(hanging.signal, "abort");
    let attempts = 0;
    const rooms = startShards(
      client,
      name,
      { shards: 7, address: "10.0.0.1:80", restartDelay: "1ms" },
      ({ id, signal }) => {
        if (id === "1" && attempts++ < 2) throw new Error("no database");
        return id === "0" ? returned : once(signal, "abort");
      },
    );
    rooms.on("failure", () => undefined);
    try {
      await waitFor("all tasks run", () => attempts === 3 && rooms.running.length === 7);
      const running = await explain(client, "shards", name, { shard: "1" });
      assert.deepEqual(codes(running), ["shards.fixed", "shards.owner", "shards.member", "shards.failing"]);
      const who = `${running.parties[0]?.host} (pid ${process.pid}) [10.0.0.1:80]`;
      assert.deepEqual(
        running.findings.map(({ values }) => values),
        [
          { name, count: 7, members: 1 },
          { id: "1", who, token: Number(rooms.ownerOf("1")!.token) },
          { who, count: 7 },
          { id: "1", who, failures: 2 },
        ],
      );
      const later = await explainShards({ client, name, signal: undefined, nowMs: Date.now() + 120_000 });
      assert.deepEqual(codes(later!), ["shards.fixed", "shards.member"]);
      assert.equal(
        adviceFor(await explain(client, "shards", `${name}s`), "near.shards"),
        `quorate explain shards ${name}`,
      );
      void rooms.close();
      await untilInLine(client, `${name}/`, 2);
      const leaving = await explain(client, "shards", name, { shard: "1" });
      assert.deepEqual(codes(leaving), ["shards.fixed", "shards.noOwner", "shards.noMember", "shards.leaving"]);
      const [, , unowned, owner] = leaving.findings;
      assert.deepEqual([unowned?.level, unowned?.values], ["problem", { count: 6, ids: "1, 2, 3, 4, 5, +1" }]);
      assert.deepEqual(owner?.values, { who, ids: "0" });
    } finally {
      hanging.abort();
      await rooms.close();
    }
  });

  test("explains stuck tasks and a deleted count, and limits the list of members", async () => {
    const client = await world.connect();
    const name = `${world.prefix()}accounts`;
    const put = (key: string, value: string) => client.kv.put(`${name}//shards/${key}`, value);
    for (let index = 0; index < 22; index++) await put(`members/${index}`, index === 9 ? '{"stuck":["old"]}' : "");
    assert.equal(codes(await explain(client, "shards", name))[0], "shards.noCount");
    await put("count", "ids");
    await put("ids/acme", "");
    const explanation = await explain(client, "shards", name, { shard: "globex" });
    const members = Array(20).fill("shards.member");
    assert.deepEqual(codes(explanation), [
      "shards.named",
      "shards.unknown",
      "shards.unowned",
      ...members,
      "shards.more",
      "shards.stuck",
    ]);
    assert.deepEqual(
      explanation.findings.slice(-2).map(({ values }) => values["count"] ?? values["ids"]),
      [2, "old"],
    );
  });

  test("explains a service's registered, deregistered and expired instances", async () => {
    const client = await world.connect();
    const service = `${world.prefix()}billing`;
    const registry = new Registry(client);
    const [stays, leaves] = await Promise.all(
      ["10.0.0.1:80", "10.0.0.2:80"].map((address) => registry.register({ service, address })),
    );
    await using lost = await openSession(client, { ttl: "30s" });
    await client.kv.put(`services/${service}/10.0.0.3:80`, JSON.stringify({ Op: 0, Addr: "10.0.0.3:80" }), {
      leaseId: lost.id,
    });
    await lost.close();
    await leaves!.close();
    const explanation = await explain(client, "service", service);
    assert.deepEqual(codes(explanation), ["service.listed", "service.left", "service.lost", "xds.grpc", "xds.envoy"]);
    await stays!.close();
    assert.equal((await explain(client, "service", service)).findings[0]?.code, "service.none");
  });

  test("explains what xDS clients get, and why an instance is left out", async () => {
    const client = await world.connect();
    const service = `${world.prefix()}billing`;
    const { persistent } = new Registry(client);
    for (const instance of [
      { address: "10.0.0.1:80", weight: 3, zone: "eu-1", metadata: { ports: { grpc: 81 }, "envoy-timeout": "1s" } },
      { address: "10.0.0.2:80", weight: 0, metadata: { "envoy-timeout": "2s" } },
      { address: "10.0.0.3" },
      { address: "unix:/run/billing", id: "socket" },
      { address: "web.test:80" },
    ])
      await persistent.add({ service, ...instance });
    const findings = (await explain(client, "service", service)).findings.filter(({ code }) => code.startsWith("xds."));
    assert.deepEqual(
      findings.map(({ code, values }) => `${code} ${values["shares"] ?? values["settings"] ?? values["address"]}`),
      [
        "xds.grpc 10.0.0.1:81 (75%, eu-1), web.test:80 (25%)",
        "xds.envoy 10.0.0.1:80 (75%, eu-1), web.test:80 (25%)",
        "xds.settings envoy-timeout=1s",
        "xds.otherSettings 10.0.0.2:80",
        "xds.noWeight 10.0.0.2:80",
        "xds.noPort 10.0.0.3",
        "xds.local unix:/run/billing",
        "xds.hostName web.test:80",
      ],
    );
  });

  test("a lease refers to the recipes and the plain keys that are attached to it", async () => {
    const client = await world.connect();
    const name = `${world.prefix()}nightly run`;
    await using session = await openSession(client, { ttl: "30s" });
    const lock = await new Mutex(client, name, { session }).acquire();
    const id = session.id.toString(16);
    const lease = await explain(client, "lease", id);
    assert.deepEqual(codes(lease), ["lease.left", "lease.key", "lease.end"]);
    assert.equal(adviceFor(lease, "lease.key"), `quorate explain lock '${name}'`);
    assert.equal(adviceFor(await explain(client, "lease", `0x${id}`), "lease.end"), `quorate lease revoke ${id}`);
    await lock.release();
    const key = `${world.prefix()}plain`;
    await client.kv.put(key, "v", { leaseId: BigInt(`0x${id}`) });
    assert.equal(adviceFor(await explain(client, "lease", id), "lease.key"), `quorate history ${key}`);
    assert.deepEqual(codes(await explain(client, "lease", "123456")).slice(0, 1), ["lease.none"]);
    assert.deepEqual(codes(await explain(client, "lease", "orders")).slice(0, 1), ["lease.badName"]);
  });

  test("suggests similar names for an unknown name", async () => {
    const client = await world.connect();
    const prefix = world.prefix();
    await using session = await openSession(client, { ttl: "30s" });
    const lock = await new Mutex(client, `${prefix}locks/invoices`, { session }).acquire();
    const misspelt = await explain(client, "lock", `${prefix}locks/invoises`);
    assert.deepEqual(codes(misspelt), ["lock.none", "near.lock"]);
    assert.equal(misspelt.isThere, false);
    assert.equal(adviceFor(misspelt, "near.lock"), `quorate explain lock ${prefix}locks/invoices`);
    const short = await explain(client, "service", "invoices");
    assert.deepEqual(codes(short), ["service.none", "near.lock"]);
    await lock.release();
    assert.deepEqual(codes(await explain(client, "queue", "zebra")), ["queue.none", "near.nothing"]);
  });

  test("reports an unrelated key under a lock's prefix", async () => {
    const client = await world.connect();
    const name = `${world.prefix()}orders`;
    await using session = await openSession(client, { ttl: "30s" });
    await using other = await openSession(client, { ttl: "30s" });
    await client.kv.put(`${name}/note`, "not part of the lock");
    const held = await new Mutex(client, name, { session }).acquire();
    const waiting = new Mutex(client, name, { session: other }).acquire();
    await untilInLine(client, `${name}/`, 3);
    const explanation = await explain(client, "lock", name);
    assert.equal(adviceFor(explanation, "lock.foreignKey"), `quorate get ${name}/note`);
    await held.release();
    await (await waiting).release();
  });
});

testEachStore("suggests the missing permission", async (server) => {
  await using root = await connect({ endpoints: server.endpoint });
  await root.auth.users.add("root", "secret");
  await root.auth.users.grantRole("root", "root");
  await root.auth.users.add("ann", "secret");
  await root.auth.roles.add("reports");
  await root.auth.users.grantRole("ann", "reports");
  const { id } = await root.lease.grant({ ttl: "10m" });
  await root.kv.put("secret", "x", { leaseId: id });
  await root.auth.enable();
  const credentials = { username: "ann", password: "secret" };
  await using client = await connect({ endpoints: server.endpoint, credentials });
  const explanation = await explain(client, "lock", "orders/42", { user: "ann" });
  assert.deepEqual(codes(explanation), ["name.denied"]);
  assert.equal(adviceFor(explanation, "name.denied"), "quorate role grant-permission reports read orders/42/ --prefix");
  assert.deepEqual(codes(await explain(client, "lease", id.toString(16))), ["lease.left", "lease.hidden"]);
});

testEachStore("counts the instances beyond the listing limit", async (server) => {
  await using client = await connect(server.endpoint);
  for (let port = 1; port <= 23; port++) {
    await client.kv.put(`services/billing/127.0.0.1:${port}`, goValue(`127.0.0.1:${port}`));
  }
  const [listed, ...others] = (await explain(client, "service", "billing")).findings;
  assert.deepEqual([listed?.values, listed?.advice], [{ count: 23 }, "quorate service show billing"]);
  // Each instance needs attention, because it has no lease.
  const [more, grpc] = others.slice(20);
  assert.deepEqual([more?.values, more?.advice], [{ count: 3 }, "quorate service show billing"]);
  assert.match(grpc!.text, /127\.0\.0\.1:13 \(4\.35%\), \+18\.$/);
});

testEachStore("a truncated listing is not reported as a free lock or a vacant election", async ({ endpoint }) => {
  await using client = await connect({ endpoints: endpoint, ...lenientLiveness });
  const { id: leaseId } = await client.lease.grant({ ttl: "5m" });
  for (const key of [`orders/${leaseId.toString(16)}`, "secret"]) await client.kv.put(key, "", { leaseId });
  await fill(client, "orders/!", 100_000);
  // The leases lead to the holder, but only for a user who may read them.
  assert.deepEqual(codes(await explain(client, "lock", "orders")).slice(0, 1), ["lock.held"]);
  const { users, roles } = client.auth;
  await users.add("root", "secret");
  await users.grantRole("root", "root");
  await users.add("ann", "secret");
  await roles.add("orders");
  await roles.grantPermission("orders", "read", { prefix: "orders/" });
  await users.grantRole("ann", "orders");
  await client.auth.enable();
  const credentials = { username: "ann", password: "secret" };
  await using ann = await connect({ endpoints: endpoint, credentials, ...lenientLiveness });
  for (const kind of ["lock", "election"] as const) {
    const found = codes(await explain(ann, kind, "orders"));
    assert.deepEqual([found.includes("name.truncated"), found.includes(`${kind}.none`)], [true, false]);
  }
});
