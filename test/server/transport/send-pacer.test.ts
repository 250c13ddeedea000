// Fan-out takes turns, so that it does not delay other work.
import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryBudget } from "../../../lib/memory-budget.ts";
import { UsageShare } from "../../../server/services/quota/user-usage.ts";
import type { ConnectionAccount } from "../../../server/transport/connection-account.ts";
import { completeLimits } from "../../../server/transport/limits.ts";
import { fanOutAllowance, Pacer } from "../../../server/transport/pacer.ts";
import { createPools } from "../../../server/transport/pools.ts";
import { PacedStream, type SendCharge, SendQuota, ServerSendQuota } from "../../../server/transport/send-quota.ts";

const event = (bytes: number, isFanOut: boolean) => ({ bytes, isCopied: false, isFanOut });

/** Wakes 1,000 connections for one small event. */
function fanOut() {
  const state = { nowMs: 0, unwrittenBytes: 0 };
  const turns: (() => void)[] = [];
  const clock = {
    nowMs: () => state.nowMs,
    wallMs: () => 0,
    setTimer: () => assert.fail("the pacer must add no delay"),
    nextTurn: (callback: () => void) => void turns.push(callback),
  };
  const pacer = new Pacer(
    clock,
    fanOutAllowance(() => state.unwrittenBytes),
  );
  const limits = completeLimits({});
  const connect = (pools = createPools(limits).sendQuota, account?: ConnectionAccount) =>
    new SendQuota(limits, pools, pacer, undefined, account);
  const served: number[] = [];
  for (let i = 0; i < 1000; i++)
    if (!connect().mustWait(new PacedStream(() => served.push(i)), event(200, true))) served.push(i);
  /** Runs an event loop iteration that takes `ms`, and returns the number of connections that it served. */
  const iterate = (ms: number): number => {
    const before = served.length;
    state.nowMs += ms;
    for (const turn of turns.splice(0)) turn();
    return served.length - before;
  };
  return { state, connect, served, iterate };
}

test("a few connections are served per iteration, in order, and more after a long iteration", () => {
  const { served, iterate } = fanOut();
  assert.deepEqual([served.length, iterate(0), iterate(20), iterate(1000)], [8, 8, 40, 128]);
  while (iterate(0) > 0);
  assert.deepEqual(served, [...Array(1000).keys()]);
});

test("a small event with few watchers overtakes the fan-out, while the output buffers have space", () => {
  const { state, connect } = fanOut();
  const waits = (bytes: number): boolean => connect().mustWait(new PacedStream(() => undefined), event(bytes, false));
  assert.deepEqual([waits(200), waits(100_000)], [false, true]);
  state.unwrittenBytes = 4 * 1024 * 1024;
  assert.equal(waits(200), true);
});

test("a stream with a backlog does not use up the turn of another stream on its connection", () => {
  const { connect, iterate } = fanOut();
  const quota = connect();
  const woken: (() => void)[] = [];
  const streams = [Infinity, 1].map((left) => {
    const stream = { sent: 0 };
    const paced = new PacedStream(() => woken.push(send));
    const send = (): void => {
      while (stream.sent < left && !quota.mustWait(paced, event(4000, true))) stream.sent++;
    };
    send();
    return stream;
  });
  while (streams[0]!.sent === 0) {
    iterate(0);
    for (const send of woken.splice(0)) send();
  }
  assert.equal(streams[1]!.sent, 1);
});

// An HTTP stream is charged only some microtasks after it was admitted.
test("streams that have waited for memory take turns again", () => {
  const { connect, iterate } = fanOut();
  const pools = createPools(completeLimits({})).sendQuota;
  let admitted = 0;
  for (let i = 0; i < 100; i++) {
    const quota = connect(pools);
    const send = (): void => {
      if (!quota.mustWait(paced, { bytes: 2_000_000, isCopied: true, isFanOut: true })) admitted++;
    };
    const paced = new PacedStream(send);
    send();
  }
  const stalled = connect(pools).charge(pools.large.maxBytes);
  for (let i = 0; i < 1000; i++) iterate(0);
  assert.equal(admitted, 0);
  stalled.release();
  assert(admitted <= 1, `${admitted} streams were admitted at once`);
  for (let i = 0; i < 1000; i++) iterate(0);
  assert.equal(admitted, 100);
});

test("reads that keep a connection congested do not starve its stream", () => {
  const { connect, iterate } = fanOut();
  const quota = connect();
  const readBytes = 512 * 1024;
  const reads: SendCharge[] = [];
  const fill = (): void => {
    while (!quota.isCongested) reads.push(quota.charge(readBytes));
  };
  let isSent = false;
  const send = (): void => {
    isSent ||= !quota.mustWait(paced, { bytes: readBytes, isCopied: true, isFanOut: true });
  };
  const paced = new PacedStream(send);
  // The stream asks for its turn before the reads arrive, and each later turn comes after they have refilled the budget.
  send();
  for (let i = 0; i < 1000 && !isSent; i++) {
    fill();
    iterate(0);
    // Other streams keep the pacer busy.
    connect().mustWait(new PacedStream(() => undefined), event(10 * readBytes, true));
    while (quota.isCongested) reads.shift()!.release();
  }
  assert(isSent);
});

test("a user whose share stays congested does not starve the stream of another user", () => {
  const { connect, iterate } = fanOut();
  const pools = createPools(completeLimits({})).sendQuota;
  const bytes = 512 * 1024;
  const occupyPacer = (): void => {
    for (let i = 0; i < 100; i++) connect().mustWait(new PacedStream(() => undefined), event(bytes, true));
  };
  const [, second] = [1, 2].map(() => {
    const share = new UsageShare(
      () => 2 * bytes,
      () => 0,
      assert.fail,
    );
    const quota = connect(pools, { tenant: {}, shareOf: () => share } as unknown as ConnectionAccount);
    const state = { isSent: false };
    const send = (): void => {
      state.isSent ||= !quota.mustWait(paced, { bytes, isCopied: true, isFanOut: true });
    };
    const paced = new PacedStream(send);
    // The stream's turn comes after reads have filled the share.
    occupyPacer();
    send();
    const reads = quota.charge(2 * bytes);
    for (let i = 0; i < 1000; i++) iterate(0);
    return { state, reads };
  });
  assert(!second!.state.isSent, "the stream did not wait for its share");
  occupyPacer();
  second!.reads.release();
  assert(second!.state.isSent, "the stream lost its turn");
});

test("large messages of streams take half of the memory that their pool can reach", () => {
  const bytes = 2_000_000;
  const limits = completeLimits({});
  const total = new MemoryBudget(20 * bytes);
  const pools = new ServerSendQuota(new MemoryBudget(bytes, total), new MemoryBudget(30 * bytes, total));
  let isWoken = false;
  const waiting = new PacedStream(() => (isWoken = true));
  const charges: SendCharge[] = [];
  for (;;) {
    const quota = new SendQuota(limits, pools);
    if (quota.mustWait(waiting, { bytes, isCopied: true, isFanOut: true })) break;
    charges.push(quota.charge(bytes));
  }
  assert.equal(charges.length, 10);
  charges[0]!.release();
  assert(isWoken);
});
