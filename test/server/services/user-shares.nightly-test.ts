// No user can take all of a member's connections, watchers or memory. test/robustness/tenants does the same at full scale.

import assert from "node:assert/strict";
import { once } from "node:events";
import { connect as connectTcp, type Socket } from "node:net";
import { type TestContext, test } from "node:test";
import { type StructuredLogger, silentLogger } from "../../../lib/log/logger.ts";
import { noMetrics } from "../../../lib/metrics.ts";
import { systemClock } from "../../../lib/time/system-clock.ts";
import { connect } from "../../../sdk/index.ts";
import { SimpleTokenTable } from "../../../server/core/replica/simple-token-table.ts";
import { AuthStore } from "../../../server/core/state/auth/auth-store.ts";
import { BufferedBackend } from "../../../server/core/storage/buffered-backend.ts";
import { MemoryStore } from "../../../server/core/storage/memory-store.ts";
import { MemberMemory } from "../../../server/member/memory.ts";
import { startMemberOn } from "../../../server/server.ts";
import { createAuthComponents } from "../../../server/services/auth/auth-components.ts";
import { UserShares } from "../../../server/services/quota/user-shares.ts";
import { memberConfigOf } from "../../../server/testing/member-config.ts";
import { MemoryEnv } from "../../../server/testing/memory-env.ts";
import { TestClock } from "../../../server/testing/test-clock.ts";
import { VirtualClock } from "../../support/virtual-clock.ts";
import { waitFor } from "../../support/wait.ts";
import { runInProcess } from "../../tools/cli/run-program.ts";
import { field, frame, RawGrpc, repeat, responseOf } from "../limits/raw-grpc.ts";

/** Below the minimum of the flag, which keeps the limits small. */
const memoryBudgetBytes = 80 * 1024 * 1024;
const limits = { connections: 192, watchers: 1400, waiters: 32, streams: 384 } as const;
const watchPath = "/etcdserverpb.Watch/Watch";

async function startMember(t: TestContext, budgetBytes = memoryBudgetBytes) {
  const logged: string[] = [];
  const logger: StructuredLogger = {
    log: (_level, message, fields) => void logged.push(`${message} ${JSON.stringify(fields)}`),
    child: () => logger,
  };
  const clock = new TestClock();
  const config = memberConfigOf("http://127.0.0.1:1", { memoryBudgetBytes: budgetBytes, advertiseClientUrls: [] });
  const onFailed = (error: unknown): never => assert.fail(String(error));
  const member = await startMemberOn(new MemoryEnv(clock), config, { logger, onFailed });
  t.after(() => member.close().finally(() => clock.close()));
  const url = member.clientUrls[0]!;
  const run = (args: string) => runInProcess([`--endpoints=${url}`, "--user=root:secret", ...args.split(" ")]);
  const must = async (args: string): Promise<string> => {
    const { status, stdout, stderr } = await run(args);
    assert.equal(status, 0, stderr);
    return stdout.toString();
  };
  for (const user of ["root", "staging", "production"]) await must(`user add ${user}:secret`);
  await must("role add app");
  await must("role grant-permission app readwrite app/ --prefix");
  for (const user of ["staging", "production"]) await must(`user grant-role ${user} app`);
  const tokenOf = async (name: string): Promise<string> => {
    const body = JSON.stringify({ name, password: "secret" });
    const response = await fetch(`${url}/v3/auth/authenticate`, { method: "POST", body });
    return ((await response.json()) as { token: string }).token;
  };
  return { url, run, must, tokenOf, logged };
}

