// A connection that was dialed before the CRL changed has not been checked against it.
import assert from "node:assert/strict";
import { test } from "node:test";
import { TcpProxy } from "../../support/tcp-proxy.ts";
import { waitFor } from "../../support/wait.ts";
import { openEnd } from "./end.ts";

test("reconnect also replaces a connection whose handshake is in flight", async (t) => {
  const caller = await openEnd(1n, () => undefined);
  const called = await openEnd(2n, () => undefined);
  const proxy = await TcpProxy.start(called.peerUrls[0] as string);
  t.after(() => Promise.all([caller.close(), called.close(), proxy.close()]));
  proxy.blackhole();
  caller.transport.setPeers([{ id: 2n, peerUrls: [proxy.endpoint] }]);
  await waitFor("the peer is dialed", () => proxy.accepted > 0);
  const { accepted } = proxy;
  caller.transport.reconnect();
  proxy.heal();
  await waitFor("the peer is connected", () => caller.transport.connectedMs(2n) !== undefined);
  assert(proxy.accepted > accepted, "the earlier connection is in use");
});
