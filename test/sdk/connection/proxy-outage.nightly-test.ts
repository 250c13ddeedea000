// An HTTP/2 proxy that has no member fails calls itself. Calls then wait as they would for a connection.
// The connection stays open, because members also fail `/readyz` during an election, while their streams keep working.

import assert from "node:assert/strict";
import { constants } from "node:http2";
import { describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import type { ClientMiddleware } from "nice-grpc";
import { MemberListResponse, PutResponse, RangeResponse } from "../../../proto/gen/etcdserverpb/rpc.ts";
import { LineageResponse } from "../../../proto/gen/quoratepb/lineage.ts";
import { AbortError, type Client, connect, type QuorateError } from "../../../sdk/index.ts";
import { waitFor } from "../../support/wait.ts";
import { type ScriptedCall, ScriptedServer } from "../scripted-server.ts";

const putPath = "/etcdserverpb.KV/Put";
const rangePath = "/etcdserverpb.KV/Range";
const memberListPath = "/etcdserverpb.Cluster/MemberList";
const statusPath = "/etcdserverpb.Maintenance/Status";
const lineagePath = "/quoratepb.Lineage/Get";
const healthPath = "/grpc.health.v1.Health/Check";

type Reject = (call: ScriptedCall) => void;

const rejections: { readonly [name: string]: Reject } = {
  "HTTP status 503": (call) => call.stream.respond({ ":status": 503 }, { endStream: true }),
  REFUSED_STREAM: (call) => call.reset(constants.NGHTTP2_REFUSED_STREAM),
  "a gRPC status": (call) => call.end(14, "no healthy upstream"),
};

/** Makes `server` reject each call for which `isDown` returns true. */
function actAsProxy(server: ScriptedServer, reject: Reject, isDown: (path: string) => boolean): void {
  const { header } = server;
  const responses = {
    [putPath]: PutResponse.encode(PutResponse.fromPartial({ header })).finish(),
    [rangePath]: RangeResponse.encode(RangeResponse.fromPartial({ header })).finish(),
    [memberListPath]: MemberListResponse.encode(MemberListResponse.fromPartial({ header })).finish(),
    [healthPath]: Buffer.of(8, 1),
  };
  for (const [path, response] of Object.entries(responses))
    server.on(path, (call) => (isDown(path) ? reject(call) : call.answer(response)));
}

/** The liveness settings rule out the health checks of an idle connection. */
const connectTo = ({ endpoint }: ScriptedServer, connectTimeout = 30_000): Promise<Client> =>
  connect({
    endpoints: endpoint,
    connectTimeout,
    requestTimeout: "60s",
    liveness: { probeAfter: "60s", deadAfter: "120s" },
  });

for (const [name, reject] of Object.entries(rejections)) {
  describe(`a proxy that fails calls with ${name}`, () => {
    test("more calls than the retry budget allows wait for a member, and writes are sent once", async () => {
      await using server = await ScriptedServer.start();
      await using client = await connectTo(server);
      let checks = 0;
      actAsProxy(server, reject, (path) => {
        if (path === healthPath) checks += 1;
        return checks <= 6;
      });
      const reads = Promise.all(Array.from({ length: 50 }, () => client.kv.get("a")));
      await waitFor("a health check arrives", () => checks > 0);
      const writes = Promise.all(Array.from({ length: 50 }, () => client.kv.put("a", "1")));
      await Promise.all([reads, writes]);
      assert.equal(server.calls.filter((path) => path === putPath).length, 50);
    });

    test("the wait ends at connectTimeout, the call's timeout, an abort or close", async () => {
      await using server = await ScriptedServer.start();
      await using client = await connectTo(server, 2000);
      actAsProxy(server, reject, () => true);
      const outcome = "notApplied";
      const message = /no member could be reached within 2000 ms: .*a proxy may have lost/;
      const failRead = () => assert.rejects(client.kv.get("a"), { code: "UNAVAILABLE", message });
      await Promise.all(Array.from({ length: 7 }, failRead));
      await Promise.all([
        assert.rejects(client.kv.put("a", "1"), { code: "UNAVAILABLE", outcome, message }),
        assert.rejects(client.kv.put("a", "1", { timeout: 200 }), { code: "TIMEOUT", outcome }),
      ]);
      const controller = new AbortController();
      const aborted = client.kv.put("a", "1", { signal: controller.signal });
      const closed = assert.rejects(client.kv.put("a", "1"), { code: "CLOSED", outcome });
      await new Promise((resolve) => server.onNextHeaders(healthPath, resolve));
      controller.abort();
      await Promise.all([assert.rejects(aborted, AbortError), closed, aborted.catch(() => client.close())]);
    });

    test("the queued writes of a burst are held", async () => {
      await using server = await ScriptedServer.start();
      await using client = await connectTo(server, 2000);
      actAsProxy(server, reject, () => true);
      const put = () => client.kv.put("a", "1").catch(({ outcome }: QuorateError) => outcome);
      const outcomes = await Promise.all(Array.from({ length: 1000 }, put));
      const sent = server.calls.filter((path) => path === putPath).length;
      assert.ok(sent < 600, `${sent} writes were sent`);
      assert.equal(outcomes.filter((outcome) => outcome === "notApplied").length, 1000 - sent);
    });

    test("a hung call delays neither the end of the wait nor the recovery", async () => {
      await using server = await ScriptedServer.start();
      await using client = await connectTo(server, 2000);
      let isDown = true;
      actAsProxy(server, reject, () => isDown);
      server.on(rangePath, () => undefined);
      const hung = assert.rejects(client.kv.get("a"), { code: "CLOSED" });
      const put = () => client.kv.put("a", "1").catch(({ code }: QuorateError) => code);
      const codes = await Promise.all(Array.from({ length: 400 }, put));
      assert.deepEqual(new Set(codes), new Set(["INDETERMINATE", "UNAVAILABLE"]));
      isDown = false;
      await client.kv.put("a", "2");
      await Promise.all([hung, client.close()]);
    });

    test("a read also waits if middleware has repeated it", async () => {
      const retryOnce: ClientMiddleware = async function* (call, options) {
        if (call.method.path !== rangePath) return yield* call.next(call.request, options);
        try {
          return yield* call.next(call.request, options);
        } catch {
          return yield* call.next(call.request, options);
        }
      };
      await using server = await ScriptedServer.start();
      await using client = await connect({ endpoints: server.endpoint, middleware: [retryOnce] });
      let reads = 0;
      actAsProxy(server, reject, (path) => path === rangePath && ++reads <= 2);
      assert.equal(await client.kv.get("a"), undefined);
    });

    for (const members of [2, 3, 7]) {
      test(`with round robin, the only live member of ${members} gets its share of the writes`, async () => {
        await using server = await ScriptedServer.start();
        await using client = await connectTo(server);
        let calls = 0;
        actAsProxy(server, reject, (path) => path !== memberListPath && ++calls % members !== 0);
        for (let round = 0; round < 3; round++) {
          for (let dead = 1; dead < members; dead++)
            await assert.rejects(client.kv.put("a", "1"), { outcome: "unknown" });
          await client.kv.put("a", "1");
        }
      });
    }
  });
}

test("a proxy's gRPC status for the health check of an idle connection does not hold a write", async () => {
  await using server = await ScriptedServer.start();
  const liveness = { probeAfter: 100, deadAfter: 60_000 };
  await using client = await connect({ endpoints: server.endpoint, liveness });
  actAsProxy(server, rejections["a gRPC status"]!, (path) => path === healthPath);
  await sleep(2 * liveness.probeAfter);
  await client.kv.put("a", "1");
});

test("after HTTP status 500, a read is repeated and the outcome of a write is unknown", async () => {
  await using server = await ScriptedServer.start();
  await using client = await connectTo(server);
  const failing = new Set([rangePath, putPath]);
  const reject: Reject = (call) => call.stream.respond({ ":status": 500 }, { endStream: true });
  actAsProxy(server, reject, (path) => failing.delete(path));
  assert.equal(await client.kv.get("a"), undefined);
  await assert.rejects(client.kv.put("a", "1"), { outcome: "unknown" });
});

describe("the handshake behind a proxy", () => {
  const noUpstream = rejections["a gRPC status"]!;
  const lineageOf = ({ header }: ScriptedServer, lineageId: number): Uint8Array =>
    LineageResponse.encode({ header, lineageId }).finish();

  for (const [status, text, failures] of [
    [14, "no healthy upstream", 1],
    [14, "no healthy upstream", 20],
    [14, "overloaded", 1],
    [2, "unknown error", 1],
    [4, "timed out", 1],
    [8, "rate limited", 1],
    [13, "internal error", 1],
  ] as const) {
    test(`detects a replaced cluster after the lineage request failed with "${text}" (${failures}x)`, async () => {
      await using server = await ScriptedServer.start();
      actAsProxy(server, noUpstream, () => false);
      server.on(lineagePath, (call) => call.answer(lineageOf(server, 1)));
      await using client = await connectTo(server);
      let calls = 0;
      server.on(lineagePath, (call) =>
        ++calls <= failures ? call.end(status, text) : call.answer(lineageOf(server, 2)),
      );
      server.cut();
      await assert.rejects(client.kv.get("a"), { code: "CLUSTER_MISMATCH" });
    });
  }

  test("is repeated if the cluster is replaced while the connection stays open", async () => {
    await using server = await ScriptedServer.start();
    actAsProxy(server, noUpstream, () => false);
    server.on(lineagePath, (call) => call.answer(lineageOf(server, 1)));
    await using client = await connectTo(server);
    server.on(lineagePath, (call) => call.answer(lineageOf(server, 2)));
    await waitFor("the client rejects the cluster", () => client.state === "rejected");
    await assert.rejects(client.kv.put("a", "1"), { code: "CLUSTER_MISMATCH", outcome: "notApplied" });
  });

  test("reaches the only live member of 7 with both requests", async () => {
    await using server = await ScriptedServer.start();
    let calls = 0;
    const served = new Set<string>();
    for (const [path, response] of Object.entries({
      [statusPath]: server.status(),
      [lineagePath]: lineageOf(server, 1),
    })) {
      server.on(path, (call) => {
        if (++calls % 7 !== 0) return noUpstream(call);
        served.add(path);
        call.answer(response);
      });
    }
    await using _client = await connectTo(server);
    assert.deepEqual(served, new Set([statusPath, lineagePath]));
  });

  for (const status of [7, 12]) {
    test(`succeeds if the proxy rejects the lineage method with status ${status}`, async () => {
      await using server = await ScriptedServer.start();
      actAsProxy(server, noUpstream, () => false);
      server.on(lineagePath, (call) => call.end(status));
      await using client = await connectTo(server);
      await client.kv.put("a", "1");
    });
  }
});
