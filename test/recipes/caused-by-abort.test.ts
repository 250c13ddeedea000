import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { runInNewContext } from "node:vm";
import { Mutex, OwnershipLostError, startSingleton } from "../../recipes/index.ts";
import { isCausedByAbort } from "../../recipes/internal/caused-by-abort.ts";
import { ClosedError } from "../../sdk/index.ts";
import { simulate } from "../support/simulation.ts";
import { sleep } from "../support/wait.ts";

const sessionLoss = new Error("session lost");
const reason = new Error("lock lost", { cause: sessionLoss });

/** Returns the error with which a function of Node.js reacts to an abort. */
const abortedBy = (cause: unknown): Promise<unknown> =>
  setTimeout(1000, undefined, { signal: AbortSignal.abort(cause) }).catch((error: unknown) => error);

const cyclic = new Error("cyclic");
cyclic.cause = cyclic;

const consequences: Record<string, unknown> = {
  "the reason": reason,
  "a call that the signal has aborted": await abortedBy(reason),
  "an error that wraps such a call": new Error("failed to export", { cause: await abortedBy(reason) }),
  "an error of another realm that wraps the reason": runInNewContext("new Error('', { cause })", { cause: reason }),
  "another loss of the same session": new Error("other lock lost", { cause: sessionLoss }),
  "a lock whose key the same expiry has deleted": new OwnershipLostError("lock", "inner", 1n, "deleted"),
  "a call that the closing client has aborted": await abortedBy(new ClosedError("the client is closing")),
  "an abort that names no cause": new DOMException("aborted", "AbortError"),
};

const realErrors: Record<string, unknown> = {
  "a call on a closed client": new ClosedError("the client is closed"),
  "an unrelated error": new TypeError("bug"),
  "a call that the application's own timeout has aborted": await abortedBy(new DOMException("late", "TimeoutError")),
  "an error whose text resembles the reason's": new Error("lock lost", { cause: new Error("session lost") }),
  "a failed cleanup after the abort": new SuppressedError(new Error("failed to roll back"), reason),
  "an error that is its own cause": cyclic,
  "a string": "broken",
  undefined: undefined,
};

for (const [name, error] of Object.entries(consequences)) {
  test(`a consequence, but only after an abort: ${name}`, () => {
    assert.equal(isCausedByAbort(error, [undefined, reason]), true);
    assert.equal(isCausedByAbort(error, [undefined]), false);
  });
}

for (const [name, error] of Object.entries(realErrors)) {
  test(`an abort does not hide ${name}`, () => {
    assert.equal(isCausedByAbort(error, [undefined, reason]), false);
  });
}

for (const stop of ["expiry", "shutdown"]) {
  simulate(
    `a singleton that waits on the signal of its own lock reports no failure after its ${stop}`,
    async (simulation) => {
      const [client, other] = [await simulation.connect(), await simulation.connect()];
      const holding = Promise.withResolvers<bigint>();
      const job = startSingleton(client, "job", () =>
        new Mutex(client, "lock").runExclusive(async ({ session, signal }) => {
          holding.resolve(session.id);
          await once(new EventTarget(), "never", { signal });
        }),
      );
      const failures: unknown[] = [];
      job.on("failure", (error) => failures.push(error));
      const leaseId = await holding.promise;
      if (stop === "expiry") await other.lease.revoke(leaseId);
      await sleep(500);
      await client.close();
      assert.deepEqual(failures, []);
      assert.deepEqual(
        simulation.warnings.filter((text) => text.includes("also threw")),
        [],
      );
    },
  );
}
