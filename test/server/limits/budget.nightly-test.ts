// Loads that exceed a 256 MiB memory budget many times over, against real members.
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { WatchResponse } from "../../../proto/gen/etcdserverpb/rpc.ts";
import { type Client, op, QuorateError } from "../../../sdk/index.ts";
import { defaultMemoryBudgetBytes, MemberMemory, minMemoryBudgetBytes } from "../../../server/member/memory.ts";
import { resolveConfig } from "../../../tools/cli/serve/resolve-config.ts";
import { fill } from "../../support/fill.ts";
import { quorateTarget, type ServerUnderTest } from "../../support/server-under-test.ts";
import { waitFor } from "../../support/wait.ts";
import { assertWithinBudget, budgetBytes, clientOf, enableAuth, startLimited } from "./limited-member.ts";
import { linuxOnly } from "./process-usage.ts";
import { field, frame, RawGrpc, type RawResponse, responseOf } from "./raw-grpc.ts";

const watchPath = "/etcdserverpb.Watch/Watch";
const rangePath = "/etcdserverpb.KV/Range";

/** The sum of all samples whose name and labels start with `prefix`. */
async function metric({ endpoint }: ServerUnderTest, prefix: string): Promise<number> {
  const lines = (await (await fetch(`${endpoint}/metrics`)).text())
    .split("\n")
    .filter((line) => line.startsWith(prefix));
  return lines.reduce((sum, line) => sum + Number(line.split(" ").at(-1)), 0);
}

/** Makes a call on a connection of its own. */
async function callAlone({ endpoint }: ServerUnderTest, path: string, request: Buffer): Promise<RawResponse> {
  using raw = new RawGrpc(endpoint);
  return await raw.call(path, frame(request));
}

/** Writes `megabytes` values of 1 MB. */
async function fillLarge(client: Client, prefix: string, megabytes: number): Promise<void> {
  const value = "v".repeat(1_000_000);
  for (let i = 0; i < megabytes; i++) await client.kv.put(prefix + i, value);
}

test("the budget comes from the flag, the cgroup limit or the machine's RAM", async () => {
  const gibibyte = 1024 ** 3;
  const resolved = await resolveConfig([`--memory-budget-bytes=${gibibyte}`], {});
  assert.equal(resolved.kind === "config" && resolved.config.member.memoryBudgetBytes, gibibyte);
  assert.equal((await resolveConfig(["--memory-budget-bytes=256"], {})).kind, "problems");
  const budgets = [4 * gibibyte, 0, 2 ** 64, 1000].map((limit) => defaultMemoryBudgetBytes(limit, 16 * gibibyte));
  assert.deepEqual(budgets, [3 * gibibyte, 8 * gibibyte, 8 * gibibyte, gibibyte / 8]);
});

test("waiting calls leave room for a write of the maximum size", () => {
  for (const maxMessageBytes of [2_000_000, 5_000_000, 50_000_000]) {
    const { transportPools, waitingCallsBytes } = new MemberMemory(minMemoryBudgetBytes, maxMessageBytes);
    // Calls within their connection's guarantee may hold as much again.
    transportPools.requests.reserve(2 * waitingCallsBytes);
    assert(transportPools.requests.tryReserve(2 * maxMessageBytes), String(maxMessageBytes));
  }
});

test("a valid txn whose estimated memory exceeds the pool is served by an idle member", async (t) => {
  const member = await quorateTarget().start({ args: [`--memory-budget-bytes=${minMemoryBudgetBytes}`] });
  t.after(() => member.dispose());
  using raw = new RawGrpc(member.endpoint);
  let count = 0;
  const times = (length: number, make: () => Buffer): Buffer[] => Array.from({ length }, make);
  const put = (): Buffer => field(2, field(2, field(1, String(count++).padStart(40, "0"))));
  const nested = (length: number, make: () => Buffer) => () => field(2, field(4, ...times(length, make)));
  const txn = Buffer.concat(times(18, nested(40, nested(42, put))));
  const { status, message } = await raw.call("/etcdserverpb.KV/Txn", frame(txn));
  assert.equal(status, 0, message);
});

test("a client is served while anonymous clients fill the pools with unfinished calls", linuxOnly, async (t) => {
  const [member] = await startLimited(t);
  await using root = await enableAuth(member.endpoint);
  using streams = new RawGrpc(member.endpoint);
  using moreStreams = new RawGrpc(member.endpoint);
  await assertWithinBudget(t, [member], root, async () => {
    let refused = 0;
    for (const client of [streams, moreStreams]) {
      const unfinished = frame(Buffer.alloc(1_000_000)).subarray(0, 900_000);
      const uploads = Array.from({ length: 20 }, () => client.open("/etcdserverpb.KV/Put"));
      await Promise.all(
        uploads.map((stream) => new Promise((resolve) => stream.once("response", resolve).write(unfinished, resolve))),
      );
      for (let i = 0; i < 5500; i++) client.open(watchPath).once("close", () => refused++);
    }
    await waitFor("streams are refused", () => refused > 0, 120_000);
    await root.kv.put("while full", "v".repeat(20_000));
  });
});