test("user shares", async (t) => {
  const { url, run, must, tokenOf, logged } = await startMember(t);
  const usageOf = async (name: string) =>
    JSON.parse(await must("top --clients")).users.find(({ user }: { user: string }) => user === name);
  const untilExhausted = (user: string, resource: string): Promise<void> =>
    waitFor(`${user} has exhausted ${resource}`, () =>
      logged.some((line) => line.includes(`share exhausted {"user":"${user}","resource":"${resource}"`)),
    );

  /** Opens connections that stay idle after one request, and returns their responses. */
  async function openIdle(t: TestContext, count: number, token: string) {
    const sockets: Socket[] = [];
    const responses: string[] = [];
    t.after(() => Promise.all(sockets.map((socket) => socket.closed || once(socket.end(), "close"))));
    while (sockets.length < count) {
      const socket = connectTcp(Number(new URL(url).port), "127.0.0.1").on("error", () => undefined);
      sockets.push(socket);
      const headers = `host: 127.0.0.1\r\nauthorization: ${token}\r\ncontent-length: 2`;
      socket.write(`POST /v3/maintenance/status HTTP/1.1\r\n${headers}\r\n\r\n{}`);
      responses.push(String(await new Promise((resolve) => socket.on("data", resolve).on("close", resolve))));
    }
    return { responses, openCount: () => sockets.filter(({ closed }) => !closed).length };
  }

  function openGrpc(t: TestContext): RawGrpc {
    const grpc = new RawGrpc(url);
    t.after(() => grpc[Symbol.dispose]());
    return grpc;
  }

  /** A new instance of production writes a large value and creates watchers. */
  async function assertProductionWorks(watcherCount = 1): Promise<void> {
    const credentials = { username: "production", password: "secret" };
    await using client = await connect({ endpoints: url, credentials, retry: { maxAttempts: 1 } });
    const { revision } = await client.kv.put("app/production", "x".repeat(200_000));
    await client.kv.delete("app/production");
    const watchOnce = async (index: number): Promise<void> => {
      const startRevision = revision + 1n;
      for await (const _ of client.watch({ from: "app/p", to: `app/q${index}` }, { startRevision })) break;
    };
    await Promise.all(Array.from({ length: watcherCount }, (_, index) => watchOnce(index)));
  }

  await t.test("without auth, one client may take all connections", async (t) => {
    const idle = await openIdle(t, limits.connections - 10, "");
    assert.equal(idle.openCount(), limits.connections - 10);
  });
  await must("auth enable");
  const [root, staging] = [await tokenOf("root"), await tokenOf("staging")];

  await t.test("root may take more than a share", async (t) => {
    const idle = await openIdle(t, limits.connections - 10, root);
    assert(idle.responses.every((response) => response.startsWith("HTTP/1.1 200")));
    // The last connections are kept for root.
    const { responses } = await openIdle(t, 1, staging);
    assert.match(responses[0]!, /^HTTP\/1.1 503/);
    await must("get k");
  });

  await t.test("unauthenticated connections stay open while there is room", async (t) => {
    const idle = await openIdle(t, limits.connections / 4, "invalid");
    assert.equal(idle.openCount(), limits.connections / 4);
  });

  await t.test("unauthenticated connections give way to new ones, but not during a login", async (t) => {
    const grpc = openGrpc(t);
    const login = grpc.open("/etcdserverpb.Auth/Authenticate");
    const response = responseOf(login);
    await grpc.call("/etcdserverpb.Auth/AuthStatus", frame(Buffer.alloc(0)));
    await openIdle(t, limits.connections + 10, "invalid");
    login.end(frame(Buffer.concat([field(1, "root"), field(2, "secret")])));
    assert.equal((await response).status, 0);
    await assertProductionWorks();
    assert.match((await run("doctor")).stdout.toString(), /without a valid user .* connections/);
  });

  await t.test("unauthenticated streams give way to new ones", async (t) => {
    for (let i = 0; i < 30; i++) {
      const grpc = openGrpc(t);
      for (let n = 0; n < 30; n++) grpc.open(watchPath);
      await grpc.call("/etcdserverpb.Auth/AuthStatus", frame(Buffer.alloc(0)));
    }
    await assertProductionWorks();
    assert(logged.some((line) => line.includes("too many streams without a user")));
  });

  await t.test("watchers", async (t) => {
    const grpc = openGrpc(t);
    const requests = repeat(frame(field(1, field(1, "app/k"))), 60);
    for (let i = 0; i < limits.watchers / 25; i++) grpc.open(watchPath, { token: staging }).resume().write(requests);
    await untilExhausted("staging", "watchers");
    // More than any stream is guaranteed.
    await assertProductionWorks(70);
    const { watchers } = await usageOf("staging");
    assert(watchers >= limits.watchers / 4 && watchers < limits.watchers * 0.35, String(watchers));
  });

  await t.test("watch events that are not read", async (t) => {
    const grpc = openGrpc(t);
    const put = frame(Buffer.concat([field(1, "app/large"), field(2, Buffer.alloc(30_000))]));
    for (let i = 0; i < 10; i++) await grpc.call("/etcdserverpb.KV/Put", put, { token: staging });
    const fromFirstRevision = frame(field(1, field(1, "app/large"), Buffer.from([3 << 3, 1])));
    const queuedBytes = async (): Promise<number> => {
      const metrics = await (await fetch(`${url}/metrics`)).text();
      return Number(/pool="watch_events"} (\d+)/.exec(metrics)![1]);
    };
    // Streams that start one after the other share no events.
    for (let i = 0; i < 60; i++) {
      const stream = grpc.open(watchPath, { token: staging });
      stream.write(fromFirstRevision);
      await once(stream, "response");
    }
    await assertProductionWorks();
    assert((await queuedBytes()) < 1_500_000);
  });

  await t.test("lock waiters", async (t) => {
    const grpc = openGrpc(t);
    const lock = (name: string, token: string) => grpc.call("/v3lockpb.Lock/Lock", frame(field(1, name)), { token });
    assert.equal((await lock("app/lock", staging)).status, 0);
    const rejected = await Promise.race(
      Array.from({ length: limits.waiters / 4 + 1 }, () => lock("app/lock", staging)),
    );
    assert.equal(rejected.status, 8);
    assert.match(rejected.message, /too many Lock and Campaign calls/);
    // As behind a proxy, another user on the same connection has its own share.
    assert.equal((await lock("app/other", await tokenOf("production"))).status, 0);
  });

  await t.test("the first user of a proxy's connection is not charged for the streams of others", async (t) => {
    const grpc = openGrpc(t);
    const status = (token: string) => grpc.call("/etcdserverpb.Maintenance/Status", frame(Buffer.alloc(0)), { token });
    await status(await tokenOf("production"));
    await status(staging);
    for (let n = 0; n < limits.streams / 2; n++) grpc.open(watchPath);
    assert.equal((await status(root)).status, 0);
    assert.deepEqual((await usageOf("production")).exhausted, []);
  });

  await t.test("streams", async (t) => {
    for (let i = 0; i < 30; i++) {
      const grpc = openGrpc(t);
      await grpc.call("/etcdserverpb.Maintenance/Status", frame(Buffer.alloc(0)), { token: staging });
      for (let n = 0; n < limits.streams / 12; n++) grpc.open(watchPath);
    }
    await untilExhausted("staging", "streams");
    await assertProductionWorks();
  });

  await t.test("incomplete requests", async (t) => {
    await waitFor("the streams are closed", async () => (await usageOf("staging")).bufferedBytes === 0);
    const incomplete = frame(Buffer.alloc(500_000)).subarray(0, 400_000);
    for (let i = 0; i < 12; i++) {
      const grpc = openGrpc(t);
      await grpc.call("/etcdserverpb.Maintenance/Status", frame(Buffer.alloc(0)), { token: staging });
      const stream = grpc.open("/etcdserverpb.KV/Put");
      void responseOf(stream);
      stream.write(incomplete);
    }
    await untilExhausted("staging", "receive_buffers");
    await assertProductionWorks();
  });

  await t.test("connections are limited, reported, and closed when their user is deleted", async (t) => {
    await waitFor("staging has disconnected", async () => (await usageOf("staging")).connections <= 1);
    const idle = await openIdle(t, limits.connections + 10, staging);
    assert.match(idle.responses.at(-1)!, /user \\"staging\\" is limited to 48 connections/);
    await assertProductionWorks();
    const credentials = { username: "staging", password: "secret" };
    const connectAndPut = async (): Promise<void> => {
      await using client = await connect({ endpoints: url, credentials, retry: { maxAttempts: 1 } });
      await client.kv.put("app/k", "v");
    };
    await assert.rejects(connectAndPut, { code: "UNAVAILABLE", retryable: true, message: /too many connections/ });
    const usage = await usageOf("staging");
    assert.equal(usage.connections, limits.connections / 4);
    assert(usage.exhausted.includes("connections"));
    const doctor = await run("doctor");
    assert.equal(doctor.status, 1);
    assert.match(doctor.stdout.toString(), /user \\?"staging\\?" has exhausted its share of connections/);
    const metrics = await (await fetch(`${url}/metrics`)).text();
    assert.match(metrics, /quorate_user_share_saturation{user="staging",resource="connections"} 1\n/);
    assert.match(metrics, /quorate_user_share_rejections_total{user="staging",resource="connections"} [1-9]/);

    await must("user delete staging");
    await waitFor("the connections are closed", () => idle.openCount() === 0);
    // The lease of the lock remains, because it has a key.
    const none = { connections: 0, watchers: 0, waiters: 0, bufferedBytes: 0, exhausted: [] };
    assert.deepEqual(await usageOf("staging"), { user: "staging", ...none, leases: 1 });
  });
});

