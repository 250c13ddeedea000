// A lagging member is dialed by a member that was added in the meantime.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Message } from "../../../server/core/raft/message.ts";
import { openEnd } from "./end.ts";

test("an unknown peer gets responses, even after setPeers omits it", async () => {
  const answered = Promise.withResolvers<Message>();
  const leader = await openEnd(1n, (message) => answered.resolve(message));
  const laggard = await openEnd(2n, ({ from, to, term }, transport) => {
    // The entries applied so far do not include the new peer.
    transport.setPeers([]);
    transport.send([{ type: "heartbeat-response", from: to, to: from, term, round: 1, commit: 0 }]);
  });
  leader.transport.setPeers([{ id: 2n, peerUrls: laggard.peerUrls }]);
  // Messages may be lost while connecting, so keep sending heartbeats.
  const speaking = setInterval(() => {
    leader.transport.send([{ type: "heartbeat", from: 1n, to: 2n, term: 3, commit: 0, round: 1 }]);
  }, 10);
  try {
    assert.equal((await answered.promise).type, "heartbeat-response");
  } finally {
    clearInterval(speaking);
    await leader.close();
    await laggard.close();
  }
});
