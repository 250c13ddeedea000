// An AbortSignal that checks its deadline whenever it is read. After an event loop stall, other code can run before the
// timer that would abort the signal, and must not see it as still valid.
import { setMaxListeners } from "node:events";
import { bindListener } from "../internal/async-context.ts";

const prototype = AbortSignal.prototype;
const readAborted = Object.getOwnPropertyDescriptor(prototype, "aborted")?.get as (this: AbortSignal) => boolean;

type Listener = Parameters<EventTarget["addEventListener"]>[1];
const method = (value: EventTarget["addEventListener"]) => ({ value, writable: true, configurable: true });

/** A signal from {@link createDeadlineSignal}, and the function that aborts it. */
export interface DeadlineSignal {
  readonly signal: AbortSignal;
  /** Aborts the signal before its deadline. */
  abort(reason: Error): void;
}

/**
 * Creates a signal that runs `check` on each read of `aborted` and each `throwIfAborted()`. `check` should call `abort`
 * if the deadline has passed. Listeners run in the async context that added them, and derived signals abort in this one.
 */
export function createDeadlineSignal(check: () => void): DeadlineSignal {
  const controller = new AbortController();
  const { signal } = controller;
  // Everything that depends on a lease, session or lock listens to this signal, so many listeners are expected.
  setMaxListeners(0, signal);
  const bound = new WeakMap<Listener, Listener>();
  Object.defineProperties(signal, {
    addEventListener: method((type, listener, options) => {
      const notify = (event: Event) =>
        typeof listener === "function" ? listener.call(signal, event) : listener.handleEvent(event);
      if (listener && !bound.has(listener)) bound.set(listener, bindListener(notify));
      prototype.addEventListener.call(signal, type, bound.get(listener) ?? listener, options);
    }),
    removeEventListener: method((type, listener, options) => {
      prototype.removeEventListener.call(signal, type, bound.get(listener) ?? listener, options);
      bound.delete(listener);
    }),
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
  return { signal, abort: bindListener((reason) => controller.abort(reason)) };
}
