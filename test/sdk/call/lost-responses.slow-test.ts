// Lost responses. A write is sent at most once and its outcome is accurate. Reads and unprocessed requests are retried.

import assert from "node:assert/strict";
import { test } from "node:test";
import {
  LeaseGrantResponse,
  LeaseTimeToLiveResponse,
  PutResponse,
  RangeResponse,
} from "../../../proto/gen/etcdserverpb/rpc.ts";
import {
  AbortError,
  compare,
  connect,
  IndeterminateError,
  op,
  QuorateError,
  TimeoutError,
} from "../../../sdk/index.ts";
import { connectWithFaults } from "../../support/faults.ts";
import { TcpProxy } from "../../support/tcp-proxy.ts";
import { waitFor } from "../../support/wait.ts";
import { eachTarget, rejection } from "../harness.ts";
import { type ScriptedCall, ScriptedServer } from "../scripted-server.ts";

const putPath = "/etcdserverpb.KV/Put";
const rangePath = "/etcdserverpb.KV/Range";
const refusedStream = 7;

eachTarget((world) => {
  test("a write whose response is lost is unknown, applied once and not retried", async () => {
    const direct = await world.connect();
    await using proxy = await TcpProxy.start(world.server.endpoint);
    const client = await world.connect({ endpoints: proxy.endpoint });
    const prefix = world.prefix();
    const withhold = (): void => proxy.blackhole("toClient");
    const writes: readonly [string, () => Promise<unknown>][] = [
      ["put", () => client.kv.put(`${prefix}put`, "1")],
      [
        "txn",
        () =>
          client
            .txn()
            .then(op.put(`${prefix}txn`, "1"))
            .commit(),
      ],
      ["create", () => client.kv.create(`${prefix}create`, "1")],
      [
        "update",
        // Let the read through, and drop the response to the write.
        () =>
          client.kv.update(`${prefix}update`, (current) => {
            withhold();
            return `${current?.value ?? ""}1`;
          }),
      ],
    ];
    for (const [name, write] of writes) {
      await client.kv.get("warm");
      if (name !== "update") withhold();
      const failing = rejection(write());
      await waitFor(`${name} has been applied`, async () => (await direct.kv.get(prefix + name)) !== undefined);
      proxy.cut();
      const error = await failing;
      proxy.heal();
      assert(error instanceof IndeterminateError, `${name}: ${error}`);
      assert.deepEqual([error.outcome, error.code, error.retryable], ["unknown", "INDETERMINATE", false], name);
      assert(error.cause instanceof Error, name);
      await client.kv.get("warm");
      const stored = await direct.kv.get(prefix + name);
      assert.deepEqual([stored?.value, stored?.version], ["1", 1n], name);
    }
  });

  test("a read whose response is lost is retried", async () => {
    await using faulty = await connectWithFaults(world);
    const { client, faults } = faulty;
    const key = `${world.prefix()}a`;
    await client.kv.put(key, "1");
    for (let round = 0; round < 3; round++) {
      faults.holdResponse("KV/Range").drop();
      assert.equal((await client.kv.get(key))?.value, "1");
    }
    faults.holdResponse("KV/Txn (read)").drop();
    const result = await client.txn().if(compare(key).exists()).then(op.get(key)).commit();
    assert(result.succeeded, "a txn that only reads is a read");
  });

  test("a timeout or abort after sending makes the outcome unknown", async () => {
    await using proxy = await TcpProxy.start(world.server.endpoint);
    const client = await world.connect({ endpoints: proxy.endpoint });
    const direct = await world.connect();
    const prefix = world.prefix();
    proxy.blackhole("toClient");
    const late = await rejection(client.kv.put(`${prefix}late`, "1", { timeout: "1s" }));
    assert(late instanceof TimeoutError);
    assert.equal(late.outcome, "unknown");
    const controller = new AbortController();
    const aborted = rejection(client.kv.put(`${prefix}aborted`, "1", { signal: controller.signal }));
    await waitFor("it has arrived", async () => (await direct.kv.get(`${prefix}aborted`)) !== undefined);
    controller.abort("enough");
    const error = await aborted;
    assert(error instanceof AbortError);
    assert.deepEqual([error.outcome, error.cause], ["unknown", "enough"]);
    proxy.heal();
    assert.equal((await client.kv.get(`${prefix}aborted`))?.version, 1n);
  });

  test("a lease whose grant response is lost is neither leaked nor granted twice", async () => {
    await using faulty = await connectWithFaults(world);
    const { client, faults } = faulty;
    const direct = await world.connect();
    const before = new Set(await direct.lease.list());
    faults.holdResponse("Lease/LeaseGrant").drop();
    const lease = await client.lease.grant({ ttl: "60s" });
    assert.equal(lease.ttlMs, 60_000);
    assert.deepEqual(
      (await direct.lease.list()).filter((id) => !before.has(id)),
      [lease.id],
    );
    await direct.lease.revoke(lease.id);
  });

  test("a grant is retryable if its lease ends before a lost response is reconstructed", async () => {
    await using faulty = await connectWithFaults(world);
    const { client, faults } = faulty;
    const direct = await world.connect();
    const id = 0x1775n;
    faults.holdResponse("Lease/LeaseGrant").drop();
    const read = faults.holdRequest("Lease/LeaseTimeToLive");
    const rejected = assert.rejects(client.lease.grant({ ttl: "60s", id }), { code: "UNAVAILABLE", retryable: true });
    await read.reached;
    await direct.lease.revoke(id);
    await read.release();
    await rejected;
  });
});

