// After a reconnect, a follower may resend more proposals than fit in one frame.
import assert from "node:assert/strict";
import { test } from "node:test";
import { openEnd } from "./end.ts";

/** In total just above the 64 MiB frame limit; without the last one, just below the send buffer limit. */
const proposals = 65;
const proposalBytes = 1024 * 1024 - 1000;

test("messages that exceed one frame arrive in order on one connection", async () => {
  const data = new Uint8Array(proposalBytes);
  const came: number[] = [];
  const isComplete = Promise.withResolvers<void>();
  let connections = 0;
  const leader = await openEnd(1n, (message) => {
    if (message.type !== "propose") return;
    came.push(message.sequence);
    if (came.length === proposals) isComplete.resolve();
  });
  const follower = await openEnd(
    2n,
    () => undefined,
    (transport) => {
      if (++connections > 1) isComplete.reject(new Error("the connection broke"));
      const way = { type: "propose", from: 2n, to: 1n, term: 3, session: 1 } as const;
      const numbers = Array.from({ length: proposals }, (_, at) => at + 1);
      transport.send(numbers.map((sequence) => ({ ...way, sequence, proposals: [{ kind: "normal", data }] })));
    },
  );
  follower.transport.setPeers([{ id: 1n, peerUrls: leader.peerUrls }]);
  try {
    await isComplete.promise;
    assert.deepEqual(
      came,
      came.map((_, at) => at + 1),
    );
  } finally {
    await leader.close();
    await follower.close();
  }
});
