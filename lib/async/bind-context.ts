import { AsyncResource } from "node:async_hooks";

/** Binds `callback` to the current context. `AsyncResource.bind` is much slower. */
export function bindContext<Args extends unknown[], T>(callback: (...args: Args) => T): (...args: Args) => T {
  const resource = new AsyncResource("BoundContext");
  return (...args) => resource.runInAsyncScope(callback, undefined, ...args);
}