/** Runs `body` with a scripted server and a client on it. */
async function scripted(
  body: (server: ScriptedServer, client: Awaited<ReturnType<typeof connect>>) => Promise<void>,
): Promise<void> {
  await using server = await ScriptedServer.start();
  await using client = await connect({ endpoints: server.endpoint, connectTimeout: "10s" });
  server.calls.length = 0;
  await body(server, client);
}

const putAnswer = (server: ScriptedServer): Uint8Array =>
  PutResponse.encode(PutResponse.fromPartial({ header: server.header })).finish();
const rangeAnswer = (server: ScriptedServer): Uint8Array =>
  RangeResponse.encode(RangeResponse.fromPartial({ header: server.header })).finish();

test("a write that a member rejects with REFUSED_STREAM is resent", async () => {
  await using server = await ScriptedServer.start();
  server.identifyAsMember();
  await using client = await connect({ endpoints: server.endpoint, connectTimeout: "10s" });
  let refusals = 2;
  server.on(putPath, (call) => (refusals-- > 0 ? call.reset(refusedStream) : call.answer(putAnswer(server))));
  await client.kv.put("a", "1");
  assert.equal(server.calls.filter((path) => path === putPath).length, 3);
});

for (const isDraining of [false, true]) {
  test(`a write that a ${isDraining ? "draining " : ""}proxy resets with REFUSED_STREAM is not resent`, () =>
    scripted(async (server, client) => {
      server.on(putPath, (call) => {
        if (isDraining) server.goaway(0, call.stream.id!);
        call.reset(refusedStream);
      });
      await assert.rejects(client.kv.put("a", "1"), {
        outcome: "unknown",
        message: isDraining ? /GOAWAY/ : /Stream refused/,
      });
      assert.equal(server.calls.filter((path) => path === putPath).length, 1);
    }));
}

for (const isExcluded of [true, false]) {
  test(`a partly written request is ${isExcluded ? "resent after a GOAWAY" : "not resent after a proxy's reset"}`, () =>
    scripted(async (server, client) => {
      server.on(putPath, (call) => call.answer(putAnswer(server)));
      server.onNextHeaders(putPath, (call) => {
        if (isExcluded) server.goaway(0, call.stream.id! - 2);
        else call.reset(refusedStream);
      });
      // The value exceeds the flow-control window.
      const put = client.kv.put("a", "v".repeat(1_000_000));
      await (isExcluded ? put : assert.rejects(put, { outcome: "unknown" }));
      assert.equal(server.calls.filter((path) => path === putPath).length, isExcluded ? 2 : 1);
    }));
}

test("a read that a proxy resets with REFUSED_STREAM is retried", () =>
  scripted(async (server, client) => {
    let refusals = 2;
    server.on(rangePath, (call) => (refusals-- > 0 ? call.reset(refusedStream) : call.answer(rangeAnswer(server))));
    await client.kv.get("a");
    assert.equal(server.calls.filter((path) => path === rangePath).length, 3);
  }));

test("a write above the last stream of a GOAWAY is sent again, one below is not", () =>
  scripted(async (server, client) => {
    const seen: ScriptedCall[] = [];
    server.on(putPath, (call) => {
      seen.push(call);
      if (seen.length === 2) {
        // GOAWAY states that the first stream may be processed and the second was not.
        server.goaway(0, seen[0]!.stream.id!);
        setImmediate(() => server.cut());
      } else if (seen.length > 2) call.answer(putAnswer(server));
    });
    const first = rejection(client.kv.put("first", "1"));
    await waitFor("the first one is there", () => seen.length === 1);
    const second = client.kv.put("second", "1");
    assert((await first) instanceof IndeterminateError);
    await second;
    assert.equal(seen.length, 3);
  }));

test("a write is not limited in how many connections may close before it is sent", () =>
  scripted(async (server, client) => {
    // As nginx does after 1,000 requests.
    server.on(putPath, (call) => {
      if (server.calls.filter((path) => path === putPath).length > 6) call.answer(putAnswer(server));
      else server.goaway(0, call.stream.id! - 2);
    });
    await client.kv.put("a", "1");
  }));

