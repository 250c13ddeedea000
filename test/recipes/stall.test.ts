// After an event loop stall longer than the TTL, the loss must be visible whichever timer runs first. These tests block
// the process, so they run serially.
import assert from "node:assert/strict";
import { test } from "node:test";
import { LockLostError, Mutex, openSession, SessionLostError, type SessionState } from "../../recipes/index.ts";
import { op } from "../../sdk/index.ts";
import { waitFor } from "../support/wait.ts";
import { eachTarget, stall } from "./support.ts";

eachTarget(
  (world) => {
    test("a session is lost at wake-up, before any other code sees it as held", async () => {
      const client = await world.connect();
      const session = await openSession(client, { ttl: "6s" });
      let seen: { isAborted: boolean; state: SessionState } | undefined;
      // This timer becomes due before the session's deadline timer, so it runs first after the stall.
      setTimeout(() => {
        seen = { isAborted: session.signal.aborted, state: session.state };
      }, 1);
      stall(session.remainingMs() + 200);
      await waitFor("the timer has run", () => seen !== undefined);
      assert.deepEqual(seen, { isAborted: true, state: "lost" });
      assert.throws(() => session.signal.throwIfAborted(), SessionLostError);
    });

    test("after a stall, the lock's signal is aborted and guarded calls throw, and the error names the stall", async (t) => {
      const warn = t.mock.method(process, "emitWarning", () => undefined);
      const client = await world.connect();
      const prefix = world.prefix();
      const lock = await new Mutex(client, `${prefix}lock`, { session: { ttl: "6s" } }).acquire();
      let seen: readonly unknown[] = [];
      setTimeout(() => {
        const attempt = (): unknown => lock.guard(client.txn().then(op.put(`${prefix}x`, "1")));
        assert.throws(attempt, LockLostError);
        seen = [lock.signal.aborted, lock.state, lock.remainingMs(), lock.lost?.reason];
      }, 1);
      stall(lock.remainingMs() + 200);
      await waitFor("the timer has run", () => seen.length > 0);
      assert.deepEqual(seen, [true, "lost", 0, "session"]);
      const cause = /the event loop stalled or the process was paused for at least \d{4,} ms.*raise the TTL of 6 s/;
      assert.match(lock.lost!.message, cause);
      // Recipes that continue under a new session throw no error.
      const warning = warn.mock.calls.find(({ arguments: [, type] }) => String(type) === "QuorateSessionWarning");
      assert.match(String(warning?.arguments[0]), cause);
    });
  },
  { isAlone: true },
);
