// An AbortSignal that checks its deadline whenever it is read. After an event loop stall, other code can run before the
// timer that would abort the signal, and must not see it as still valid.
import { setMaxListeners } from "node:events";

const prototype = AbortSignal.prototype;
const readAborted = Object.getOwnPropertyDescriptor(prototype, "aborted")?.get as (this: AbortSignal) => boolean;

/** A signal from {@link createDeadlineSignal}, and the function that aborts it. */
export interface DeadlineSignal {
  readonly signal: AbortSignal;
  /** Aborts the signal before its deadline. */
  abort(reason: Error): void;
}

/**
 * Creates a signal that runs `check` on each read of `aborted` and each `throwIfAborted()`. `check` should call `abort`
 * if the deadline has passed.
 */
export function createDeadlineSignal(check: () => void): DeadlineSignal {
  const controller = new AbortController();
  const { signal } = controller;
  // Everything that depends on a lease, session or lock listens to this signal, so many listeners are expected.
  setMaxListeners(0, signal);
  Object.defineProperties(signal, {
    aborted: {
      get() {
        check();
        return readAborted.call(signal);
      },
    },
    throwIfAborted: {
      value() {
        check();
        prototype.throwIfAborted.call(signal);
      },
    },
  });
  return { signal, abort: (reason) => controller.abort(reason) };
}
