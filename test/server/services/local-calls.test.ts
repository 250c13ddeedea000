// In-process calls, which the JSON gateway, server-sent events and the v2 API make on behalf of HTTP clients.
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { Status } from "nice-grpc-common";
import { KVDefinition, WatchDefinition } from "../../../proto/gen/etcdserverpb/rpc.ts";
import { bindService } from "../../../server/services/grpc/bound-service.ts";
import { type LocalCaller, LocalCalls } from "../../../server/services/local-calls.ts";
import { VirtualClock } from "../../support/virtual-clock.ts";

test("a handler receives the send quota of the HTTP client, so that backpressure applies", async () => {
  let received: unknown;
  const definition = { ...KVDefinition, methods: { range: KVDefinition.methods.range } };
  const service = bindService(definition, {
    async range(_request, context) {
      received = (context as { sendQuota?: unknown }).sendQuota;
      return {};
    },
  });
  const calls = new LocalCalls([service], { clock: new VirtualClock() });
  const caller = {
    metadata: new Map(),
    connection: { peer: "127.0.0.1:1" },
    sendQuota: { isCongested: true },
    signal: new AbortController().signal,
  } as unknown as LocalCaller;
  await calls.unary("/etcdserverpb.KV/Range", new Uint8Array(), caller);
  assert.equal(received, caller.sendQuota);
});

test("a stream that has ended is not retained by a listener on its signal", async () => {
  let signalRef: WeakRef<AbortSignal> | undefined;
  const service = bindService(WatchDefinition, {
    async *watch(_requests, { signal }) {
      signal.addEventListener("abort", () => undefined);
      signalRef = new WeakRef(signal);
      yield {};
    },
  });
  const calls = new LocalCalls([service], { clock: new VirtualClock() });
  const { signal } = new AbortController();
  const caller = { metadata: new Map(), connection: { peer: "127.0.0.1:1" }, signal } as unknown as LocalCaller;
  const responses = [];
  for await (const response of calls.stream("/etcdserverpb.Watch/Watch", new Uint8Array(), caller))
    responses.push(response);
  assert.equal(responses.length, 1);
  await setImmediate();
  setFlagsFromString("--expose-gc");
  runInNewContext("gc")();
  assert.equal(signalRef!.deref(), undefined);
  assert.equal(signal.aborted, false);
});

test("a caller that stops reading loses its stream only while others need the memory that it holds", async () => {
  const clock = new VirtualClock();
  let isContended = false;
  let handlerSignal!: AbortSignal;
  const service = bindService(WatchDefinition, {
    async *watch(_requests, context) {
      handlerSignal = context.signal;
      context.holdsContendedMemory = () => isContended;
      for (;;) yield {};
    },
  });
  const { signal } = new AbortController();
  const caller = { metadata: new Map(), connection: { peer: "127.0.0.1:1" }, signal } as unknown as LocalCaller;
  const responses = new LocalCalls([service], { clock }).stream("/etcdserverpb.Watch/Watch", new Uint8Array(), caller);
  await responses.next();
  await clock.advance(60_000);
  isContended = true;
  for (let count = 0; count < 10; count++) {
    await responses.next();
    await clock.advance(5000);
  }
  assert.equal(handlerSignal.aborted, false);
  await clock.advance(10_000);
  assert.equal(handlerSignal.aborted, true);
  await assert.rejects(responses.next(), { code: Status.RESOURCE_EXHAUSTED });
  await clock.advance(1000);
  assert.equal(clock.nextDueMs, undefined);
});
