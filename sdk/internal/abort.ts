// Helpers for abort signals and deferred promises.

import { setMaxListeners } from "node:events";

/**
 * The callbacks of {@link onAbort}, which share one listener per signal. Node searches all listeners of a signal to add or
 * remove one, so thousands of calls with the same signal would block the event loop for seconds.
 */
const abortCallbacks = new WeakMap<AbortSignal, Set<() => void>>();

/** A promise with its `resolve` and `reject` functions. */
export interface Deferred<T> {
  readonly promise: Promise<T>;
  resolve(value: T): void;
  reject(error: unknown): void;
}

/** Creates a deferred whose rejection is never reported as unhandled. */
export function createDeferred<T>(): Deferred<T> {
  let resolve!: (value: T) => void;
  let reject!: (error: unknown) => void;
  const promise = new Promise<T>((onResolve, onReject) => {
    resolve = onResolve;
    reject = onReject;
  });
  promise.catch(() => undefined);
  return { promise, resolve, reject };
}

/**
 * Calls `callback` when `signal` aborts, immediately if it already has. Returns a function that removes the listener.
 */
export function onAbort(signal: AbortSignal | undefined, callback: () => void): () => void {
  if (signal === undefined) return () => undefined;
  if (signal.aborted) {
    callback();
    return () => undefined;
  }
  const callbacks = callbacksOf(signal);
  if (callbacks.size === 0) signal.addEventListener("abort", runAbortCallbacks, { once: true });
  callbacks.add(callback);
  return () => {
    if (callbacks.delete(callback) && callbacks.size === 0) signal.removeEventListener("abort", runAbortCallbacks);
  };
}

function callbacksOf(signal: AbortSignal): Set<() => void> {
  let callbacks = abortCallbacks.get(signal);
  if (callbacks === undefined) {
    callbacks = new Set();
    abortCallbacks.set(signal, callbacks);
    // Other code that serves concurrent calls adds its own listeners, so disable Node's listener leak warning.
    setMaxListeners(0, signal);
  }
  return callbacks;
}

function runAbortCallbacks(this: AbortSignal): void {
  const callbacks = callbacksOf(this);
  for (const callback of callbacks) {
    callbacks.delete(callback);
    try {
      callback();
    } catch (error) {
      // As with listeners, the error is uncaught, and the other callbacks still run.
      process.nextTick(() => {
        throw error;
      });
    }
  }
}

/** Settles like `promise`, or rejects with the reason of `signal` if that aborts first. */
export function raceAbort<T>(promise: Promise<T>, signal: AbortSignal | undefined): Promise<T> {
  if (signal === undefined) return promise;
  return new Promise((resolve, reject) => {
    const stopListening = onAbort(signal, () => reject(signal.reason));
    void promise.then(resolve, reject).finally(stopListening);
  });
}
