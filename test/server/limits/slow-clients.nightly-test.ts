// One slow client must not stop the others, on a real member with a budget of 256 MiB.
import assert from "node:assert/strict";
import { once } from "node:events";
import { type IncomingMessage, request } from "node:http";
import type { ClientHttp2Stream } from "node:http2";
import type { Socket } from "node:net";
import { test } from "node:test";
import { CampaignRequest } from "../../../proto/gen/v3electionpb/v3election.ts";
import { fill } from "../../support/fill.ts";
import { iterations } from "../../support/iterations.ts";
import { sleep, waitFor } from "../../support/wait.ts";
import { assertWithinBudget, credentials } from "./limited-member.ts";
import { linuxOnly, mebibyte } from "./process-usage.ts";
import { field, frame, type RawGrpc, responseOf } from "./raw-grpc.ts";
import {
  listOf,
  logIn,
  rangeOf,
  rangePath,
  rangeStreamPath,
  received,
  Scene,
  watchOf,
  watchPath,
} from "./slow-loads.ts";

/** Raises the timeout of a write to 25 seconds, for a busy machine. */
const longTimeouts = "--election-timeout=10000";
const quotaOf = (mebibytes: number): string => `--quota-backend-bytes=${mebibytes * mebibyte}`;

test("stalled readers do not make the store exceed its quota", async (t) => {
  const scene = await Scene.start(t, [quotaOf(48)]);
  await scene.fill("large/", 20, 1_000_000);
  const list = listOf("large/");

  await t.test("queued ranges and txns restart at a later revision", async () => {
    const ranges = await scene.stall(rangePath, list, 6);
    const txns = await scene.stall("/etcdserverpb.KV/Txn", field(2, field(1, list)), 2);
    await scene.overwrite(40);
    assert.deepEqual(await scene.alarms(), []);
    // The first response of each connection is reset if the overwrites took longer than the stall timeout.
    const responses = await Promise.all(
      [...ranges.slice(-1), ...txns.slice(-1), ...ranges.slice(0, -1), txns[0]!].map(responseOf),
    );
    for (const { status, sizeBytes } of responses.slice(0, 2)) assert.deepEqual([status, sizeBytes > 20e6], [0, true]);
  });

  await t.test("a queued read is authorized again, because it may see later writes", async () => {
    await scene.root.auth.users.add("former", "secret");
    await scene.root.auth.users.grantRole("former", "root");
    const streams = await scene.stall(rangePath, list, 4, await logIn(scene.member, "former", "secret"));
    await scene.root.auth.users.revokeRole("former", "root");
    const responses = await Promise.all(streams.map(responseOf));
    assert.match(responses.at(-1)!.message, /permission denied|auth store is old/);
  });

  await t.test("a RangeStream fails as compacted", async () => {
    const [stream] = await scene.stall(rangeStreamPath, list);
    await scene.overwrite(40);
    assert.deepEqual(await scene.alarms(), []);
    assert.match((await responseOf(stream!)).message, /required revision has been compacted/);
  });

  await t.test("a physical compaction does not wait for a RangeStream", async () => {
    await scene.stall(rangeStreamPath, list);
    const { header } = await scene.wire.kv.put({ key: Buffer.from("overwritten/0") }, scene.call);
    await scene.wire.kv.compact({ revision: header!.revision, physical: true }, scene.call);
  });
});

