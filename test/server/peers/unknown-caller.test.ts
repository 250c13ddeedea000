// A member that was behind while another one was added: it is called by somebody it has never heard of.
import assert from "node:assert/strict";
import { test } from "node:test";
import { createDeferred } from "../../../server/lib/deferred.ts";
import type { Message } from "../../../server/raft/message.ts";
import { openEnd } from "./end.ts";

test("a caller that is not known yet gets its answers, also after a change of peers that does not name it", async () => {
  const answered = createDeferred<Message>();
  const leader = await openEnd(1n, (message) => answered.resolve(message));
  const laggard = await openEnd(2n, ({ from, to, term }, transport) => {
    // What it applies meanwhile names others, and not yet the caller.
    transport.setPeers([]);
    transport.send([{ type: "heartbeat-response", from: to, to: from, term, round: 1, commit: 0 }]);
  });
  leader.transport.setPeers([{ id: 2n, peerUrls: laggard.peerUrls }]);
  // Messages may get lost while connections are made, so the leader goes on speaking up, as leaders do.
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
