// Confirmations of new watches wait behind the queued requests of other clients.
import assert from "node:assert/strict";
import { test } from "node:test";
import { BacklogGate } from "../../../server/transport/backlog-gate.ts";

test("responses wait only during a backlog, in order, and one passes in every iteration", () => {
  const turns: (() => void)[] = [];
  const clock = {
    nowMs: () => 0,
    wallMs: () => 0,
    setTimer: () => assert.fail("the gate must add no delay"),
    nextTurn: (callback: () => void) => void turns.push(callback),
  };
  let isBacklogged = false;
  const gate = new BacklogGate(clock, () => isBacklogged);
  const passed: number[] = [];
  const send = (id: number): boolean => gate.shouldPostpone(() => passed.push(id));
  const iterate = (): number => {
    for (const turn of turns.splice(0)) turn();
    return passed.length;
  };
  assert.equal(send(-1), false);
  isBacklogged = true;
  for (let id = 0; id < 11; id++) assert(send(id));
  assert.deepEqual([iterate(), iterate()], [1, 2]);
  isBacklogged = false;
  assert(send(11), "overtook the waiting responses");
  assert.deepEqual([iterate(), iterate(), turns.length], [10, 12, 0]);
  assert.deepEqual(passed, [...Array(12).keys()]);
  assert.equal(send(-1), false);
});
