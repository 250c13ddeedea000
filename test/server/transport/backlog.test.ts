// A busy member does its work in short event loop iterations, and one user's backlog does not delay the others.
import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLogger } from "../../../lib/log/logger.ts";
import { noMetrics } from "../../../lib/metrics.ts";
import type { WatchHub } from "../../../server/core/watch/watch-hub.ts";
import { MemberMemory } from "../../../server/member/memory.ts";
import { WatchDriver } from "../../../server/member/watch-driver.ts";
import { UserShares, type UserSharesOptions } from "../../../server/services/quota/user-shares.ts";
import { GrpcServer } from "../../../server/transport/grpc-server.ts";
import { frameFlag, frameType } from "../../../server/transport/http2-constants.ts";
import { completeLimits } from "../../../server/transport/limits.ts";
import { confirmationAllowance, fanOutAllowance, Pacer } from "../../../server/transport/pacer.ts";
import { createPools } from "../../../server/transport/pools.ts";
import { PacedStream, SendQuota } from "../../../server/transport/send-quota.ts";
import { MemorySocket } from "./support/memory-link.ts";
import { frame, parseFrames, preface } from "./support/wire.ts";

/** Time passes only when a test says so, and timers never fire. */
class SteppedClock {
  readonly turns: (() => void)[] = [];
  elapsedMs = 0;
  nowMs = (): number => this.elapsedMs;
  wallMs = this.nowMs;
  setTimer = () => ({ cancel: () => undefined });
  nextTurn = (callback: () => void): void => void this.turns.push(callback);

  /** Runs one event loop iteration, whose I/O takes `ioMs`. Returns how long its callbacks took. */
  iterate(ioMs = 0): number {
    this.elapsedMs += ioMs;
    const startMs = this.elapsedMs;
    for (const turn of this.turns.splice(0)) turn();
    return this.elapsedMs - startMs;
  }
}

/** Returns the account of a new connection of a user without the root role. */
function accountsOn(clock: SteppedClock) {
  const permissionsOf = () => ({ isRoot: false, user: {} });
  const shares = new UserShares({
    auth: { isEnabled: true, hasSeveralTenants: true, permissionsOf } as unknown as UserSharesOptions["auth"],
    limits: new MemberMemory(2 ** 28, 2 ** 21).shareLimits(1000),
    lendable: () => ({}),
    clock,
    logger: silentLogger,
    metrics: noMetrics,
  });
  return (commonName: string) => shares.open({ address: "10.0.0.1", commonName, drain() {}, destroy() {} });
}

/** Each of staging's 100 connections sends 64 KB and a ping. The server needs 1 ms per 1,000 bytes. */
function floodInput({ isSentWithPreface = false } = {}) {
  const clock = new SteppedClock();
  const accountOf = accountsOn(clock);
  const server = new GrpcServer({ clock, onBytes: (receivedBytes) => void (clock.elapsedMs += receivedBytes / 1000) });
  const connect = (user: string, received: Buffer): MemorySocket => {
    const socket = new MemorySocket();
    server.accept(
      socket,
      { peer: "10.0.0.1:1", isTls: false, clientCertificate: undefined, account: accountOf(user) },
      received,
    );
    return socket;
  };
  const production = connect("production", preface);
  const ignoredFrame = frame(0xfa, 0, 0, Buffer.alloc(16_000));
  const first = isSentWithPreface ? Buffer.concat([preface, ignoredFrame]) : preface;
  const startMs = clock.elapsedMs;
  const staging = Array.from({ length: 100 }, () => connect("staging", first));
  for (const socket of staging) {
    for (let i = 0; i < 4; i++) socket.deliver(ignoredFrame);
    socket.deliver(ping);
  }
  return { clock, server, production, staging, readMs: clock.elapsedMs - startMs };
}

const ping = frame(frameType.ping, 0, 0, Buffer.alloc(8));
const hasPong = ({ taken }: MemorySocket): boolean =>
  parseFrames(Buffer.concat(taken)).frames.some(
    ({ type, flags }) => type === frameType.ping && flags === frameFlag.ack,
  );

