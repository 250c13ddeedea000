// The SDK's side of a pipeline: against a scripted stream on a manual clock, and against real servers.
// A pipeline opens with its connection and is used from the member's first message, so it needs no version check.
// Keepalives use etcd's own stream, so they still need the batched writes of http2-session.ts.

import assert from "node:assert/strict";
import { test } from "node:test";
import { type ClientMiddleware, ClientError as GrpcError, Metadata } from "nice-grpc";
import { createDeferred } from "../../../lib/async/abort.ts";
import { PipelineRequest, PipelineResponse, type PipelineResult } from "../../../proto/gen/quoratepb/pipeline.ts";
import type { Address } from "../../../sdk/connection/address.ts";
import { Connection } from "../../../sdk/connection/connection.ts";
import type { ConnectionOptions } from "../../../sdk/connection/connection-options.ts";
import { CallFailure, grpcStatus } from "../../../sdk/connection/grpc-status.ts";
import { Pipeline } from "../../../sdk/connection/pipeline.ts";
import { bytesCodec, connect, op, type QuorateError } from "../../../sdk/index.ts";
import type { UnaryRequest } from "../../../sdk/internal/transport.ts";
import { ManualClock } from "../../server/transport/support/memory-link.ts";
import { startHttp2Proxy } from "../../support/http2-proxy.ts";
import { quorateTarget, type ServerUnderTest } from "../../support/server-under-test.ts";
import { eachTarget, lenientLiveness } from "../harness.ts";

/** A pipeline whose member is the test. */
async function scripted(slotCount = 2) {
  const clock = new ManualClock();
  const requests: PipelineRequest[] = [];
  let next = createDeferred<IteratorResult<Uint8Array>>();
  let opened = 0;
  const read = async (messages: AsyncIterable<Uint8Array>): Promise<void> => {
    for await (const message of messages) requests.push(PipelineRequest.decode(message));
  };
  const start = (messages: AsyncIterable<Uint8Array>) => {
    opened++;
    void read(messages);
    return { next: () => (next = createDeferred()).promise };
  };
  const pipeline = new Pipeline({ clock, url: "member", maxReceiveBytes: 10, start });
  const settle = async (ms = 0): Promise<void> => {
    await new Promise(setImmediate);
    clock.advance(ms);
    await new Promise(setImmediate);
  };
  const send = (response: Parameters<typeof PipelineResponse.fromPartial>[0]): Promise<void> => {
    next.resolve({ value: PipelineResponse.encode(PipelineResponse.fromPartial(response)).finish() });
    return settle();
  };
  await send({ settings: { slotCount, methods: ["/put"] } });
  /** By name, the response of each call that has ended, its progress, or "unary". */
  const outcomes: { [name: string]: string } = {};
  return {
    ...{ clock, pipeline, requests, outcomes, settle, send, opened: () => opened },
    /** The names of the calls in each message. */
    sent: () => requests.map(({ calls }) => calls.map(({ message }) => Buffer.from(message).toString()).join()),
    answer: (...results: Partial<PipelineResult>[]) => send({ results }),
    call(name: string, overrides: Partial<UnaryRequest> = {}) {
      const request = { path: "/put", message: Buffer.from(name), metadata: {}, timeoutMs: 1000, ...overrides };
      const call = pipeline.unary(request, () => ({
        response: Promise.resolve(Buffer.from("unary")),
        cancel: () => "sent",
      }));
      call.response.then(
        (response) => (outcomes[name] = String(response)),
        ({ progress, status }: CallFailure) => (outcomes[name] = `${progress} ${status}`),
      );
      return call;
    },
    fail(status: number): Promise<void> {
      next.reject(new CallFailure(status, "stream failed", "answered"));
      return settle();
    },
  };
}

const text = (message: string) => ({ message: Buffer.from(message) });

