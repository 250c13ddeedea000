// Tests that many large reads all complete, with bounded memory and without delaying other clients.
import assert from "node:assert/strict";
import { test } from "node:test";
import { errorCode, settingId } from "../../../server/transport/http2-constants.ts";
import { mutate } from "../../robustness/mutation/mutate.ts";
import { settings } from "../transport/support/wire.ts";
import * as bench from "./range-server.ts";

type Bench = typeof bench;

const { ask, limits, openServer, untilIdle, widen } = bench;

for (const [kind, count] of [
  ["large", 6],
  ["medium", 200],
] as const) {
  test(`${count} concurrent ${kind} lists on one connection all complete with bounded memory`, async () => {
    const sendingMax = await takeSlowly(bench, kind, count);
    assert(sendingMax < limits.maxSendBufferBytes * 1.1, `${sendingMax} bytes waited`);
  });
}

test("lists are rejected if the send quota is not checked first", async () => {
  const broken: Bench = await import(
    new URL("test/server/services/range-server.ts", mutate(["services/reads-without-room"])).href
  );
  await assert.rejects(takeSlowly(broken, "large", 6), /too many responses wait/);
});

/** Requests `count` lists and reads them slowly. Returns the peak number of buffered bytes. */
async function takeSlowly(bench: Bench, kind: "large" | "medium", count: number): Promise<number> {
  const { ask, bytesOf, mebibyte, openServer, untilIdle, widen } = bench;
  const { server, connect } = openServer();
  const link = connect();
  link.send(settings([settingId.initialWindowSize, 2 ** 30]));
  const ids = Array.from({ length: count }, (_, index) => index * 2 + 1);
  for (const id of ids) ask(link, id, kind);
  await untilIdle(link);
  let sendingMax = 0;
  for (let bytes = 0; bytes < count * bytesOf[kind] * 1.1; bytes += mebibyte) {
    sendingMax = Math.max(sendingMax, server.heldBytes.sending);
    link.send(widen(mebibyte));
    await untilIdle(link);
  }
  for (const id of ids) {
    assert.equal(link.statusOf(id), 0, `${id}: ${link.headersOf(id)["grpc-message"]}`);
    assert(link.body(id).length > bytesOf[kind]);
  }
  assert.equal(server.heldBytes.sending, 0);
  return sendingMax;
}

test("pending lists block neither the client's small reads nor other clients", async () => {
  const { connect } = openServer();
  const slow = connect();
  // The connection window is open, but the streams' windows are exhausted.
  slow.send(settings([settingId.initialWindowSize, 1000]), widen(2 ** 30));
  for (let id = 1; id <= 21; id += 2) ask(slow, id, "large");
  await untilIdle(slow);
  ask(slow, 23, "small");
  await untilIdle(slow);
  assert.equal(slow.statusOf(23), 0);
  assert.equal(slow.statusOf(1), undefined);
  const other = connect();
  other.send(settings([settingId.initialWindowSize, 2 ** 30]), widen(2 ** 30));
  ask(other, 1, "large");
  ask(other, 3, "small");
  await untilIdle(other);
  assert.deepEqual([other.statusOf(1), other.statusOf(3)], [0, 0]);
});

test("clients that never read their lists use bounded memory and are reset", async () => {
  const { server, connect } = openServer();
  const greedy = Array.from({ length: 20 }, connect);
  for (const link of greedy) {
    link.send(settings([settingId.initialWindowSize, 0]));
    for (let id = 1; id < 20; id += 2) ask(link, id, "large");
  }
  for (const link of greedy) await untilIdle(link);
  const sending = server.heldBytes.sending;
  assert(sending < limits.maxServerSendBufferBytes, `${sending} bytes wait`);
  const honest = connect();
  honest.send(settings([settingId.initialWindowSize, 2 ** 30]), widen(2 ** 30));
  ask(honest, 1, "large");
  ask(honest, 3, "small");
  ask(honest, 5, "medium");
  await untilIdle(honest);
  assert.deepEqual([honest.statusOf(3), honest.statusOf(5)], [0, 0]);
  for (let second = 0; second < 300 && honest.statusOf(1) === undefined; second++) {
    honest.advance(1_000);
    await untilIdle(honest);
  }
  assert.equal(honest.statusOf(1), 0);
  const lost = greedy.filter((link) => {
    link.turn();
    return link.resetCode(1) === errorCode.enhanceYourCalm;
  });
  assert(lost.length > 0);
});
