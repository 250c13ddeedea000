// Peer connections over a link that is slow or filled with log entries.
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import type { Message } from "../../../server/core/raft/message.ts";
import { TcpProxy } from "../../support/tcp-proxy.ts";
import { VirtualClock } from "../../support/virtual-clock.ts";
import { waitFor } from "../../support/wait.ts";
import { type EndOptions, openEnd } from "./end.ts";

const envelope = { from: 1n, to: 2n, term: 1 } as const;
const data = new Uint8Array(1024 * 1024);
const heartbeat: Message = { type: "heartbeat", ...envelope, commit: 0, round: 0 };
const append: Message = {
  type: "append",
  ...envelope,
  previous: { index: 1, term: 1 },
  entries: [{ index: 2, term: 1, kind: "normal", data }],
  commit: 1,
};
const proposal: Message = {
  type: "propose",
  ...envelope,
  session: 1,
  sequence: 1,
  proposals: [{ kind: "normal", data }],
};

/** Member 1 dials member 2 through a proxy. Its clock moves only when the test advances it. */
async function openLink(t: TestContext, options: EndOptions = {}) {
  const clock = new VirtualClock();
  const received: string[] = [];
  const caller = await openEnd(1n, () => undefined, undefined, undefined, { ...options, clock });
  const called = await openEnd(2n, ({ type }) => received.push(type));
  const proxy = await TcpProxy.start(called.peerUrls[0] as string);
  t.after(() => Promise.all([caller.close(), called.close(), proxy.close()]));
  const { transport } = caller;
  const isConnected = (): boolean => transport.connectedMs(2n) !== undefined;
  const dial = (): void => transport.setPeers([{ id: 2n, peerUrls: [proxy.endpoint] }]);
  const connect = (): Promise<void> => {
    dial();
    return waitFor("the peer is connected", isConnected);
  };
  return { clock, received, proxy, transport, isConnected, dial, connect };
}

for (const bulk of [append, proposal]) {
  test(`heartbeats and requests do not wait behind ${bulk.type} messages`, async (t) => {
    const { received, proxy, transport, connect } = await openLink(t);
    await connect();
    // The entry needs 100 s.
    proxy.throttle(10_000);
    transport.send([bulk, heartbeat]);
    await waitFor("a message arrives", () => received.length > 0);
    assert.deepEqual(await transport.call(2n, { kind: "health" }), { kind: "done" });
    assert.deepEqual(received, ["heartbeat"]);
  });
}

test("a connection gets time for the entries ahead of its ping, but one that is stuck is closed", {
  timeout: 60_000,
}, async (t) => {
  const { clock, proxy, transport, isConnected, connect } = await openLink(t);
  await connect();
  // A response proves that the first pongs have arrived, and later that the control connection works.
  const exchange = () => transport.call(2n, { kind: "health" });
  for (let count = 0; count < 5; count++) await exchange();
  proxy.throttle(10_000);
  transport.send(Array.from({ length: 8 }, () => append));
  let seconds = 0;
  for (; isConnected() && seconds < 60; seconds++) {
    await exchange();
    await clock.advance(1000);
  }
  // The silence limit of 5 s, and 8 s for the first entry at 1 Mbit/s. A late first pong adds to that.
  assert(seconds > 13 && seconds < 30, `closed after ${seconds} s`);
});

test("the waits for a handshake, a response and a pong grow with the election timeout", async (t) => {
  const { clock, proxy, transport, isConnected, dial } = await openLink(t, { electionTimeoutMs: 10_000 });
  proxy.blackhole();
  dial();
  await waitFor("the peer is dialed", () => proxy.accepted > 0);
  await clock.advance(15_000);
  proxy.heal();
  await waitFor("the peer is connected", isConnected);
  assert.equal(proxy.accepted, 2, "a dial was repeated");

  proxy.blackhole();
  const response = transport.call(2n, { kind: "health" });
  await clock.advance(15_000);
  proxy.heal();
  assert.deepEqual(await response, { kind: "done" });
});

test("a lost link is restored in the time of one handshake, because two could outlast the election timeout", async (t) => {
  const { proxy, transport, clock, isConnected, connect } = await openLink(t);
  await connect();
  await clock.advance(100);
  proxy.blackhole();
  transport.reconnect();
  await waitFor("both connections are dialed before either is answered", () => proxy.accepted === 4);
  proxy.heal();
  await waitFor("the peer is connected", isConnected);
  assert.deepEqual(await transport.call(2n, { kind: "health" }), { kind: "done" });
});
