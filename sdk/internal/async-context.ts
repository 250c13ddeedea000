// Keeps the `AsyncLocalStorage` contexts of callers apart. A promise restores the context of the code that awaits it, but
// a stored callback inherits that of its trigger, and shared work that of its first caller.

import type { AsyncLocalStorage } from "node:async_hooks";
import { EventEmitter } from "node:events";
import { bindContext } from "../../lib/async/bind-context.ts";
import { sharedState } from "./copies.ts";

/** Marks the work of {@link runDetached}. Only `traceSpans` creates the storage, which slows down promises before Node.js 24. */
export const detachedWork = sharedState(globalThis, "detached work", (): { storage?: AsyncLocalStorage<true> } => ({}));

/**
 * Starts work that callers share, in the context in which this package was loaded. Each start has a resource of its own,
 * because `enterWith` modifies the current one.
 */
export const runDetached = bindContext(
  <T>(start: () => T): T =>
    bindContext(() => (detachedWork.storage ? detachedWork.storage.run(true, start) : start()))(),
);

/** The storages that currently mark running work; see guarded-work.ts. */
export const workStorages = () => sharedState(globalThis, "work storages", () => new Set<AsyncLocalStorage<unknown>>());

/** Like {@link bindContext}, but a listener is no part of the work that added it, so its `close()` waits for that work. */
export function bindListener<Args extends unknown[], T>(listener: (...args: Args) => T): (...args: Args) => T {
  const storage = [...workStorages()].find((one) => one.getStore() !== undefined);
  return storage === undefined ? bindContext(listener) : storage.run(undefined, () => bindListener(listener));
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
