// In-process calls, which the JSON gateway, server-sent events and the v2 API make on behalf of HTTP clients.
import assert from "node:assert/strict";
import { test } from "node:test";
import { KVDefinition } from "../../../proto/gen/etcdserverpb/rpc.ts";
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
