// However many waiting calls can continue, only a few do so in one event loop iteration.
import assert from "node:assert/strict";
import { setMaxListeners } from "node:events";
import { connect as connectHttp2 } from "node:http2";
import { test } from "node:test";
import { systemClock } from "../../../lib/time/system-clock.ts";
import {
  LeaseGrantRequest,
  LeaseRevokeRequest,
  RangeRequest,
  RangeResponse,
} from "../../../proto/gen/etcdserverpb/rpc.ts";
import { CampaignRequest } from "../../../proto/gen/v3electionpb/v3election.ts";
import { connect, op } from "../../../sdk/index.ts";
import { WatchHub } from "../../../server/core/watch/watch-hub.ts";
import { WaiterCleanup } from "../../../server/services/concurrency/waiting-calls.ts";
import { WatchSender } from "../../../server/services/grpc/watch-sender.ts";
import { LocalStore } from "../../../server/services/local-store.ts";
import { maxStepsPerTurn, Pacer, stepAllowance } from "../../../server/transport/pacer.ts";
import { startLocalMember } from "../../support/local-member.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { waitFor } from "../../support/wait.ts";
import { InProcessServices } from "./auth/in-process-services.ts";

const waiters = 4 * maxStepsPerTurn;

/** Waits until a mocked method has been called `count` more times, and checks the calls of each iteration. */
async function assertPaced(
  method: { callCount(): number },
  count = waiters,
  maxPerTurn = 3 * maxStepsPerTurn,
): Promise<void> {
  const total = method.callCount() + count;
  while (method.callCount() < total) {
    const before = method.callCount();
    await new Promise(setImmediate);
    const calls = method.callCount() - before;
    // The pacer's iteration need not begin where this one does.
    assert.ok(calls <= maxPerTurn, `${calls} calls in one iteration`);
  }
}

for (const [path, ending] of [
  ["/v3lockpb.Lock/Lock", "release"],
  ["/v3lockpb.Lock/Lock", "cancellation"],
  ["/v3electionpb.Election/Campaign", "revocation"],
] as const) {
  test(`${path}: a burst of calls and their ${ending} are paced`, async (t) => {
    const services = await InProcessServices.open(t);
    const call = (method: string, request: { finish(): Uint8Array }) =>
      services.call(`/etcdserverpb.${method}`, request.finish(), undefined);
    const controller = new AbortController();
    setMaxListeners(0, controller.signal);
    const acquireAll = (lease: bigint) =>
      Array.from({ length: waiters }, (_, index) => {
        // Without a value, this is also a LockRequest.
        const request = CampaignRequest.create({ name: Buffer.from(`a${index}`), lease });
        return services.call(path, CampaignRequest.encode(request).finish(), undefined, controller.signal);
      });
    const [owner, waiter] = [1n, 2n];
    for (const ID of [owner, waiter]) await call("Lease/LeaseGrant", LeaseGrantRequest.encode({ ID, TTL: 600n }));
    await Promise.all(acquireAll(owner));

    const txns = t.mock.method(LocalStore.prototype, "txn").mock;
    const watches = t.mock.method(LocalStore.prototype, "watch").mock;
    const cleanups = t.mock.method(WaiterCleanup.prototype, "commit").mock;
    const results = Promise.allSettled(acquireAll(waiter));
    await assertPaced(txns);
    await waitFor("all calls wait", () => watches.callCount() === waiters);

    const isRelease = ending === "release";
    const end = async (): Promise<void> => {
      if (ending === "cancellation") controller.abort();
      else await call("Lease/LeaseRevoke", LeaseRevokeRequest.encode({ ID: isRelease ? owner : waiter }));
    };
    await Promise.all([assertPaced(isRelease ? txns : cleanups), end()]);
    for (const { status } of await results) assert.equal(status, isRelease ? "fulfilled" : "rejected");
    const all = RangeRequest.create({ key: Buffer.from("a"), rangeEnd: Buffer.from("b") });
    await waitFor("only the owners' keys are left", async () => {
      const { kvs } = RangeResponse.decode(await call("KV/Range", RangeRequest.encode(all)));
      return kvs.length === waiters && kvs.every(({ lease }) => lease === (isRelease ? waiter : owner));
    });
  });
}

test("the start, events and cancellation of watches over HTTP are paced", async (t) => {
  await using member = await startLocalMember(tempDir(t));
  await using client = await connect(member.clientUrls[0]!);
  const session = connectHttp2(member.clientUrls[0]!);
  t.after(() => session.destroy());
  const sent = t.mock.method(WatchSender.prototype, "onSent").mock;
  const opened = t.mock.method(WatchHub.prototype, "openStream").mock;
  const closed = t.mock.method(WatchHub.prototype, "closeStream").mock;
  // No key has enough watchers to count as fan-out.
  const keys = Array.from({ length: 100 }, (_, index) => `k${index}`);
  const count = 5 * keys.length;
  for (let index = 0; index < count; index++) {
    const body = JSON.stringify({ create_request: { key: btoa(keys[index % keys.length]!) } });
    session.request({ ":method": "POST", ":path": "/v3/watch" }).end(body).resume();
  }
  await assertPaced(opened, count);
  await waitFor("all watches are confirmed", () => sent.callCount() === count);
  const write = client.txn().then(...keys.map((key) => op.put(key, "")));
  // The send pacer admits up to 128 streams at a time.
  await Promise.all([assertPaced(sent, count, 3 * 128), write.commit()]);
  session.destroy();
  await assertPaced(closed, count);
});

const newAccount = () => ({});

test("a connection's steps keep their order, and another connection does not wait for them", async () => {
  const pacer = new Pacer(systemClock, stepAllowance());
  const busy = newAccount();
  const indexes = Array.from({ length: waiters }, (_, index) => index);
  const resumed: number[] = [];
  const steps = indexes.map((index) => pacer.wait(busy).then(() => resumed.push(index)));
  await pacer.wait(newAccount());
  assert.equal(resumed.length, maxStepsPerTurn + 1);
  await Promise.all(steps);
  assert.deepEqual(resumed, indexes);
});

test("steps within the allowance of each iteration never wait", async () => {
  const pacer = new Pacer(systemClock, stepAllowance());
  for (let iteration = 0; iteration < 3; iteration++) {
    for (let step = 0; step < maxStepsPerTurn; step++) assert(pacer.tryAdmit());
    assert(!pacer.tryAdmit());
    await new Promise(setImmediate);
  }
});

test("a shutdown ends the pacing", async () => {
  let isStopping = false;
  const pacer = new Pacer(
    systemClock,
    stepAllowance(() => isStopping),
  );
  let resumed = 0;
  for (let index = 0; index < waiters; index++) void pacer.wait(newAccount()).then(() => resumed++);
  isStopping = true;
  await new Promise(setImmediate);
  assert.equal(resumed, waiters);
});
