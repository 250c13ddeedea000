// The batcher against a scripted transport. batched-gets.nightly-test.ts compares its results on real servers.
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as turn } from "node:timers/promises";
import type { Deferred } from "../../../lib/async/abort.ts";
import { RangeRequest, RangeResponse, TxnRequest, TxnResponse } from "../../../proto/gen/etcdserverpb/rpc.ts";
import { GetBatcher } from "../../../sdk/connection/get-batcher.ts";
import { CallFailure, grpcStatus, ProxyFailure } from "../../../sdk/connection/grpc-status.ts";
import type { UnaryRequest } from "../../../sdk/internal/transport.ts";

const empty = new Uint8Array(0);
const message = RangeRequest.encode({ ...RangeRequest.decode(empty), key: Buffer.from("a") }).finish();

/** Returns a batcher that has one get in flight, so that further gets are batched. */
function createBusyBatcher() {
  const time = { nowMs: 0 };
  const calls: (UnaryRequest & Deferred<Uint8Array> & { isCanceled: boolean })[] = [];
  const batcher = new GetBatcher(
    (request) => {
      const call = { ...request, ...Promise.withResolvers<Uint8Array>(), isCanceled: false };
      calls.push(call);
      const cancel = (): "sent" => {
        call.isCanceled = true;
        return "sent";
      };
      return { response: call.promise, cancel, unacknowledgedSinceMs: () => 7 };
    },
    { nowMs: () => time.nowMs, nextTurn: setImmediate },
  );
  const get = (timeoutMs = 5000, token = "a") => {
    const call = batcher.get({ path: "range", message, metadata: { token }, timeoutMs });
    return { ...call, result: call.response.catch((failure: CallFailure) => failure) };
  };
  /** The number of gets in each call so far. */
  const sizes = () => calls.map((call) => (call.path === "range" ? 1 : TxnRequest.decode(call.message).success.length));
  get();
  assert.equal(calls.pop()?.message, message, "a lone get is sent at once");
  return { batcher, calls, get, sizes, time };
}

function txnResponse(counts: readonly bigint[]): Uint8Array {
  const ranges = counts.map((count) => ({ ...RangeResponse.decode(empty), count }));
  const responses = ranges.map((value) => ({ response: { $case: "responseRange" as const, value } }));
  return TxnResponse.encode({ header: undefined, succeeded: true, responses }).finish();
}

test("a txn has at most 32 gets, one token, and no get that began after it was sent", async () => {
  const { calls, get, sizes } = createBusyBatcher();
  for (let index = 0; index < 38; index++) get(5000, index < 35 ? "a" : "b");
  await turn();
  get(5000, "b");
  await turn();
  assert.deepEqual(sizes(), [32, 3, 3, 1]);
  assert.deepEqual(
    calls.map(({ metadata }) => metadata["token"]),
    ["a", "a", "b", "b"],
  );
});

test("a txn lasts as long as one of its gets waits", async () => {
  const { calls, get, sizes } = createBusyBatcher();
  const [unsent, short, long] = [get(9000), get(10), get(2000)] as const;
  assert.equal(unsent.cancel(), "unsent");
  await turn();
  assert.deepEqual([sizes(), calls[0]!.timeoutMs, long.unacknowledgedSinceMs?.()], [[2], 2000, 7]);
  assert.deepEqual([short.cancel(), calls[0]!.isCanceled], ["sent", false]);
  assert.deepEqual([long.cancel(), calls[0]!.isCanceled], ["sent", true]);
});

test("a get receives its own response after an earlier one was canceled", async () => {
  const { calls, get } = createBusyBatcher();
  const [first, second] = [get(), get()] as const;
  await turn();
  first.cancel();
  calls[0]!.resolve(txnResponse([1n, 2n]));
  assert.equal(RangeResponse.decode(await second.response).count, 2n);
});

for (const [name, result] of Object.entries({
  "a rejection": new CallFailure(grpcStatus.permissionDenied, "denied", "answered"),
  "a proxy's failure": new ProxyFailure("no healthy upstream", "sent"),
  "an incomplete response": txnResponse([1n]),
})) {
  test(`after ${name}, each get is sent alone with the time it has left, and batching pauses`, async () => {
    const { calls, get, sizes, time } = createBusyBatcher();
    const getTwo = () => turn([get(1000), get(2000)]);
    await getTwo();
    time.nowMs = 100;
    if (result instanceof Error) calls[0]!.reject(result);
    else calls[0]!.resolve(result);
    await turn();
    assert.deepEqual(
      calls.map(({ timeoutMs }) => timeoutMs),
      [2000, 900, 1900],
    );
    await getTwo();
    time.nowMs += 1000;
    await getTwo();
    assert.deepEqual(sizes(), [2, 1, 1, 1, 1, 2]);
  });
}

test("gets are not repeated on an unavailable member, or sent on a closed connection", async () => {
  const { batcher, calls, get, sizes } = createBusyBatcher();
  const sent = await turn([get(), get()]);
  const failure = new CallFailure(grpcStatus.unavailable, "etcdserver: leader changed", "answered");
  calls[0]!.reject(failure);
  for (const { result } of sent) assert.equal(await result, failure);
  const queued = get();
  batcher.close();
  await assert.rejects(queued.response, { progress: "unsent" });
  assert.deepEqual(sizes(), [2]);
});
