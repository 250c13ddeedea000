import assert from "node:assert/strict";
import { test } from "node:test";
import { LeaseKeepAliveRequest, LeaseKeepAliveResponse } from "../../../proto/gen/etcdserverpb/rpc.ts";
import { CallFailure, type StreamHandlers } from "../../../sdk/for-recipes.ts";
import type { CallContext } from "../../../server/transport/call-context.ts";
import { ClientMemory } from "../../../tools/proxy/grpc/client-memory.ts";
import type { Upstream } from "../../../tools/proxy/grpc/upstream.ts";
import { KeepAliveService, readKeepAlive } from "../../../tools/proxy/lease/keep-alives.ts";
import { VirtualClock } from "../../support/virtual-clock.ts";

const contextOf = (headers: Record<string, string>): CallContext =>
  ({ metadata: new Map(Object.entries(headers)), connection: {}, signal: new AbortController().signal }) as never;

test("a shared keepalive stream has only shared headers, and is replaced if it ends before it is returned", async () => {
  const clock = new VirtualClock();
  const opened: unknown[] = [];
  const stream = async (_path: string, metadata: unknown, handlers: StreamHandlers) => {
    opened.push(metadata);
    queueMicrotask(() => handlers.onEnd(new CallFailure(14, "the connection is closing", "unsent")));
    return { write: () => undefined, cancel: () => undefined };
  };
  const service = new KeepAliveService({ stream } as unknown as Upstream, clock, new ClientMemory(2 ** 30));
  async function* requests(count: number) {
    if (count > 0) yield readKeepAlive(LeaseKeepAliveRequest.encode({ ID: 1n }).finish());
    await new Promise(() => undefined);
  }
  // An idle client keeps the group alive.
  service.keepAlive(requests(0), contextOf({ token: "t", "a!b": "c" }));
  for (let round = 0; round < 2; round++) {
    service.keepAlive(requests(1), contextOf({ token: "t" }));
    await clock.settle();
  }
  assert.deepEqual(opened, [{ token: "t" }, { token: "t" }]);
  service.close();
});

test("new clients do not join an upstream keepalive stream that is silent, and late responses still arrive", async () => {
  const clock = new VirtualClock();
  const streams: StreamHandlers[] = [];
  const stream = async (_path: string, _metadata: unknown, handlers: StreamHandlers) => {
    streams.push(handlers);
    return { write: () => undefined, cancel: () => undefined };
  };
  const service = new KeepAliveService({ stream } as unknown as Upstream, clock, new ClientMemory(2 ** 30));
  const renewed: bigint[] = [];
  /** Opens a client's stream, which sends one keepalive and stays open. */
  const renew = async (ID: bigint): Promise<void> => {
    async function* requests() {
      yield readKeepAlive(LeaseKeepAliveRequest.encode({ ID }).finish());
      await new Promise(() => undefined);
    }
    const responses = service.keepAlive(requests(), contextOf({}))[Symbol.asyncIterator]();
    void responses.next().then(() => renewed.push(ID));
    await clock.settle();
  };
  const respond = async (index: number, ID: bigint): Promise<void> => {
    streams[index]!.onMessage(LeaseKeepAliveResponse.encode({ header: undefined, ID, TTL: 15n }).finish());
    await clock.settle();
  };

  await renew(1n);
  await respond(0, 1n);
  await clock.advance(5000);
  await renew(2n);
  await renew(3n);
  assert.equal(streams.length, 1, "an idle stream is not silent");

  await clock.advance(400);
  await renew(4n);
  await renew(5n);
  assert.equal(streams.length, 2);
  await respond(1, 4n);
  await respond(0, 2n);
  assert.deepEqual(renewed, [1n, 4n, 2n]);
  service.close();
});