test("a proxy's own frames do not keep a connection to a hung member open", async () => {
  await using server = await ScriptedServer.start();
  const liveness = { probeAfter: "500ms", deadAfter: "1s" } as const;
  await using client = await connect({ endpoints: server.endpoint, liveness, requestTimeout: "30s" });
  server.on(putPath, () => server.on("/grpc.health.v1.Health/Check", (call) => call.stream.session?.settings({})));
  await assert.rejects(client.kv.put("a", "1"), { outcome: "unknown", message: /no data received/ });
});

test("only a call that is not acknowledged is given up behind a proxy", async () => {
  await using server = await ScriptedServer.start();
  server.on("/grpc.health.v1.Health/Check", (call) => {
    call.sendHeaders({ "quorate-ack-after": "supported" });
    call.answer(Buffer.of(8, 1));
  });
  const seen: ScriptedCall[] = [];
  server.on(putPath, (call) => {
    if (seen.push(call) === 1 && "quorate-ack-after" in call.metadata) call.sendHeaders();
  });
  await using client = await connect({ endpoints: server.endpoint, requestTimeout: "60s" });
  const slow = client.kv.put("slow", "1");
  await waitFor("the first write has arrived", () => seen.length === 1);
  await assert.rejects(client.kv.put("hung", "1"), { outcome: "unknown", message: /the proxy chose/ });
  seen[0]!.answer(putAnswer(server));
  await slow;
});

test("after a server-side timeout a read is retried and a write is not", () =>
  scripted(async (server, client) => {
    server.on(putPath, (call) => call.end(14, "etcdserver: request timed out"));
    const error = await rejection(client.kv.put("a", "1"));
    assert(error instanceof IndeterminateError);
    assert.match(error.message, /request timed out/);
    assert.equal(server.calls.filter((path) => path === putPath).length, 1);
    let failures = 2;
    server.on(rangePath, (call) =>
      failures-- > 0 ? call.end(14, "etcdserver: leader changed") : call.answer(rangeAnswer(server)),
    );
    await client.kv.get("a");
    assert.equal(server.calls.filter((path) => path === rangePath).length, 3);
  }));

test("the retry budget limits retries in a long outage", () =>
  scripted(async (server, client) => {
    server.on(rangePath, (call) => call.end(14, "etcdserver: no leader"));
    const total = 150;
    for (let index = 0; index < total; index++) {
      const error = await rejection(client.kv.get("a", { timeout: "20s" }));
      assert(error instanceof QuorateError && error.code === "UNAVAILABLE" && error.retryable, String(error));
    }
    const made = server.calls.filter((path) => path === rangePath).length;
    // The initial budget allows twenty retries, and no success replenishes it.
    assert(made <= total + 20, `${made} requests for ${total} calls`);
    assert(made > total, "short outages are ridden out");
  }));

test("a grant whose outcome stays unknown is retried with backoff", () =>
  scripted(async (server, client) => {
    const timesMs: number[] = [];
    server.on("/etcdserverpb.Lease/LeaseGrant", (call) => {
      if (timesMs.push(performance.now()) < 7) call.end(14, "etcdserver: server stopped");
      else call.end(11, "etcdserver: too large lease TTL");
    });
    await assert.rejects(client.lease.grant({ ttl: "60s", timeout: "60s" }), { code: "INVALID_ARGUMENT" });
    // A lower bound, which load cannot violate. The last delay is between 160 and 320 ms.
    assert(timesMs[6]! - timesMs[5]! >= 150, `attempts at ${timesMs}`);
  }));

test("a grant whose response is lost is confirmed by retrying with the same ID", () =>
  scripted(async (server, client) => {
    const ids: bigint[] = [];
    server.on("/etcdserverpb.Lease/LeaseGrant", (call, message) => {
      const { ID } = LeaseGrantResponse.decode(message); // Request and answer carry the id in different fields.
      ids.push(ID);
      if (ids.length === 1) call.stream.session?.destroy();
      else call.end(9, "etcdserver: lease already exists");
    });
    server.on("/etcdserverpb.Lease/LeaseTimeToLive", (call) =>
      call.answer(
        LeaseTimeToLiveResponse.encode(
          LeaseTimeToLiveResponse.fromPartial({ header: server.header, TTL: 58n, grantedTTL: 60n }),
        ).finish(),
      ),
    );
    const lease = await client.lease.grant({ ttl: "60s" });
    assert.deepEqual([lease.ttlMs, ids.length], [60_000, 2]);
    const error = await rejection(client.lease.grant({ ttl: "60s", id: 5n }));
    assert(error instanceof QuorateError);
    assert.equal(error.code, "LEASE_EXISTS", "an id that was taken before is an error");
  }));