test("128 concurrent logins with 2 MB passwords stay within the budget", linuxOnly, async (t) => {
  const [member] = await startLimited(t);
  await using root = await enableAuth(member.endpoint);
  let closedCount = 0;
  const logIn = async (_: unknown, i: number): Promise<void> => {
    using anonymous = new RawGrpc(member.endpoint);
    const login = Buffer.concat([field(1, "root"), field(2, String(i), Buffer.alloc(2_000_000, 1))]);
    const { status, message } = await anonymous.call("/etcdserverpb.Auth/Authenticate", frame(login));
    if (status === -1) closedCount++;
    else assert.match(message, /authentication failed|too many request bytes/);
  };
  await assertWithinBudget(t, [member], root, () => Promise.all(Array.from({ length: 128 }, logIn)));
  // The unauthenticated connection that holds the most memory gives way to a new one. No other may be closed.
  const rejections = await metric(member, 'quorate_user_share_rejections_total{user=""');
  assert(closedCount < 128 && closedCount <= rejections, `${closedCount} connections were closed`);
});

test("2,000 unread watchers and a delete of 50,000 keys stay within the budget", linuxOnly, async (t) => {
  const [member] = await startLimited(t);
  await using client = await clientOf(member);
  const watchCount = 2000;
  const layouts: [string, (index: number) => string, number][] = [
    ["one range on one stream", () => "k0", 1],
    ["different ranges on one stream", (index) => `k0${index}`, 1],
    ["one range on 500 streams", () => "k0", 500],
  ];
  for (const [name, rangeEndOf, streamCount] of layouts) {
    await t.test(name, async (subtest) => {
      await fill(client, "k/", 50_000);
      using raw = new RawGrpc(member.endpoint);
      const streams = Array.from({ length: streamCount }, () => raw.open(watchPath));
      for (let i = 0; i < watchCount; i++) {
        streams[i % streamCount]!.write(frame(field(1, field(1, "k/"), field(2, rangeEndOf(i)))));
      }
      const watchers = (): Promise<number> => metric(member, "etcd_debugging_mvcc_watcher_total");
      // The responses to the creations fill the stream's window.
      for (const stream of streams) stream.resume();
      await waitFor("the watchers exist", async () => (await watchers()) === watchCount);
      for (const stream of streams) stream.pause();
      await using reader = client.watch({ prefix: "k/" });
      await reader.ready;
      await assertWithinBudget(subtest, [member], client, async () => {
        await client.kv.delete({ prefix: "k/" });
        let events = 0;
        for await (const batch of reader) if ((events += batch.events.length) === 50_000) break;
      });
    });
  }
});

test("a pending write is charged for its log entry as well as its request", linuxOnly, async (t) => {
  const [member, ...others] = await startLimited(t, 3);
  using raw = new RawGrpc(member.endpoint);
  const put = Buffer.concat([field(1, "put"), field(2, Buffer.alloc(1_000_000))]);
  let isPending = false;
  let chargedBytes = 0;
  for (const { pid } of others) process.kill(pid!, "SIGKILL");
  await waitFor("the write is charged", async () => {
    // Without a quorum, the write stays pending until it times out.
    if (!isPending) void raw.call("/etcdserverpb.KV/Put", frame(put)).then(() => (isPending = false));
    isPending = true;
    chargedBytes = await metric(member, 'quorate_memory_pool_used_bytes{pool="requests"}');
    return chargedBytes > 0;
  });
  assert.equal(chargedBytes, 2 * put.length);
});