test("slow readers of large responses do not stop other clients", linuxOnly, async (t) => {
  const scene = await Scene.start(t);
  await scene.fill("large/half/", 45, 1_000_000);
  await scene.fill("large/", 25, 1_000_000);
  await scene.fill("small/", 2000, 100);
  const untilFree = () => waitFor("the pool is free", async () => (await scene.pool("large_responses")) === 0);

  await t.test("a slow list keeps its memory until another list needs it", async () => {
    const slow = await scene.listSlowly("large/");
    assert.equal(await scene.list("small/"), 2000);
    assert.equal(slow.closed, false);
    assert.equal(await scene.list("large/"), 70);
    await waitFor("the slow list is reset", () => slow.closed);
  });

  await t.test("reads that wait for memory do not hold up a small list", async (subtest) => {
    await untilFree();
    const slow = await scene.listSlowly("large/");
    const waiting = Array.from({ length: 8 }, () => scene.connect());
    for (const raw of waiting) raw.open(rangePath, { token: scene.token }).end(frame(listOf("large/")));
    await assertWithinBudget(subtest, [scene.member], scene.root, async () => {
      await waitFor("the pool is full", async () => (await scene.pool("large_responses")) > 100 * mebibyte);
      assert.equal(await scene.list("small/"), 2000);
      await scene.put("value", 1_200_000);
    });
    for (const session of [slow.session, ...waiting.map((raw) => raw.session)]) session?.destroy();
  });

  await t.test("a sorted RangeStream is charged until it is sent", async () => {
    await untilFree();
    const byVersion = Buffer.concat([listOf("large/half/"), Buffer.of(48, 1)]);
    const [stream] = await scene.stall(rangeStreamPath, byVersion);
    assert((await scene.pool("large_responses")) >= 45_000_000);
    assert.equal(await scene.list("large/"), 70);
    stream!.session?.destroy();
  });

  await t.test("a gateway response that is not read gives up its memory", async () => {
    await untilFree();
    const { key, rangeEnd } = rangeOf("large/half/");
    const call = request(`${scene.member.endpoint}/v3/kv/range`, {
      method: "POST",
      headers: { authorization: scene.token },
    });
    call.end(JSON.stringify({ key: key.toString("base64"), range_end: rangeEnd.toString("base64") }));
    const [response] = await once(call, "response");
    const timer = setInterval(() => response.read(100_000), 100);
    try {
      response.on("error", () => undefined);
      assert.equal(await scene.list("large/"), 70);
    } finally {
      clearInterval(timer);
      call.destroy();
    }
  });

  await t.test(
    "gateway watches that are read slowly give up their memory, and end without a malformed chunk",
    async () => {
      await untilFree();
      await scene.fill("deleted/", 15, 1_000_000);
      const { key, rangeEnd } = rangeOf("deleted/");
      const create_request = { key: key.toString("base64"), range_end: rangeEnd.toString("base64"), prev_kv: true };
      const responses: IncomingMessage[] = [];
      const errorCodes: unknown[] = [];
      for (let i = 0; i < 6; i++) {
        const call = request(`${scene.member.endpoint}/v3/watch`, {
          method: "POST",
          headers: { authorization: scene.token },
        });
        const [response] = await once(call.end(JSON.stringify({ create_request })), "response");
        call.on("error", (error: NodeJS.ErrnoException) => errorCodes.push(error.code));
        responses.push(response.on("error", (error: NodeJS.ErrnoException) => errorCodes.push(error.code)));
      }
      // A larger read would raise the stream's high-water mark, and with it the rate.
      const timer = setInterval(() => responses.map((response) => response.read(16 * 1024)), 100);
      try {
        await scene.wire.kv.deleteRange({ key, rangeEnd }, scene.call);
        await waitFor("the messages are charged", async () => (await scene.pool("large_responses")) >= 45_000_000);
        assert.equal(await scene.list("large/"), 70);
        for (const response of responses) response.resume();
        await waitFor("a response is aborted", () => errorCodes.length > 0);
        assert.deepEqual(new Set(errorCodes), new Set(["ECONNRESET"]));
      } finally {
        clearInterval(timer);
        for (const response of responses) response.destroy();
      }
    },
  );

  await t.test("a v2 listing that is not read gives up its memory", async () => {
    await untilFree();
    const url = `${scene.member.endpoint}/v2/keys/listed`;
    const headers = { authorization: `Basic ${btoa(`${credentials.username}:${credentials.password}`)}` };
    const body = new URLSearchParams({ value: "x".repeat(1_000_000) });
    for (let i = 0; i < 30; i++) {
      const response = await fetch(`${url}/${i}`, { method: "PUT", headers, body });
      await response.arrayBuffer();
      assert.equal(response.status, 201);
    }
    const call = request(url, { headers }).end();
    const [response] = await once(call, "response");
    try {
      assert.equal(response.statusCode, 200);
      assert((await scene.pool("large_responses")) >= 30_000_000, "the listing is not charged");
      assert.equal(await scene.list("large/"), 70);
    } finally {
      response.on("error", () => undefined);
      call.destroy();
    }
  });

  await t.test("stalled RangeStreams do not stop the other calls of their connection, as on a proxy", async () => {
    await scene.fill("medium/", 40, 90_000);
    const raw = scene.connect();
    for (let i = 0; i < 30; i++) {
      const stream = raw.open(rangeStreamPath, { token: scene.token }).end(frame(listOf("medium/")));
      await once(stream, "response", { signal: AbortSignal.timeout(30_000) });
    }
    assert.equal((await raw.call(rangePath, frame(listOf("small/")), { token: scene.token })).status, 0);
  });
});

