import assert from "node:assert/strict";
import { test } from "node:test";
import { type ServerError, Status } from "nice-grpc-common";
import { silentLogger } from "../../../lib/log/logger.ts";
import { WatchResponse } from "../../../proto/gen/etcdserverpb/rpc.ts";
import { CallFailure, type StreamHandlers } from "../../../sdk/for-recipes.ts";
import { toServerError } from "../../../tools/proxy/grpc/upstream.ts";
import { UpstreamStream, type UpstreamStreamOptions } from "../../../tools/proxy/watch/upstream-stream.ts";
import { VirtualClock } from "../../support/virtual-clock.ts";

const forwarded = (status: Status, progress: CallFailure["progress"]): Status =>
  (toServerError(new CallFailure(status, "failed", progress)) as ServerError).code;

test("only a member's own status is forwarded as a rejection", () => {
  for (const status of [Status.RESOURCE_EXHAUSTED, Status.PERMISSION_DENIED, Status.UNIMPLEMENTED]) {
    assert.equal(forwarded(status, "answered"), status);
    assert.equal(forwarded(status, "sent"), Status.UNAVAILABLE);
  }
  assert.equal(forwarded(Status.DEADLINE_EXCEEDED, "sent"), Status.DEADLINE_EXCEEDED);
});

test("the progress requests of many clients share upstream requests, and ignored ones are dropped", async () => {
  const clock = new VirtualClock();
  let requests = 0;
  let receive!: (message: Uint8Array) => void;
  const upstream = {
    async stream(_path: string, _metadata: unknown, { onMessage }: { readonly onMessage: typeof receive }) {
      receive = onMessage;
      return { write: () => void (requests += 1), cancel() {} };
    },
    recordRevision() {},
  } as unknown as UpstreamStreamOptions["upstream"];
  const stream = new UpstreamStream({ upstream, metadata: {}, clock, logger: silentLogger, onDown() {} });
  const respond = (response: Parameters<typeof WatchResponse.fromPartial>[0]): void =>
    receive(WatchResponse.encode(WatchResponse.fromPartial(response)).finish());
  const spec = { key: Uint8Array.of(1), rangeEnd: new Uint8Array(), filters: [], prevKv: false };
  stream.add({ createRequest: () => ({ ...spec, startRevision: 0n, progressNotify: false }), onResponse() {} });
  await clock.settle();
  respond({ watchId: 1n, created: true });
  requests = 0;

  let served = 0;
  const request = (): void => stream.requestProgress(() => void (served += 1));
  for (let client = 0; client < 1000; client++) request();
  respond({ watchId: -1n, header: { revision: 1n } });
  assert.deepEqual([requests, served], [1, 1], "the response is older than the other requests");
  await clock.advance(100);
  respond({ watchId: -1n, header: { revision: 2n } });
  assert.deepEqual([requests, served], [2, 1000]);

  served = 0;
  for (let round = 0; round < 300; round++) {
    request();
    await clock.advance(100);
  }
  respond({ watchId: -1n, header: { revision: 3n } });
  assert.equal(served, 100);
  stream.close();
});

test("a watch that is added during the reconnect backoff opens no second upstream stream", async () => {
  const clock = new VirtualClock();
  const open = new Set<StreamHandlers>();
  let creates = 0;
  const upstream = {
    async stream(_path: string, _metadata: unknown, handlers: StreamHandlers) {
      open.add(handlers);
      return { write: () => void (creates += 1), cancel: () => open.delete(handlers) };
    },
  } as unknown as UpstreamStreamOptions["upstream"];
  const stream = new UpstreamStream({ upstream, metadata: {}, clock, logger: silentLogger, onDown() {} });
  const spec = { key: Uint8Array.of(1), rangeEnd: new Uint8Array(), filters: [], prevKv: false };
  const add = (): void =>
    stream.add({ createRequest: () => ({ ...spec, startRevision: 0n, progressNotify: false }), onResponse() {} });
  add();
  await clock.settle();
  const [first] = open;
  open.clear();
  first!.onEnd(new CallFailure(Status.UNAVAILABLE, "etcdserver: no leader", "answered"));
  creates = 0;
  add();
  await clock.advance(2000);
  assert.deepEqual([open.size, creates], [1, 2]);
  stream.close();
  assert.equal(open.size, 0);
});
