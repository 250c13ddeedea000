// Prefix quotas, rate limits and `top` on a member, through the SDK, the CLI and the HTTP APIs. The member's clock is
// stopped, so token buckets refill only when the test advances it.

import assert from "node:assert/strict";
import { test } from "node:test";
import { groupOf, PrefixGroups } from "../../../lib/collections/prefix-groups.ts";
import type { StructuredLogger } from "../../../lib/log/logger.ts";
import { nextTurn } from "../../../lib/time/timers.ts";
import { Mutex, openSession, Queue } from "../../../recipes/index.ts";
import { type Client, connect, op, QuorateError, RateLimitError } from "../../../sdk/index.ts";
import { startMemberOn } from "../../../server/server.ts";
import { ClientTable } from "../../../server/services/quota/client-table.ts";
import { memberConfigOf } from "../../../server/testing/member-config.ts";
import { MemoryEnv } from "../../../server/testing/memory-env.ts";
import { TestClock } from "../../../server/testing/test-clock.ts";
import { fill } from "../../support/fill.ts";
import { waitFor } from "../../support/wait.ts";
import { runInProcess } from "../../tools/cli/run-program.ts";
import { startProxy } from "../../tools/proxy/support.ts";

const base64 = (text: string): string => Buffer.from(text).toString("base64");