test("large requests and responses are not limited to a user's share of an idle member", async (t) => {
  const { url, must, tokenOf, logged } = await startMember(t, 256 * 1024 * 1024);
  await must("auth enable");
  const token = await tokenOf("production");
  using grpc = new RawGrpc(url);
  const callAtOnce = async (method: string, count: number, requestOf: (index: number) => Buffer) => {
    const call = (index: number) => grpc.call(`/etcdserverpb.KV/${method}`, frame(requestOf(index)), { token });
    const responses = await Promise.all(Array.from({ length: count }, (_, index) => call(index)));
    for (const { status, message } of responses) assert.equal(status, 0, message);
    return responses;
  };
  const putOf = (key: string, bytes: number): Buffer => Buffer.concat([field(1, key), field(2, Buffer.alloc(bytes))]);

  await t.test("concurrent puts", async () => {
    for (let round = 0; round < 6; round++)
      await callAtOnce("Put", 4, (index) => putOf(`app/large/${round}/${index}`, 1_500_000));
  });

  await t.test("concurrent lists", async () => {
    const responses = await callAtOnce("Range", 2, () => Buffer.concat([field(1, "app/"), field(2, "app0")]));
    assert(responses.every(({ sizeBytes }) => sizeBytes > 36_000_000));
  });

  await t.test("a burst of gets", async () => {
    await callAtOnce("Put", 1, () => putOf("app/medium", 500_000));
    await callAtOnce("Range", 100, () => field(1, "app/medium"));
  });
  assert(!logged.some((line) => line.includes("share exhausted")));
});

