import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { runInNewContext } from "node:vm";
import { isCausedByAbort } from "../../lib/async/caused-by-abort.ts";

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
  "an abort that names no cause": new DOMException("aborted", "AbortError"),
};

const realErrors: Record<string, unknown> = {
  "an unrelated error": new TypeError("bug"),
  "a call that the application's own timeout has aborted": await abortedBy(new DOMException("late", "TimeoutError")),
  "the loss of another session's lock": new Error("lock lost", { cause: new Error("session lost") }),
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