test("responses wait only during a backlog, in order, and one passes in every iteration", () => {
  const clock = new SteppedClock();
  let isBacklogged = false;
  const gate = new Pacer(
    clock,
    confirmationAllowance(() => isBacklogged),
  );
  const passed: number[] = [];
  const limits = completeLimits({});
  const quota = new SendQuota(limits, createPools(limits).sendQuota, undefined, gate);
  const send = (id: number): boolean => quota.mustWait(new PacedStream(() => passed.push(id)), "confirmations");
  const iterate = (): number => {
    clock.iterate();
    return passed.length;
  };
  assert.equal(send(-1), false);
  isBacklogged = true;
  for (let id = 0; id < 11; id++) assert(send(id));
  assert.deepEqual([iterate(), iterate()], [1, 2]);
  isBacklogged = false;
  assert(send(11), "overtook the waiting responses");
  assert.deepEqual([iterate(), iterate(), clock.turns.length], [10, 12, 0]);
  assert.deepEqual(passed, [...Array(12).keys()]);
  assert.equal(send(-1), false);
});

test("a user's flood of input is processed in slices, and another user's request overtakes it", () => {
  const { clock, production, staging, readMs } = floodInput();
  assert(readMs < 20, `one iteration took ${readMs} ms`);
  assert(staging.every(({ isPaused }) => isPaused));
  production.deliver(ping);
  for (let i = 0; i < 3; i++) clock.iterate();
  assert(hasPong(production));
  while (clock.turns.length > 0) assert(clock.iterate() < 10);
  assert(staging.every((socket) => hasPong(socket) && !socket.isPaused));
});

test("input that arrives with the connection preface takes turns too", () => {
  const { readMs } = floodInput({ isSentWithPreface: true });
  assert(readMs < 20, `one iteration took ${readMs} ms`);
});

test("a flood does not bypass the input queue by closing its connections", () => {
  const { clock, staging } = floodInput();
  const startMs = clock.elapsedMs;
  for (const socket of staging) socket.clientEnds();
  assert.equal(clock.elapsedMs, startMs);
});

test("deferred input and new connections get alternate slices", () => {
  const { clock, server } = floodInput();
  const hasProcessedInput = Array.from({ length: 10 }, () => {
    server.onAccepted();
    return clock.iterate(1) > 0;
  });
  assert.deepEqual(hasProcessedInput, [false, false, false, false, true, false, false, false, false, true]);
});

test("a user's events and confirmations do not wait behind those of another", () => {
  const clock = new SteppedClock();
  const accountOf = accountsOn(clock);
  const limits = completeLimits({});
  const pacer = new Pacer(clock, fanOutAllowance());
  const gate = new Pacer(
    clock,
    confirmationAllowance(() => true),
  );
  const passed = new Set<string>();
  const send = (user: string, count: number): void => {
    const quota = new SendQuota(limits, createPools(limits).sendQuota, pacer, gate, accountOf(user));
    for (let i = 0; i < count; i++) {
      const event = { bytes: 100_000, isCopied: false, isFanOut: false };
      quota.mustWait(new PacedStream(() => passed.add(`event of ${user}`)), event);
      quota.mustWait(new PacedStream(() => passed.add(`confirmation of ${user}`)), "confirmations");
    }
  };
  send("staging", 1000);
  send("production", 1);
  clock.iterate();
  clock.iterate();
  assert(passed.has("event of production") && passed.has("confirmation of production"));
});

test("watch replays leave half of the time to other work, and take all of an idle member", () => {
  const clock = new SteppedClock();
  const catchUp = (): boolean => {
    clock.elapsedMs += 10;
    return true;
  };
  new WatchDriver(() => ({ catchUp }) as WatchHub, clock, silentLogger, assert.fail).schedule();
  const batchesIn = (iterations: number, ioMs: number): number =>
    Array.from({ length: iterations }, () => clock.iterate(ioMs)).filter((ms) => ms > 0).length;
  assert.deepEqual([batchesIn(100, 0), batchesIn(100, 1)], [100, 10]);
});