test("half of a full batch of results is delayed, and an abort in between loses none", async () => {
  const slots = Array.from({ length: 32 }, (_, slot) => ({ slot }));
  const { clock, pipeline, settle, answer } = await scripted(slots.length);
  const transport = { bytesRead: 0, unary: (request: UnaryRequest) => pipeline.unary(request, () => assert.fail()) };
  const options = { clock, dial: () => async () => transport, connectTimeoutMs: 1000, probeAfterMs: 1000 };
  const connection = await Connection.open({} as Address, options as unknown as ConnectionOptions, () => undefined);
  const controller = new AbortController();
  let resumed = 0;
  const calls = slots.map(async () => {
    await connection.unary("/put", Buffer.from("a"), { timeoutMs: 1000, signal: controller.signal });
    resumed++;
  });
  await settle();
  const answered = answer(...slots);
  await Promise.all(calls.slice(0, 16));
  assert.equal(resumed, 16);
  controller.abort();
  await answered;
  await settle();
  await Promise.all(calls);
});

test("calls of one iteration share a message, and those beyond the slots get their own streams", async () => {
  const { call, settle, sent, answer, outcomes, requests } = await scripted();
  for (const name of ["a", "b", "beyond"]) call(name, { metadata: { token: "1" } });
  await settle();
  await answer({ slot: 1, status: grpcStatus.notFound });
  call("c", { metadata: { token: "2" } });
  await settle();
  await answer({ slot: 0, hasMore: true, ...text("x") }, { slot: 1, ...text("C") }, { slot: 0, ...text("y") });
  assert.deepEqual([sent(), outcomes], [["a,b", "c"], { a: "xy", b: "answered 5", beyond: "unary", c: "C" }]);
  const tokens = requests.flatMap(({ calls }) => calls.map(({ metadata }) => metadata?.headers[0]?.value));
  assert.deepEqual(tokens, ["1", undefined, "2"]);
});

test("a canceled call keeps its slot until its result, and is never sent if it was still queued", async () => {
  const { call, settle, sent, answer, outcomes, requests } = await scripted(1);
  const [a, b] = [call("a"), call("b")];
  assert.equal(b.cancel(), "unsent");
  await settle();
  assert.equal(a.cancel(), "sent");
  call("early");
  await settle();
  assert.deepEqual([sent(), requests[1]?.cancels], [["a", ""], [0]]);
  await answer({ slot: 0, ...text("A") });
  call("c");
  await settle();
  await answer({ slot: 0, ...text("C") });
  assert.deepEqual([sent(), outcomes], [["a", "", "c"], { a: "sent 1", b: "unsent 1", early: "unary", c: "C" }]);
});

test("a failed stream makes only the sent calls unknown, whatever its status, and is replaced after a minute", async () => {
  const { call, settle, fail, outcomes, opened } = await scripted(1);
  call("a");
  await settle();
  call("b");
  await fail(grpcStatus.resourceExhausted);
  call("c");
  await settle(60_000);
  assert.deepEqual([outcomes, opened()], [{ a: "sent 14", b: "unary", c: "unary" }, 1]);
  call("d");
  await fail(grpcStatus.unimplemented);
  await settle(3_600_000);
  call("e");
  assert.equal(opened(), 2);
});

test("calls that the member did not start are sent on their own streams, or fail as unsent after close", async () => {
  for (const isClosed of [false, true]) {
    const { pipeline, call, settle, send, outcomes } = await scripted(3);
    for (const name of ["a", "b", "c"]) call(name);
    await settle();
    call("d");
    if (isClosed) pipeline.close();
    await send({
      results: [
        { slot: 0, ...text("A") },
        { slot: 1, isRefused: true },
      ],
      isLast: true,
    });
    const other = isClosed ? "unsent 14" : "unary";
    assert.deepEqual(outcomes, { a: "A", b: other, c: other, d: other });
  }
});

