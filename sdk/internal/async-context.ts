// Keeps the `AsyncLocalStorage` contexts of callers apart. A promise restores the context of the code that awaits it, but
// a stored callback inherits that of its trigger, and shared work that of its first caller.

import { AsyncLocalStorage } from "node:async_hooks";
import { EventEmitter } from "node:events";
import { bindContext } from "../../lib/async/bind-context.ts";
import { sharedState } from "./copies.ts";

/** Marks the work of {@link runDetached}, which `traceSpans` omits. */
export const detachedWork = sharedState(globalThis, "detached work storage", () => new AsyncLocalStorage<true>());

/** Marks the application's code that a shutdown waits for. Only guarded-work.ts reads its values. */
export const runningWork = sharedState(globalThis, "running work", () => new AsyncLocalStorage<unknown>());

/**
 * Starts work that callers share, in the context in which this package was loaded. Each start has a resource of its own,
 * because `enterWith` modifies the current one.
 */
export const runDetached = bindContext(<T>(start: () => T): T => bindContext(() => detachedWork.run(true, start))());

/** Like {@link bindContext}, but a listener is no part of the work that added it, so its `close()` waits for that work. */
export function bindListener<Args extends unknown[], T>(listener: (...args: Args) => T): (...args: Args) => T {
  return runningWork.run(undefined, () => bindContext(listener));
}

type Listener = (...args: unknown[]) => void;

/** Returns a method like `on`. Node's own `once` cannot be used, because `off` looks through only one wrapper. */
const addsBound = (add: "on" | "prependListener", { isOnce = false } = {}) =>
  function (this: EventEmitter, event: string | symbol, listener: Listener): EventEmitter {
    let hasFired = false;
    const bound = bindListener((...args: unknown[]) => {
      if (isOnce && hasFired) return;
      hasFired = true;
      if (isOnce) this.off(event, bound);
      return listener.apply(this, args);
    });
    // Node rejects a listener that is not a function.
    const added = typeof listener === "function" ? Object.assign(bound, { listener }) : listener;
    return EventEmitter.prototype[add].call(this, event, added);
  };

/** An `EventEmitter` whose listeners run in the `AsyncLocalStorage` context in which they were added. */
export class ContextEmitter<Events extends Record<keyof Events, unknown[]>> extends EventEmitter<Events> {}

Object.assign(ContextEmitter.prototype, {
  on: addsBound("on"),
  addListener: addsBound("on"),
  once: addsBound("on", { isOnce: true }),
  prependListener: addsBound("prependListener"),
  prependOnceListener: addsBound("prependListener", { isOnce: true }),
});
