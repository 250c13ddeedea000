// Failures of the application's functions that no call can reject with.

import type { EventEmitter } from "node:events";
import { safeEmit } from "../../lib/async/safe-emit.ts";
import { isPromiseLike } from "../../sdk/for-recipes.ts";
import type { Warn } from "../../sdk/internal/warn.ts";

/**
 * Calls a function of the application on data from the cluster. Every instance receives the same data, so an uncaught
 * exception would end them all at once. If it throws, or returns a promise that rejects, `onError` gets the error.
 *
 * @returns `undefined` if it threw.
 */
export function callSafely<T>(call: () => T, onError: (error: unknown) => void): { readonly value: T } | undefined {
  try {
    const value = call();
    if (isPromiseLike(value)) value.then(undefined, onError);
    return { value };
  } catch (error) {
    onError(error);
    return undefined;
  }
}

/** Emits `invalid` for a value that a codec or schema has rejected. Without a listener, that is a warning. */
export function emitInvalid(emitter: EventEmitter, warn: Warn, key: string, error: Error): void {
  if (emitter.listenerCount("invalid") > 0) safeEmit(() => emitter.emit("invalid", key, error));
  else warn(`${error.message}; the value is ignored`, error);
}

/** Emits `failure` with `args`, of which the first is the error. Without a listener, the failure is a warning with its stack. */
export function emitFailure(emitter: EventEmitter, warn: Warn, message: string, ...args: readonly unknown[]): void {
  if (emitter.listenerCount("failure") > 0) safeEmit(() => emitter.emit("failure", ...args));
  else warn(message, args[0], true);
}