test("large requests, other methods and unusual metadata get their own streams, and sizes are limited", async () => {
  const { call, settle, answer, outcomes, requests } = await scripted(1000);
  call("large", { message: Buffer.alloc(16_385) });
  call("other", { path: "/other" });
  call("invalid", { metadata: { token: "\n" } });
  call("long", { metadata: { token: "t".repeat(5000) } });
  await settle();
  assert.deepEqual([Object.values(outcomes), requests.length], [Array(4).fill("unary"), 0]);
  for (let i = 0; i < 100; i++)
    call(String(i), { message: Buffer.alloc(16_384), metadata: { id: `${i}`.padEnd(4000) } });
  await settle();
  assert.equal(requests.flatMap(({ calls }) => calls).length, 64, "1 MiB is in flight");
  assert(requests.every((request) => PipelineRequest.encode(request).finish().length <= 65_536));
  await answer({ slot: 0, hasMore: true, ...text("more than ten") });
  assert.deepEqual([outcomes["0"], requests.at(-1)?.cancels], ["sent 8", [0]]);
});

/** The sum of the member's samples of a gRPC metric for a method. */
async function metric({ endpoint }: ServerUnderTest, name: string, method: string): Promise<number> {
  const lines = (await (await fetch(`${endpoint}/metrics`)).text()).split("\n");
  const samples = lines.filter((line) => line.startsWith(`grpc_server_${name}_total`) && line.includes(`"${method}"`));
  return samples.reduce((sum, line) => sum + Number(line.split(" ").at(-1)), 0);
}

/** Returns how many puts the member counted during `work`, and whether a pipeline carried any message. */
async function observe(server: ServerUnderTest, work: () => Promise<unknown>) {
  const sample = () => Promise.all([metric(server, "handled", "Put"), metric(server, "msg_received", "Calls")]);
  const before = await sample();
  await work();
  const after = await sample();
  return { puts: after[0] - before[0], isPipelined: after[1] > before[1] };
}

eachTarget((world) => {
  const isQuorate = (): boolean => world.target.name === "quorate";

  test("concurrent calls keep their own revisions, errors and metrics, with and without a pipeline", async () => {
    for (const options of [{}, { pipeline: false }, { maxReceiveBytes: 1000 }]) {
      const { kv } = await world.connect(options);
      const prefix = world.prefix();
      const observed = await observe(world.server, async () => {
        const puts = Array.from({ length: 200 }, (_, i) => kv.put(prefix + i, "v", i % 10 ? {} : { leaseId: 1n }));
        for (const [i, result] of (await Promise.allSettled(puts)).entries()) {
          const stored = await kv.get(prefix + i);
          if (result.status === "fulfilled") assert.equal(stored?.modRevision, result.value.revision);
          else
            assert.deepEqual(
              [i % 10, result.reason.code, result.reason.outcome, stored],
              [0, "LEASE_NOT_FOUND", "notApplied", undefined],
            );
        }
      });
      assert.deepEqual(observed, { puts: 200, isPipelined: isQuorate() && Object.keys(options).length === 0 });
    }
  });

  test("large responses arrive intact, and one above maxReceiveBytes fails alone", async () => {
    const client = await world.connect({ maxReceiveBytes: 1_500_000 });
    const prefix = world.prefix();
    const value = Uint8Array.from({ length: 1_000_000 }, (_, i) => i % 251);
    for (const key of ["a", "b"]) await client.kv.put(prefix + key, value, { codec: bytesCodec });
    const write = client.txn().then(op.put(`${prefix}c`, "v"), op.list({ prefix }, { codec: bytesCodec }));
    const [a, b] = await Promise.all([
      client.kv.get(`${prefix}a`, { codec: bytesCodec }),
      client.kv.get(`${prefix}b`, { codec: bytesCodec }),
      assert.rejects(write.commit(), { outcome: "unknown" }),
      assert.rejects(client.kv.list({ prefix }, { codec: bytesCodec }), { code: "RESOURCE_EXHAUSTED" }),
    ]);
    assert.deepEqual([a?.value, b?.value], [value, value]);
  });

  test("middleware sees and changes pipelined calls, and gets their errors", async () => {
    const log: string[] = [];
    const middleware: ClientMiddleware = async function* (call, options) {
      if (!call.method.path.endsWith("/Put")) return yield* call.next(call.request, options);
      const metadata = Metadata(options.metadata).set("x-tenant", "a");
      const request = { ...call.request, value: Buffer.from("changed") } as never;
      try {
        return yield* call.next(request, { ...options, metadata, onTrailer: () => log.push("trailer") });
      } catch (error) {
        log.push(error instanceof GrpcError ? error.details : String(error));
        throw error;
      }
    };
    const { kv } = await world.connect({ middleware: [middleware] });
    const key = world.prefix();
    const observed = await observe(world.server, async () => {
      await kv.put(key, "v");
      await assert.rejects(kv.put(key, "v", { leaseId: 1n }), { code: "LEASE_NOT_FOUND", outcome: "notApplied" });
    });
    assert.deepEqual(observed, { puts: 2, isPipelined: isQuorate() });
    assert.deepEqual(log, ["trailer", "trailer", "etcdserver: requested lease not found"]);
    assert.equal((await kv.get(key))?.value, "changed");
  });

  test("there is no pipeline through a proxy that changes no header", async () => {
    using proxy = await startHttp2Proxy(world.server.endpoint);
    await using client = await connect({ endpoints: proxy.endpoint, ...lenientLiveness });
    const observed = await observe(world.server, () => client.kv.put(world.prefix(), "v"));
    assert.deepEqual(observed, { puts: 1, isPipelined: false });
  });
});

