// A message of an unknown type closes the connection, so a member sends a peer only the types that it has reported.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Message } from "../../../server/core/raft/message.ts";
import { PeerVersions, unversioned } from "../../../server/peers/peer-versions.ts";
import { waitFor } from "../../support/wait.ts";
import { openEnd } from "./end.ts";

for (const isReported of [true, false]) {
  test(`a commit request is ${isReported ? "sent to a peer that knows" : "kept from a peer that lacks"} it`, async (t) => {
    if (!isReported) t.mock.getter(PeerVersions.prototype, "own", () => unversioned);
    const received: Message[] = [];
    const caller = await openEnd(1n, () => undefined);
    const called = await openEnd(2n, (message) => received.push(message));
    t.after(() => Promise.all([caller.close(), called.close()]));
    caller.transport.setPeers([{ id: 2n, peerUrls: called.peerUrls }]);
    await waitFor("the peer is connected", () => caller.transport.connectedMs(2n) !== undefined);

    const envelope = { from: 1n, to: 2n, term: 3 };
    const request: Message = { ...envelope, type: "commit-request", index: 4 };
    const lastOldType: Message = { ...envelope, type: "newer-term" };
    caller.transport.send([request, lastOldType]);
    await waitFor("the last message has arrived", () => received.at(-1)?.type === "newer-term");
    assert.deepEqual(received, isReported ? [request, lastOldType] : [lastOldType]);
  });
}
