import assert from "node:assert/strict";
import { test } from "node:test";
import { LeaseKeepAliveRequest, LeaseKeepAliveResponse } from "../../../../proto/gen/etcdserverpb/rpc.ts";
import type { StreamHandlers } from "../../../../sdk/internal.ts";
import type { Upstream } from "../../../../server/tools/proxy/grpc/upstream.ts";
import { KeepAliveService, readKeepAlive } from "../../../../server/tools/proxy/lease/keep-alives.ts";
import type { CallContext } from "../../../../server/transport/call-context.ts";
import { VirtualClock } from "../../../support/virtual-clock.ts";

test("new clients do not join an upstream keepalive stream that is silent, and late responses still arrive", async () => {
  const clock = new VirtualClock();
  const streams: StreamHandlers[] = [];
  const stream = async (_path: string, _metadata: unknown, handlers: StreamHandlers) => {
    streams.push(handlers);
    return { write: () => undefined, cancel: () => undefined };
  };
  const service = new KeepAliveService({ stream } as unknown as Upstream, clock);
  const renewed: bigint[] = [];
  /** Opens a client's stream, which sends one keepalive and stays open. */
  const renew = async (ID: bigint): Promise<void> => {
    async function* requests() {
      yield readKeepAlive(LeaseKeepAliveRequest.encode({ ID }).finish());
      await new Promise(() => undefined);
    }
    const context = { metadata: new Map(), signal: new AbortController().signal } as unknown as CallContext;
    const responses = service.keepAlive(requests(), context)[Symbol.asyncIterator]();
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