test("a burst far above the member's stream limit is applied completely", async () => {
  await using server = await quorateTarget().start({ args: ["--max-concurrent-streams=200"] });
  await using client = await connect({ endpoints: server.endpoint, requestTimeout: "120s", ...lenientLiveness });
  const results = await Promise.all(Array.from({ length: 3000 }, (_, i) => client.kv.put("burst", String(i))));
  assert.equal(new Set(results.map(({ revision }) => revision)).size, 3000);
});

test("a write that is aborted before it leaves the pipeline's queue is not applied, also with middleware", async () => {
  await using server = await quorateTarget().start();
  for (const middleware of [[], [(call, options) => call.next(call.request, options)]] satisfies ClientMiddleware[][]) {
    await using client = await connect({ endpoints: server.endpoint, middleware, ...lenientLiveness });
    await client.kv.get("aborted");
    const controller = new AbortController();
    // The pipeline sends from an immediate that is scheduled after this one.
    setImmediate(() => controller.abort());
    await assert.rejects(client.kv.put("aborted", "v", { signal: controller.signal }), { outcome: "notApplied" });
    await client.kv.put("later", "v");
    assert.equal(await client.kv.get("aborted"), undefined);
  }
});

const needsSigterm = { skip: process.platform === "win32" && "Windows has no SIGTERM" };

test("a graceful restart under load leaves no write unknown", needsSigterm, async () => {
  await using server = await quorateTarget().start();
  const options = { requestTimeout: "120s", ...lenientLiveness, connectTimeout: "120s" } as const;
  await using client = await connect({ endpoints: server.endpoint, ...options });
  let isRestarting = true;
  let applied = 0n;
  const onError = (error: QuorateError): void => assert.equal(error.outcome, "notApplied", error.message);
  const write = async (): Promise<void> => {
    while (isRestarting) await client.kv.put("counted", "v").then(() => applied++, onError);
  };
  await client.kv.put("counted", "v");
  await Promise.all([...Array.from({ length: 20 }, write), server.restart().finally(() => (isRestarting = false))]);
  assert.equal((await client.kv.get("counted"))?.version, applied + 1n);
  assert.deepEqual(await observe(server, () => client.kv.put("k", "v")), { puts: 1, isPipelined: true });
});
