// One client's watch stream on the proxy, with a fake upstream.
import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryBudget } from "../../../lib/memory-budget.ts";
import { WatchRequest, WatchResponse } from "../../../proto/gen/etcdserverpb/rpc.ts";
import { ClientWatches } from "../../../tools/proxy/watch/client-watches.ts";
import type { Receiver } from "../../../tools/proxy/watch/watch-broadcast.ts";
import { VirtualClock } from "../../support/virtual-clock.ts";

test("a flood of progress requests is forwarded as the first and the last", async () => {
  const clock = new VirtualClock();
  let forwarded = 0;
  const broadcast = { stream: { requestProgress: () => forwarded++ }, leave() {} };
  const attach = (watch: Receiver): void => {
    watch.broadcast = broadcast as never;
    watch.onCreated();
  };
  async function* requests(): AsyncGenerator<WatchRequest> {
    yield WatchRequest.fromPartial({ requestUnion: { $case: "createRequest", value: {} } });
    for (let count = 0; count < 1000; count++) yield { requestUnion: { $case: "progressRequest", value: {} } };
  }
  const { responseStream } = new ClientWatches(requests(), {
    coalescer: { attach } as never,
    createCoalescer: () => assert.fail("no watch is rejected"),
    budget: new MemoryBudget(4096),
    upstream: { revision: 1, header: { clusterId: 1n, memberId: 1n, revision: 1n, raftTerm: 1n } } as never,
    context: { signal: new AbortController().signal } as never,
    clock,
    toMember: (spec) => spec,
    queuePool: new MemoryBudget(1024),
    onEnd() {},
  });
  await clock.settle();
  assert.equal(forwarded, 1);
  await clock.advance(1000);
  assert.equal(forwarded, 2);
  responseStream.end();
});

test("coalesced watches are limited, and each way to end one releases its memory", async () => {
  const clock = new VirtualClock();
  const budget = new MemoryBudget(4 * 1024);
  const attached: Receiver[] = [];
  async function* requests(): AsyncGenerator<WatchRequest> {
    for (let count = 0; count < 10; count++)
      yield WatchRequest.fromPartial({ requestUnion: { $case: "createRequest", value: {} } });
    yield { requestUnion: { $case: "cancelRequest", value: { watchId: 0n } } };
  }
  const { responseStream } = new ClientWatches(requests(), {
    coalescer: { attach: (watch: Receiver) => attached.push(watch) } as never,
    createCoalescer: () => assert.fail("the member has room"),
    budget,
    upstream: { revision: 1, header: { clusterId: 1n, memberId: 1n, revision: 1n, raftTerm: 1n } } as never,
    context: { signal: new AbortController().signal } as never,
    clock,
    toMember: (spec) => spec,
    queuePool: new MemoryBudget(1024),
    onEnd() {},
  });
  await clock.settle();
  assert.equal(attached.length, 4);
  const denial = { about: WatchResponse.create({ created: true, canceled: true, cancelReason: "denied" }), events: [] };
  for (const watch of attached.slice(0, 3)) watch.onCreated();
  attached[3]!.onCanceled(denial);
  attached[2]!.onCanceled(denial);
  assert.equal(budget.usedBytes, 1024);
  responseStream.end();
  assert.equal(budget.usedBytes, 0);
});

test("a progress response does not cover a watch that the member has yet to confirm on that stream", async () => {
  const clock = new VirtualClock();
  const callbacks: ((revision: number) => void)[] = [];
  const stream = { requestProgress: (callback: (revision: number) => void) => callbacks.push(callback) };
  // The state of a watch that was detached, and has just asked for a replay.
  const broadcast = { stream, isCreated: false, leave() {} };
  const attach = (watch: Receiver): void => {
    watch.broadcast = broadcast as never;
    watch.onCreated();
  };
  async function* requests(): AsyncGenerator<WatchRequest> {
    yield WatchRequest.fromPartial({ requestUnion: { $case: "createRequest", value: { startRevision: 2n } } });
    for (let count = 0; count < 2; count++) yield { requestUnion: { $case: "progressRequest", value: {} } };
  }
  const { responseStream } = new ClientWatches(requests(), {
    coalescer: { attach } as never,
    createCoalescer: () => assert.fail("no watch is rejected"),
    budget: new MemoryBudget(4096),
    upstream: { revision: 1, header: { clusterId: 1n, memberId: 1n, revision: 1n, raftTerm: 1n } } as never,
    context: { signal: new AbortController().signal } as never,
    clock,
    toMember: (spec) => spec,
    queuePool: new MemoryBudget(1024),
    onEnd() {},
  });
  await clock.settle();
  // This responds to a request that another client made before the replay was requested.
  callbacks[0]!(10);
  broadcast.isCreated = true;
  await clock.advance(1000);
  callbacks[1]!(20);
  responseStream.finish();
  const revisions: (bigint | undefined)[] = [];
  for await (const message of responseStream) revisions.push(WatchResponse.decode(message.toBytes()).header?.revision);
  assert.deepEqual(revisions, [1n, 20n]);
});