test("HTTP streams hold only messages that are charged, and give them up when others need the memory", async (t) => {
  const scene = await Scene.start(t);
  const valueBytes = 1_200_000;
  const basic = { authorization: `Basic ${btoa(`${credentials.username}:${credentials.password}`)}` };
  const body = new URLSearchParams({ value: "x".repeat(valueBytes) });
  const written = await fetch(`${scene.member.endpoint}/v2/keys/large`, { method: "PUT", headers: basic, body });
  await written.arrayBuffer();
  assert.equal(written.status, 201);
  const create_request = { key: btoa("\0"), range_end: btoa("\0"), start_revision: 1 };
  const streams = [
    { path: "/v3/watch", copies: 1, json: JSON.stringify({ create_request }) },
    { path: "/events?prefix=&revision=1", copies: 4 },
    { path: "/v2/keys/large?wait=true&stream=true&waitIndex=1", copies: 5 },
  ];
  const watchers = (): Promise<number> => scene.metric("etcd_debugging_mvcc_watcher_total");
  const headersOf = (json: string | undefined) => ({
    ...(json === undefined ? { ...basic, ":method": "GET" } : { authorization: scene.token }),
    "content-type": "application/json",
  });
  for (const { path, copies, json } of streams) {
    const headers = headersOf(json);
    await t.test(`${path} is aborted`, async () => {
      await waitFor("no watcher is left", async () => (await watchers()) === 0);
      const connections: RawGrpc[] = [];
      const stall = async (): Promise<ClientHttp2Stream> => {
        connections.push(scene.connect());
        const stream = connections.at(-1)!.open(path, headers);
        const [response] = await once(stream.end(json), "response");
        assert.equal(response[":status"], 200);
        return stream;
      };
      try {
        const first = await stall();
        await waitFor("it is charged", async () => (await scene.pool("large_responses")) >= copies * valueBytes);
        // Further clients fill the pool, and wait for it.
        await waitFor("it is aborted", () => stall().then(() => first.closed), 60_000, 50 * copies);
      } finally {
        for (const { session } of connections) session.destroy();
      }
    });
  }

  const observe = { path: "/v3/election/observe", json: JSON.stringify({ name: btoa("election") }) };
  for (const { path, json } of [...streams, observe]) {
    await t.test(`${path} keeps no message that was read`, async () => {
      if (path === observe.path) await scene.put("election/leader", valueBytes);
      using raw = scene.connect();
      for (let count = 0; count < 300; count++) {
        let missingBytes = valueBytes;
        const stream = raw.open(path, headersOf(json)).end(json);
        await new Promise<void>((resolve, reject) => {
          stream.on("data", ({ length }: Buffer) => (missingBytes -= length) <= 0 && resolve()).on("close", reject);
        });
      }
      const names = ["nodejs_heap_size_used_bytes", "nodejs_external_memory_bytes"];
      const [heapBytes, externalBytes] = await Promise.all(names.map((name) => scene.metric(name)));
      assert(heapBytes! + externalBytes! < 300 * valueBytes, `the member holds ${heapBytes} + ${externalBytes} bytes`);
    });
  }
});