/** The shares of a member that has 160 of each resource, root and `users`. */
function createShares(t: TestContext, ...users: string[]) {
  const auth = new AuthStore(new BufferedBackend(new MemoryStore()));
  const setUser = (name: string, passwordHash = "first"): void => {
    auth.setUser({ name, passwordHash, hasNoPassword: false, roles: name === "root" ? ["root"] : [] });
    auth.countChange();
  };
  for (const name of ["root", ...users]) setUser(name);
  auth.setEnabled(true);
  const clock = new VirtualClock();
  const limitOf = (fraction: number): number => 160 * fraction;
  const limits = { ...new MemberMemory(memoryBudgetBytes, 1024).shareLimits(160), streams: limitOf };
  const shares = new UserShares({
    auth,
    limits,
    lendable: () => ({}),
    clock,
    logger: silentLogger,
    metrics: noMetrics,
  });
  t.after(() => shares.close());
  /** Opens a connection with a token of `user`, or with a certificate. */
  const open = (user: string, commonName?: string) => {
    const account = shares.open({ address: "10.0.0.1", commonName, drain: () => undefined, destroy: () => undefined });
    account.identify(user);
    return account;
  };
  /** Opens connections until one is rejected, and returns how many were not. */
  const takeConnections = (user: string): number => {
    for (let count = 0; count < 160; count++) {
      const account = open(user);
      if (account.rejection === undefined) continue;
      account.onClosed();
      return count;
    }
    return Number.POSITIVE_INFINITY;
  };
  return { shares, clock, setUser, open, takeConnections };
}

test("each user gets a quarter of the connections, and the last ones are reserved for root", (t) => {
  const { takeConnections, open } = createShares(t, "a", "b", "c", "d");
  assert.deepEqual(["a", "b", "c", "d"].map(takeConnections), [40, 40, 40, 30]);
  assert.equal(open("root").rejection, undefined);
});

test("the only user may take all but root's reserve, until there is another", async (t) => {
  const { takeConnections, open, setUser, clock } = createShares(t, "a");
  const streams = open("a").shareOf("streams");
  while (streams.admit(1, true)) streams.take(1);
  assert.deepEqual([streams.used, 1 + takeConnections("a")], [144, 140]);
  setUser("b");
  await clock.advance(1000);
  streams.release(90);
  assert.deepEqual([streams.admit(1, true), takeConnections("a"), takeConnections("b")], [false, 0, 10]);
});

test("a password change frees the share that the old password holds", async (t) => {
  const { takeConnections, open, setUser, clock, shares } = createShares(t, "a", "b");
  open("a", "a");
  const loggedInAgain = open("a");
  assert.equal(takeConnections("a"), 38);
  setUser("a", "second");
  loggedInAgain.identify("a");
  await clock.advance(1000);
  assert.equal(shares.unauthenticated.size, 38);
  assert.equal(takeConnections("a"), 38);
});

test("concurrent logins of a user take one log entry", async (t) => {
  let index = 0;
  const replica = {
    machine: { auth: {} },
    proposeInternal: async () => ({ result: { kind: "login", index: ++index } }),
  } as never;
  const options = { authToken: { kind: "simple" }, bcryptCost: 4, electionTimeoutMs: 1000 } as const;
  const { tokens, passwords } = await createAuthComponents({ replica, clock: new VirtualClock(), ...options });
  t.after(() => passwords.close());
  const login = (name: string, passwordHash = "first") =>
    tokens.issue({ name, passwordHash, hasNoPassword: false, roles: [] });
  const issued = await Promise.all([login("a"), login("a"), login("b"), login("a", "second")]);
  issued.push(await login("a"));
  assert.deepEqual(
    issued.map((token) => Number(token!.split(".")[1])),
    [1, 1, 2, 3, 4],
  );
});

test("a user's logins do not evict the tokens of others", () => {
  const table = new SimpleTokenTable(systemClock, 300_000);
  const login = (name: string, index: number): void =>
    table.onResult({ kind: "login", index, login: { name, passwordHash: "", tokenDigest: `${index}` } } as never);
  login("production", 0);
  for (let index = 1; index <= 100_010; index++) login("staging", index);
  assert.deepEqual([table.find("0")?.name, table.find("1")], ["production", undefined]);
  table.close();
});