test("quotas and rate limits", async (t) => {
  const logged: string[] = [];
  const logger: StructuredLogger = {
    log: (_level, message, fields) => void logged.push(`${message} ${JSON.stringify(fields)}`),
    child: () => logger,
  };
  const clock = new TestClock();
  const config = { ...memberConfigOf("http://127.0.0.1:1", {}), enableV2: true, memoryBudgetBytes: 128 * 2 ** 20 };
  const member = await startMemberOn(new MemoryEnv(clock), config, {
    logger,
    onFailed: (error) => assert.fail(String(error)),
  });
  const url = member.clientUrls[0]!;
  const clients: Client[] = [];
  t.after(async () => {
    clock.start();
    await Promise.all(clients.map((client) => client.close({ revokeLeases: false })));
    await member.close();
    clock.close();
  });
  clock.stop();

  const run = (user: string, args: string, input = "") =>
    runInProcess([`--endpoints=${url}`, ...(user ? [`--user=${user}:secret`] : []), ...args.split(" ")], { input });
  const must = async (user: string, args: string, input = ""): Promise<string> => {
    const { status, stdout, stderr } = await run(user, args, input);
    assert.equal(status, 0, stderr);
    return stdout.toString();
  };
  const json = async (user: string, args: string) => JSON.parse(await must(user, args));
  const login = async (username: string, maxAttempts = 1): Promise<Client> => {
    const credentials = { username, password: "secret" };
    clients.push(await connect({ endpoints: url, credentials, retry: { maxAttempts }, requestTimeout: "60s" }));
    return clients.at(-1)!;
  };
  const metrics = async (): Promise<string> => (await fetch(`${url}/metrics`)).text();
  const assertLogged = (pattern: RegExp): void => assert.match(logged.join("\n"), pattern);

  assert.match((await run("", "rate-limit set app --requests-per-second=1")).stderr, /auth is disabled/);
  await must("", "rate-limit delete app");
  for (const user of ["root", "app", "other"]) await must("", `user add ${user}:secret`);
  await must("", "role add app");
  for (const prefix of ["app/", "/v2/keys/"]) await must("", `role grant-permission app readwrite ${prefix} --prefix`);
  for (const user of ["app", "other"]) await must("", `user grant-role ${user} app`);
  await must("", "auth enable");
  const [root, app] = [await login("root"), await login("app")];
  const post = (path: string, body: object, token = "") =>
    fetch(`${url}/v3/${path}`, {
      method: "POST",
      body: JSON.stringify(body),
      headers: token ? { authorization: token } : {},
    });
  const { token } = (await (await post("auth/authenticate", { name: "app", password: "secret" })).json()) as {
    token: string;
  };
  const v2 = (method: string, target: string) =>
    fetch(`${url}/v2/keys/${target}`, { method, headers: { authorization: token } });

  await t.test("a quota rejects growth, names its prefix, and lets writes shrink the usage", async () => {
    await app.kv.put("app/a/1", "12345");
    await must("root", "quota set app/ --max-bytes=1KiB");
    const { quotas } = await json("root", "quota set app/a/ --max-keys=2");
    assert.deepEqual(quotas, [{ prefix: "app/a/", maxKeys: 2, maxBytes: 0, keys: 1, bytes: 12, isCounting: false }]);
    const lease = await app.lease.grant({ ttl: "1h" });
    await app.kv.put("app/a/2", "", { leaseId: lease.id });
    const exceeded = (text: RegExp) => (error: unknown) => {
      assert(error instanceof QuorateError && error.code === "QUOTA_EXCEEDED", String(error));
      assert.deepEqual([error.outcome, error.retryable], ["notApplied", false]);
      assert.match(error.message, text);
      return true;
    };
    await assert.rejects(root.kv.put("app/a/3", ""), exceeded(/"app\/a\/" is limited to 2 keys/));
    const txn = app.txn().then(op.put("app/b", ""), op.put("app/a/1", "x".repeat(1024)));
    await assert.rejects(txn.commit(), exceeded(/"app\/" is limited to 1024 bytes/));
    assert.equal(await app.kv.get("app/b"), undefined);
    assert.equal((await post("kv/put", { key: base64("app/a/3") }, token)).status, 429);
    assert.equal((await post("lock/lock", { name: base64("app/a"), lease: `${lease.id}` }, token)).status, 429);
    await app.lease.revoke(lease.id);
    await app.kv.put("app/a/3", "");
    await must("root", "quota set app/ --max-bytes=1");
    await app.kv.put("app/a/1", "1");
    const scraped = await metrics();
    for (const series of [
      'rejections_total{prefix="app/a/"} 3',
      'used_keys{prefix="app/a/"} 2',
      'max_keys{prefix="app/a/"} 2',
      'used_bytes{prefix="app/"} 15',
      'max_bytes{prefix="app/"} 1',
    ])
      assert(scraped.includes(`quorate_prefix_quota_${series}\n`), series);
    assertLogged(/prefix quota exceeded {"prefix":"app\/a\/"/);
    for (const prefix of ["app/", "app/a/"]) await must("root", `quota delete ${prefix}`);
    assert.match((await run("root", "quota delete app/")).stderr, /has none/);
    assert((await metrics()).includes('quorate_prefix_quota_max_bytes{prefix="app/"} 0'));
    await app.kv.put("app/a/4", "");
  });

  // Queues get their own clients. A client deletes their idle keys seconds later, which would count against a rate limit.
  await t.test("a consumer drains a queue that is over its quota, and producers are rejected", async () => {
    await using client = await login("app");
    const queue = new Queue(client, "app/jobs", { idRetention: "1m", retry: { backoff: 0 } });
    for (let n = 0; n < 30; n++) await queue.add("x".repeat(100), { id: `${n}` });
    await must("root", "quota set app/jobs/ --max-keys=5 --max-bytes=1000");
    await assert.rejects(queue.add("more"), { code: "QUOTA_EXCEEDED" });
    await (await queue.take()).fail("once", { delay: 0 });
    await (await queue.take()).release();
    for (let n = 0; n < 30; n++) await (await queue.take()).done();
    assert.deepEqual(await queue.add("again", { id: "7" }), { id: "7", isDuplicate: true });
    await must("root", "quota delete app/jobs/");
  });

  await t.test("a consumer drains a full queue that has no marker, and then waits", async () => {
    await using producer = await login("app");
    for (const value of ["a", "b"]) await new Queue(producer, "app/unmarked").add(value);
    await producer.kv.delete("app/unmarked//queue");
    await must("root", "quota set app/unmarked/ --max-keys=1");
    await using client = await login("app");
    const queue = new Queue(client, "app/unmarked");
    for (let n = 0; n < 2; n++) await (await queue.take()).done();
    await assert.rejects(queue.take({ timeout: 0 }), { code: "TIMEOUT" });
    await must("root", "quota delete app/unmarked/");
  });

  await t.test("failure reasons that use up the reserve do not stop a queue's consumers", async () => {
    await using client = await login("app");
    const queue = new Queue(client, "app/failing");
    for (let n = 0; n < 20; n++) await queue.add("x");
    await must("root", "quota set app/failing/ --max-keys=5");
    for (let n = 0; n < 20; n++) await (await queue.take()).fail("unavailable", { delay: 3_600_000 });
    await must("root", "quota delete app/failing/");
  });

  await t.test("top shows the largest prefixes and the busiest clients that the user may see", async () => {
    await fill(root, "big/x/", 2500);
    await root.kv.put("big/y/1", "v".repeat(100_000));
    const top = await json("root", "top big/");
    assert.deepEqual(top.prefixes, [
      { prefix: "big/y/", keys: 1, bytes: 100_007 },
      { prefix: "big/x/", keys: 2500, bytes: 2500 * 6 + 8890 },
    ]);
    assert.deepEqual(
      top.clients.map(({ user, address }: { user: string; address: string }) => `${user} ${address}`),
      ["root 127.0.0.1", "app 127.0.0.1", " 127.0.0.1"],
    );
    assert.equal(
      (await json("root", "top --prefixes --depth=2 --sort-by=count --limit=1")).prefixes[0].prefix,
      "big/x/",
    );
    assert.match(await must("root", "top -w table"), /big\/ +│ +2501 │.*Busiest clients/s);
    const own = await json("app", "top app/");
    assert.deepEqual(
      own.clients.map(({ user }: { user: string }) => user),
      ["app"],
    );
    for (const prefix of ["", " big/", " app"])
      assert.match((await run("app", `top${prefix}`)).stderr, /read permission on the whole prefix/);
  });

  await t.test("a user cannot take all leases or revoke another's, and its deletion removes its own", async () => {
    await must("root", "user add staging:secret");
    const staging = await login("staging");
    const before = (await root.lease.list()).length;
    const { id } = await app.lease.grant({ ttl: "1h" });
    await assert.rejects(staging.lease.revoke(id), { code: "PERMISSION_DENIED" });
    await assert.rejects(staging.lease.keepAliveOnce(id), { code: "PERMISSION_DENIED" });
    const grantAll = async (): Promise<void> => {
      for (let count = 0; count < 200; count++) await staging.lease.grant({ ttl: "1h" });
    };
    const limited = { code: "QUOTA_EXCEEDED", outcome: "notApplied", message: /"staging" is limited to 3072 leases/ };
    await Promise.all(Array.from({ length: 128 }, () => assert.rejects(grantAll(), limited)));
    assertLogged(/lease limit exceeded {"user":"staging","leases":3072/);
    assert.match(await metrics(), /quorate_user_share_saturation{user="staging",resource="leases"} 1\n/);
    for (const client of [app, root]) await client.lease.revoke((await client.lease.grant({ ttl: "1h" })).id);
    await app.lease.revoke(id);
    await must("root", "user delete staging");
    assert.equal((await root.lease.list()).length, before);
  });

  await t.test("setting one limit keeps the other, unless that is set to 0", async () => {
    for (const [command, other, field] of [
      ["quota set kept/ --max-keys=5", "--max-bytes", "maxBytes"],
      ["rate-limit set other --requests-per-second=5", "--write-bytes-per-second", "writeBytesPerSecond"],
    ] as const) {
      await must("root", `${command} ${other}=7`);
      assert.match(await must("root", command), new RegExp(`"${field}": ?7\\b`));
      assert.match(await must("root", `${command} ${other}=0`), new RegExp(`"${field}": ?0\\b`));
    }
    for (const args of ["quota delete kept/", "rate-limit delete other"]) await must("root", args);
  });

  await t.test("a rate limit for a user that does not exist is rejected", async () => {
    await root.auth.users.add("staging/shop", undefined);
    const { status, stderr } = await run("root", "rate-limit set shop --requests-per-second=5");
    assert.notEqual(status, 0);
    assert.match(stderr, /"shop" does not exist; use its full name: staging\/shop/);
    assert.deepEqual((await json("root", "rate-limit list")).rateLimits, []);
    await root.auth.users.delete("staging/shop");
  });

  await t.test("only root changes or exports limits, and an export can be imported", async () => {
    for (const prefix of ["app/", "big/"]) await must("root", `quota set ${prefix} --max-keys=9000`);
    for (const user of ["other", "--default"]) await must("root", `rate-limit set ${user} --requests-per-second=5000`);
    for (const args of ["quota set app/ --max-keys=1", "quota delete app/", "rate-limit delete --default"])
      assert.match((await run("app", args)).stderr, /permission denied/);
    for (const args of ["quota list", "top --clients", "top --prefixes"])
      assert.match((await run("", args)).stderr, /user name is empty/);
    assert.match((await run("app", "quota export")).stderr, /root role/);
    assert.match(await must("app", "quota list -w table"), /^(?!.*big\/).*app\//s);
    assert.match(await must("app", "rate-limit list -w table"), /^(?!.*other).*\(default\)/s);
    const exported = await must("root", "quota export");
    const removeAll = async (): Promise<void> => {
      for (const args of [
        "quota delete app/",
        "quota delete big/",
        "rate-limit delete other",
        "rate-limit delete --default",
      ])
        await must("root", args);
    };
    await removeAll();
    assert.equal((await run("root", "quota import", exported.replace("5000", "-1"))).status, 3);
    assert.deepEqual(await json("root", "quota export"), { quotas: [], rateLimits: [] });
    await must("root", "quota import", exported);
    assert.equal(await must("root", "quota export"), exported);
    assert.equal((await json("root", "quota list")).quotas[1].keys, 2501);
    await removeAll();
  });

  /** Uses up the requests of `app`. */
  const exhaust = async (): Promise<void> => {
    await assert.rejects(async () => {
      for (let n = 0; n < 100; n++) await app.kv.get("app/k");
    }, RateLimitError);
  };

  await t.test("a rate limit applies to every API, but not to keepalives, root or other users", async () => {
    const lease = await app.lease.grant({ ttl: "1h" });
    const lock = { name: base64("app/lock"), lease: `${lease.id}` };
    const { key } = (await (await post("lock/lock", lock, token)).json()) as { key: string };
    assert.equal((await v2("PUT", "ttl?value=1&ttl=600")).status, 201);
    await must("root", "rate-limit set --default --requests-per-second=4");
    await exhaust();
    const index = member.replica.machine.appliedIndex;
    const limited = {
      name: "RateLimitError",
      code: "RATE_LIMITED",
      outcome: "notApplied",
      retryable: true,
      retryAfterMs: 250,
    };
    await assert.rejects(app.kv.put("app/k", "1"), limited);
    await assert.rejects(app.txn().then(op.put("app/k", "1")).commit(), limited);
    await assert.rejects(app.lease.grant({ ttl: "1h" }), limited);
    const responses = [
      await post("kv/range", { key: base64("app/k") }, token),
      await post("lock/lock", { ...lock, name: base64("app/lock2") }, token),
      await post("election/campaign", { name: base64("app/election") }, token),
      await post("election/leader", { name: base64("app/election") }, token),
      await v2("PUT", "k?value=1"),
      await v2("GET", "ttl"),
    ];
    for (const response of responses) {
      assert.equal(response.status, 429, response.url);
      assert.match(await response.text(), /limited to 4 requests per second/);
    }
    await root.kv.delete("none");
    assert.equal(member.replica.machine.appliedIndex, index + 1, "a rejected request reached the Raft log");
    for (let n = 0; n < 10; n++) {
      assert.equal((await app.raw.keepAliveOnce(lease.id)).TTL, 3600n);
      assert.equal((await v2("PUT", "ttl?refresh=true&ttl=600")).status, 200);
      await root.kv.get("app/k");
    }
    await (await login("other")).kv.get("app/k");
    assert((await metrics()).includes('quorate_rate_limit_rejections_total{user="app"} 10\n'));
    assertLogged(/rate limit exceeded {"user":"app","address":"127.0.0.1"/);
    // Releases may borrow one second's worth of requests.
    assert.equal((await post("lock/unlock", { key }, token)).status, 200);
    await app.lease.revoke(lease.id);
    for (let n = 0; n < 2; n++) await app.kv.delete("app/k");
    await assert.rejects(app.kv.delete("app/k"), RateLimitError);
    // A v2 write makes several local calls, and needs one token.
    await TestClock.advance([clock], 1250, () => nextTurn(clock));
    assert.equal((await v2("PUT", "k?value=1&ttl=600")).status, 201);
  });

  await t.test("the SDK retries a rate-limited write, and a lock outlasts the limit", async () => {
    await TestClock.advance([clock], 1000, () => nextTurn(clock));
    const session = await openSession(app, { ttl: "1h" });
    await TestClock.advance([clock], 1000, () => nextTurn(clock));
    const lock = await new Mutex(app, "app/mutex", { session }).acquire();
    const retrying = await login("app", 100);
    await exhaust();
    const rejections = async (): Promise<number> =>
      Number(/limit_rejections_total{user="app"} (\d+)/.exec(await metrics())![1]);
    const before = await rejections();
    const put = retrying.kv.put("app/once", "1");
    await waitFor("the put is rejected", async () => (await rejections()) > before);
    const acquiring = new Mutex(app, "app/mutex2", { session }).acquire();
    await waitFor("more requests are rejected", async () => (await rejections()) > before + 3);
    assert.equal(lock.signal.aborted, false);
    await lock.release();
    await must("root", "rate-limit delete --default");
    await Promise.all([put, (await acquiring).release()]);
    assert.equal((await root.kv.get("app/once"))?.version, 1n);
    await session.close();
  });

  await t.test("a rate limit does not block a revoke through a proxy with a namespace", async (t) => {
    const proxy = await startProxy(t, url, { namespace: Buffer.from("app/") });
    const credentials = { username: "app", password: "secret" };
    await using proxied = await connect({ endpoints: proxy.url, credentials, retry: { maxAttempts: 1 } });
    const { id } = await app.lease.grant({ ttl: "1h" });
    await must("root", "rate-limit set app --requests-per-second=4");
    await exhaust();
    await proxied.lease.revoke(id);
    assert.equal(member.replica.machine.leases.has(id), false);
    await must("root", "rate-limit delete app");
  });

  await t.test("a write rate admits a large write and then delays further writes, but not reads", async () => {
    await must("root", "rate-limit set app --write-bytes-per-second=100kB");
    await app.kv.put("app/large", "x".repeat(250_000));
    await assert.rejects(app.kv.put("app/k", "1"), /limited to 100000 bytes per second; retry in 150\dms/);
    assert.equal((await v2("PUT", "k?value=2")).status, 429);
    await app.kv.get("app/k");
    await TestClock.advance([clock], 1510, () => nextTurn(clock));
    await app.kv.put("app/last", "1");
  });

  for (const [name, write] of Object.entries({
    "a put that keeps a large value": () => post("kv/put", { key: base64("app/large"), ignoreValue: true }, token),
    "a txn that keeps a large value": () =>
      post("kv/txn", { success: [{ requestPut: { key: base64("app/large"), ignoreValue: true } }] }, token),
    "a delete of a large key": () => post("kv/deleterange", { key: base64("app/".padEnd(150_000)) }, token),
    "a v2 refresh that rewrites a large value": (ttl: number) => v2("PUT", `large?refresh=true&ttl=${ttl}`),
  })) {
    await t.test(`the write rate applies to ${name}`, async () => {
      await root.kv.put("/v2/keys/large", "x".repeat(150_000));
      await TestClock.advance([clock], 3000, () => nextTurn(clock));
      assert.deepEqual([(await write(600)).status, (await write(700)).status], [200, 429]);
    });
  }

  await t.test("NOSPACE logs the heaviest writers", async () => {
    await TestClock.advance([clock], 3000, () => nextTurn(clock));
    await app.kv.put("app/last", "1");
    await root.maintenance.raiseAlarm({ memberId: member.memberId, alarm: "NOSPACE" });
    await assert.rejects(root.kv.put("a", "1"), { code: "NO_SPACE" });
    assertLogged(/heaviest writers.*"app at 127.0.0.1: \d{7} bytes, last key \\"app\/last\\"; root at/);
    await must("root", "quota set app/ --max-keys=1");
  });
});

test("the client table is bounded, and keeps busy clients and heavy writers", () => {
  const table = new ClientTable(0);
  const from = (peer: string) => ({ peer, isTls: false, clientCertificate: undefined });
  const [idle, busy, heavy] = [from("10.0.0.1:1"), from("10.0.0.2:1"), from("10.0.0.3:1")];
  for (let n = 0; n < 10_000; n++) {
    table.recordOf(`user${n}`, from("10.0.0.4:1")).current.requests++;
    if (n !== 1000) continue;
    table.recordOf("", idle);
    table.recordOf("", busy).current.requests = 9;
    table.recordOf("", heavy).totalWriteBytes = 9;
  }
  assert(table.list().length <= 2000);
  assert.equal(table.heaviestWriters(5)[0]?.address, "10.0.0.3");
  const record = table.recordOf("", idle);
  assert(table.list().includes(record), "the connection still uses its evicted record");
  table.rotate(30_000);
  assert.equal(table.recordOf("", from("10.0.0.2:2")).recent("requests"), 9);
  table.rotate(60_000);
  assert.equal(table.recordOf("", busy).recent("requests"), 0);
});

test("pruning prefix groups does not change the largest ones", () => {
  const groups = new PrefixGroups();
  // The keys directly under "/a/" are spread between its subdirectories.
  const keys = ["/a/1", "/a/2/x", "/a/2/y", "/a/3", "/a/4/x", "/a/5", "/b", "c"];
  for (const [index, key] of keys.entries()) {
    groups.add(groupOf(key, "", 2), 1, 1);
    groups.prune(1, "keys", keys[index + 1] ?? "\xff");
  }
  assert.deepEqual(groups.largest(9, "keys"), [
    { prefix: "/a/", keys: 3, bytes: 3 },
    { prefix: "", keys: 2, bytes: 2 },
  ]);
});