test("unfinished uploads give up their memory to other clients", async (t) => {
  const scene = await Scene.start(t);
  const unfinished = frame(Buffer.alloc(1_000_000)).subarray(0, 900_000);
  for (const path of ["/etcdserverpb.KV/Put", watchPath, "/etcdserverpb.KV/Put"]) {
    const raw = scene.connect();
    for (let i = 0; i < 10; i++) {
      const stream = raw.open(path, { token: scene.token });
      await new Promise((resolve) => stream.once("response", resolve).write(unfinished, resolve));
    }
  }
  // An upload counts as slow after about a second, and times out after 60.
  const isApplied = () =>
    scene.put("value", 1_400_000).then(
      () => true,
      () => false,
    );
  await waitFor("a large put is applied", isApplied, 30_000, 200);
});

test("waiting Lock and Campaign calls leave memory for other clients", async (t) => {
  const scene = await Scene.start(t);
  const other = scene.connect();
  const headers = { token: scene.token };
  const campaignPath = "/v3electionpb.Election/Campaign";
  /** Without a value, this is also a Lock request. */
  const campaignOf = (name: string, bytes: number, lease = 0n): Buffer =>
    frame(CampaignRequest.encode({ name: Buffer.from(name), lease, value: Buffer.alloc(bytes) }).finish());
  const grant = async (): Promise<bigint> => (await scene.wire.lease.leaseGrant({ TTL: 3600n }, scene.call)).ID;
  const count = (prefix: string): Promise<number> => scene.root.kv.count({ prefix });
  /** Makes calls one at a time. Each one queues, or is rejected before it writes. Returns the number of rejections. */
  const enqueue = async (prefix: string, calls: number, call: (lease: bigint) => Promise<string>): Promise<number> => {
    const rejections: string[] = [];
    assert.match(await call(await grant()), /^(0|200) /);
    for (let made = 1; made <= calls; made++) {
      void call(await grant()).then(
        (outcome) => rejections.push(outcome),
        () => undefined,
      );
      await waitFor("the call has settled", async () => (await count(prefix)) + rejections.length === made + 1);
    }
    await scene.put("value", 1_400_000);
    await using watch = scene.root.watch("w".repeat(100_000));
    await watch.ready;
    for (const outcome of rejections) assert.match(outcome, /^(8|429) .*too many request bytes waiting/);
    return rejections.length;
  };
  const overGrpc =
    (raw: RawGrpc, path: string, name: string, bytes: number) =>
    async (lease: bigint): Promise<string> => {
      const { status, message } = await raw.call(path, campaignOf(name, bytes, lease), headers);
      return `${status} ${message}`;
    };
  const untilLeft = (prefix: string) => waitFor("only the owner is left", async () => (await count(prefix)) === 1);

  await t.test("large values", async () => {
    using raw = scene.connect();
    assert((await enqueue("values/", 32, overGrpc(raw, campaignPath, "values", 700_000))) > 0);
    assert.equal((await other.call(campaignPath, campaignOf("modest", 60_000), headers)).status, 0);
    raw.session.destroy();
    await untilLeft("values/");
    assert.equal((await other.call(campaignPath, campaignOf("later", 700_000), headers)).status, 0);
  });

  await t.test("long names", async () => {
    using raw = scene.connect();
    const name = `names/${"n".repeat(100_000)}`;
    assert((await enqueue("names/", 60, overGrpc(raw, "/v3lockpb.Lock/Lock", name, 0))) > 0);
    raw.session.destroy();
    await untilLeft("names/");
  });

  await t.test("through the JSON gateway", async (subtest) => {
    const value = Buffer.alloc(700_000).toString("base64");
    const post = async (lease: bigint): Promise<string> => {
      const body = JSON.stringify({ name: btoa("json"), lease: String(lease), value });
      const init = { method: "POST", body, headers: { authorization: scene.token }, signal: subtest.signal };
      const response = await fetch(`${scene.member.endpoint}/v3/election/campaign`, init);
      return `${response.status} ${await response.text()}`;
    };
    assert((await enqueue("json/", 24, post)) > 0);
  });
});

