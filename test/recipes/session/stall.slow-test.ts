// After an event loop stall longer than the TTL, the loss must be visible before any timer has run.
import assert from "node:assert/strict";
import { Mutex, OwnershipLostError, openSession, SessionLostError } from "../../../recipes/index.ts";
import { op } from "../../../sdk/index.ts";
import { simulate } from "../../support/simulation.ts";

simulate("a session is lost at wake-up, before any other code sees it as held", async (world) => {
  const { client, stall } = await world.start();
  const session = await openSession(client, { ttl: "6s" });
  await stall(session.remainingMs() + 200);
  assert.deepEqual([session.signal.aborted, session.state], [true, "lost"]);
  assert.throws(() => session.signal.throwIfAborted(), SessionLostError);
});

simulate(
  "after a stall, the lock's signal is aborted and guarded calls throw, and the error names the stall",
  async (world) => {
    const { client, stall } = await world.start();
    const lock = await new Mutex(client, "lock", { session: { ttl: "6s" } }).acquire();
    await stall(lock.remainingMs() + 200);
    await assert.rejects(lock.commit(client.txn().then(op.put("x", "1"))), OwnershipLostError);
    assert.deepEqual(
      [lock.signal.aborted, lock.state, lock.remainingMs(), lock.lost?.reason],
      [true, "lost", 0, "session"],
    );
    const cause = /the event loop stalled or the process was paused for at least \d{4,} ms.*raise the TTL of 6 s/;
    assert.match(lock.lost!.message, cause);
    // Recipes that continue under a new session throw no error.
    assert.match(String(world.warnings.find((warning) => warning.startsWith("QuorateSessionWarning"))), cause);
  },
);
