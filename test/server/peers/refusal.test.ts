// Which connection failures count as a hint that the peer has exited, over real sockets.
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { freePorts } from "../../support/free-ports.ts";
import { TcpProxy } from "../../support/tcp-proxy.ts";
import { waitFor } from "../../support/wait.ts";
import { openEnd } from "./end.ts";

/** Connects member 1 to member 2 through a proxy. Member 2 also advertises a URL on which nothing listens. */
async function connected(t: TestContext) {
  const caller = await openEnd(1n, () => undefined);
  const called = await openEnd(2n, () => undefined);
  const proxy = await TcpProxy.start(called.peerUrls[0] as string);
  t.after(() => Promise.all([caller.close(), called.close(), proxy.close()]));
  const [unused] = await freePorts(1);
  caller.transport.setPeers([{ id: 2n, peerUrls: [`http://127.0.0.1:${unused}`, proxy.endpoint] }]);
  const isConnected = (): boolean => caller.transport.connectedMs(2n) !== undefined;
  await waitFor("the peer is connected", isConnected);
  return { caller, called, proxy, isConnected };
}

test("a lost connection and a refused redial are reported, repeatedly", async (t) => {
  const { caller, proxy } = await connected(t);
  assert.deepEqual(caller.refusals, []);
  await proxy.refuse();
  await waitFor("two refusals are reported", () => caller.refusals.length >= 2);
  assert.deepEqual(new Set(caller.refusals), new Set([2n]));
});

test("resets, certificate reloads and refusals of another URL are not reported", async (t) => {
  const { caller, proxy, isConnected } = await connected(t);
  for (const disconnect of [() => proxy.cut("reset"), () => proxy.cut("end"), () => caller.transport.reconnect()]) {
    const { accepted } = proxy;
    disconnect();
    await waitFor("the peer is connected again", () => proxy.accepted > accepted && isConnected());
  }
  assert.deepEqual(caller.refusals, []);
});

test("a listener that accepts and closes connections, as at its connection limit, is not reported", async (t) => {
  const { caller, proxy } = await connected(t);
  const { accepted } = proxy;
  await waitFor("two redials have been closed", () => {
    proxy.blackhole();
    proxy.cut();
    return proxy.accepted >= accepted + 3;
  });
  assert.deepEqual(caller.refusals, []);
});