test("stalled watchers share their events, and do not delay one that reads", linuxOnly, async (t) => {
  const scene = await Scene.start(t);
  await scene.watchFromMany("watched/", iterations(1000, 5000), "stalled");
  const reader = await scene.watchFromMany("watched/", 1, "reading");
  await assertWithinBudget(t, [scene.member], scene.root, async () => {
    await scene.fill("watched/", 5, 300_000);
    await received(reader, 1_500_000);
  });
  assert((await scene.pool("small_responses")) < 20 * mebibyte);
});

test("a fan-out to 5,000 connections stays within the budget", linuxOnly, async (t) => {
  const scene = await Scene.start(t, [longTimeouts]);
  // With 2,000 connections, even a copy of every event for each connection fits into the budget.
  const watchers = await scene.watchFromMany("watched/", 5000, "reading");
  await assertWithinBudget(t, [scene.member], scene.root, async () => {
    await scene.fill("watched/", 5, 15_000);
    await received(watchers, 75_000);
  });
});

test(
  "with all loads at once, a member stays within its budget and serves a well-behaved client",
  linuxOnly,
  async (t) => {
    const connections = iterations(2000, 5000);
    // The live data is 70 MB and the cached ranges.
    const scene = await Scene.start(t, [quotaOf(iterations(120, 240)), longTimeouts]);
    const { root } = scene;
    await scene.fill("large/stalled/", 20, 1_000_000);
    await scene.fill("large/", 50, 1_000_000);
    await scene.fill("small/", 200, 1000);
    await fill(root, "history/", iterations(2000, 5000));
    const lease = await root.lease.open({ ttl: "15s" });
    await root.kv.put("leased", "", { leaseId: lease.id });
    const watchers = await scene.watchFromMany("watched/", connections, "reading");
    let isLoaded = true;
    const slowestMs = { list: 0, event: 0 };
    const timed = async (name: keyof typeof slowestMs, work: () => Promise<unknown>): Promise<void> => {
      const startMs = performance.now();
      await work();
      slowestMs[name] = Math.max(slowestMs[name], Math.round(performance.now() - startMs));
    };
    const listAndWatch = async (): Promise<void> => {
      await using watch = root.watch({ prefix: "wide/" });
      await watch.ready;
      const batches = watch[Symbol.asyncIterator]();
      do {
        await timed("list", async () => assert.equal(await scene.list("small/"), 200));
        await fill(root, "wide/", 1001);
        await root.kv.delete({ prefix: "wide/" });
        await timed("event", async () => {
          for (let events = 0; events < 2002;) events += (await batches.next()).value!.events.length;
        });
      } while (isLoaded);
    };
    const replay = async (): Promise<void> => {
      const raw = scene.connect();
      for (; isLoaded; await sleep(200)) {
        const oldest = Math.max(1, await scene.metric("etcd_debugging_mvcc_compact_revision"));
        const stream = raw.open(watchPath, { token: scene.token });
        stream.resume().write(watchOf("history/", BigInt(oldest)));
        setTimeout(() => stream.destroy(), 2000).unref();
      }
    };
    const fanOut = async (watchers: readonly Socket[]): Promise<void> => {
      let bytes = 0;
      for (let round = 0; round < iterations(1, 3); round++) {
        await scene.fill("watched/", 5, 15_000);
        await received(watchers, (bytes += 75_000));
      }
    };
    await assertWithinBudget(t, [scene.member], root, async () => {
      // The connections leave too little memory for this list, and at full size also for the stalled ranges.
      await scene.listSlowly("large/");
      await scene.listSlowly("large/stalled/");
      await scene.stall(rangePath, listOf("large/stalled/"), 6);
      await scene.stall(rangeStreamPath, listOf("large/stalled/"));
      const loads = Promise.all([scene.overwrite(iterations(40, 100)), fanOut(watchers)]);
      await Promise.all([loads.finally(() => (isLoaded = false)), listAndWatch(), replay()]);
    });
    t.diagnostic(`slowest list: ${slowestMs.list} ms; slowest delivery of a wide delete: ${slowestMs.event} ms`);
    assert.deepEqual(await scene.alarms(), []);
    assert((await scene.metric("quorate_early_compactions_total")) > 0, "the store never came near its quota");
    assert.equal(lease.signal.aborted, false);
    assert.notEqual(await root.kv.get("leased"), undefined);
  },
);