test("large responses stay within the budget", linuxOnly, async (t) => {
  const [member] = await startLimited(t);
  await using client = await clientOf(member);
  await fillLarge(client, "large/", 100);
  const range = Buffer.concat([field(1, "large/"), field(2, "large0")]);
  const call = (path: string, request: Buffer) => callAlone(member, path, request);

  // While other lists wait, the member drops a response that has been read at less than 10 MB/s for two seconds. On a busy
  // machine this client can be that slow, and then it asks again once the others are done. Any earlier drop is a failure.
  const listAll = async (): Promise<RawResponse | undefined> => {
    using raw = new RawGrpc(member.endpoint);
    let startMs = Number.POSITIVE_INFINITY;
    const stream = raw.open(rangePath).once("response", () => (startMs = performance.now()));
    const response = await responseOf(stream.end(frame(range)));
    return response.status === -1 && performance.now() - startMs > 1500 ? undefined : response;
  };

  await t.test("four concurrent lists of 100 MB are all served", (subtest) =>
    assertWithinBudget(subtest, [member], client, async () => {
      for (const response of await Promise.all([1, 2, 3, 4].map(listAll))) {
        const { status, message, sizeBytes } = response ?? (await call(rangePath, range));
        assert.equal(status, 0, message);
        assert(sizeBytes > 100_000_000);
      }
    }),
  );

  await t.test("a read that cannot fit fails with RESOURCE_EXHAUSTED", (subtest) =>
    assertWithinBudget(subtest, [member], client, async () => {
      const list = field(2, field(1, range));
      const sortedByValue = Buffer.concat([range, Buffer.of(40, 1, 48, 4)]);
      for (const { status, message } of [
        await call("/etcdserverpb.KV/Txn", Buffer.concat([list, list, list])),
        await call(rangePath, sortedByValue),
      ]) {
        assert.equal(status, 8);
        assert.match(message, /read in pages/);
      }
    }),
  );

  await t.test("a write whose response cannot fit is applied, and its outcome is unknown", (subtest) =>
    assertWithinBudget(subtest, [member], client, async () => {
      const list = op.list({ prefix: "large/" });
      await assert.rejects(
        client.txn().then(list, list, list, op.put("written", "yes")).commit(),
        (error) => error instanceof QuorateError && error.outcome === "unknown" && /was applied/.test(error.message),
      );
      assert.equal((await client.kv.get("written"))?.value, "yes");
    }),
  );

  await t.test("a watcher whose events of one revision cannot fit is told to list again", (subtest) =>
    assertWithinBudget(subtest, [member], client, async () => {
      using raw = new RawGrpc(member.endpoint);
      const withPrevious = raw.open(watchPath);
      const responses: WatchResponse[] = [];
      withPrevious.on("data", (chunk: Buffer) => responses.push(WatchResponse.decode(chunk.subarray(5))));
      withPrevious.write(frame(field(1, range, Buffer.of(48, 1))));
      await waitFor("the watcher exists", () => responses.length === 1);
      const { revision } = await client.kv.delete({ prefix: "large/" });
      await waitFor("the watcher is cancelled", () => responses.length === 2);
      assert.equal(responses[1]?.compactRevision, revision + 1n);
      assert.match(responses[1].cancelReason, /memory budget/);
    }),
  );

  await t.test("the pools are empty afterwards", async () => {
    assert.equal(await metric(member, "quorate_memory_budget_bytes"), budgetBytes);
    assert.equal(await metric(member, 'quorate_memory_pool_used_bytes{pool="large_responses"}'), 0);
    assert.equal(await metric(member, 'quorate_memory_pool_used_bytes{pool="write_responses"}'), 0);
    assert((await metric(member, "quorate_memory_pool_used_bytes")) > 0);
  });
});

async function assertFloodWithinBudget(t: TestContext, member: ServerUnderTest, client: Client): Promise<void> {
  const put = Buffer.concat([field(1, "put"), field(2, Buffer.alloc(1_500_000))]);
  await assertWithinBudget(t, [member], client, async () => {
    const responses = await Promise.all(
      Array.from({ length: 128 }, () => callAlone(member, "/etcdserverpb.KV/Put", put)),
    );
    for (const { status, message } of responses) assert(status === 0 || status === 8, message);
    assert.equal(Number((await client.kv.get("put"))?.version), responses.filter(({ status }) => status === 0).length);
  });
  assert.equal(await metric(member, 'quorate_memory_pool_used_bytes{pool="requests"}'), 0);
  assert.equal(await metric(member, 'quorate_memory_pool_used_bytes{pool="receive_buffers"}'), 0);
}

test("128 concurrent puts of 1.5 MB are applied or rejected", linuxOnly, async (t) => {
  const [member] = await startLimited(t);
  await using client = await clientOf(member);
  await assertFloodWithinBudget(t, member, client);
});

test("large puts stay within the budget after a large list", linuxOnly, async (t) => {
  const [member] = await startLimited(t);
  await using client = await clientOf(member);
  await fillLarge(client, "large/", 100);
  const { status, message } = await callAlone(
    member,
    rangePath,
    Buffer.concat([field(1, "large/"), field(2, "large0")]),
  );
  assert.equal(status, 0, message);
  await assertFloodWithinBudget(t, member, client);
});
