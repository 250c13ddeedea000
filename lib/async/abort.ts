// Helpers for abort signals and deferred promises.

import { setMaxListeners } from "node:events";
import { TransientMap } from "../collections/transient-map.ts";
import { bindContext } from "./bind-context.ts";

type Callbacks = TransientMap<() => void>;

/**
 * The callbacks of {@link onAbort}, which share one listener per signal. Node searches all listeners of a signal to add or
 * remove one, so thousands of calls with the same signal would block the event loop for seconds.
 */
const abortCallbacks = new WeakMap<AbortSignal, Callbacks>();

/**
 * An AbortController and its signal in one object, for internal calls on hot paths. With AbortSignals, a lock takes about
 * a tenth more CPU time, and a queue item a quarter more. Listen to it with {@link onAbort}.
 */
export class Canceler {
  /** Unlike `instanceof`, this also identifies the objects of another copy of this package. */
  readonly isCanceler = true;
  aborted = false;
  reason: unknown = undefined;
  /** Only for {@link onAbort}. */
  callbacks: Callbacks | undefined = undefined;
  #controller: AbortController | undefined;

  /** An equivalent AbortSignal, which is created on first use. */
  get signal(): AbortSignal {
    this.#controller ??= new AbortController();
    if (this.aborted) this.#controller.abort(this.reason);
    return this.#controller.signal;
  }

  abort(reason: unknown = new DOMException("This operation was aborted", "AbortError")): void {
    if (this.aborted) return;
    this.aborted = true;
    this.reason = reason;
    this.#controller?.abort(reason);
    if (this.callbacks !== undefined) runCallbacks(this.callbacks);
  }
}

/** What internal functions accept as a signal. The compiler keeps a {@link Canceler} from reaching other code. */
export type CancelSignal = AbortSignal | Canceler;

/** A promise with its `resolve` and `reject` functions. */
export interface Deferred<T> {
  readonly promise: Promise<T>;
  resolve(value: T): void;
  reject(error: unknown): void;
}

/** Creates a deferred whose rejection is never reported as unhandled. */
export function createDeferred<T>(): Deferred<T> {
  const deferred = Promise.withResolvers<T>();
  deferred.promise.catch(() => undefined);
  return deferred;
}

/**
 * Calls `callback` when `signal` aborts, immediately if it already has. Returns a function that removes the listener.
 */
export function onAbort(signal: CancelSignal | undefined, callback: () => void): () => void {
  if (signal === undefined) return () => undefined;
  if (signal.aborted) {
    callback();
    return () => undefined;
  }
  if ("isCanceler" in signal) {
    const own = (signal.callbacks ??= new TransientMap());
    own.set(callback);
    return () => void own.delete(callback);
  }
  const callbacks = callbacksOf(signal);
  if (callbacks.size === 0) signal.addEventListener("abort", runAbortCallbacks, { once: true });
  const bound = bindContext(callback);
  callbacks.set(bound);
  return () => {
    if (callbacks.delete(bound) && callbacks.size === 0) signal.removeEventListener("abort", runAbortCallbacks);
  };
}

function callbacksOf(signal: AbortSignal): Callbacks {
  let callbacks = abortCallbacks.get(signal);
  if (callbacks === undefined) {
    callbacks = new TransientMap();
    abortCallbacks.set(signal, callbacks);
    // Other code that serves concurrent calls adds its own listeners, so disable Node's listener leak warning.
    setMaxListeners(0, signal);
  }
  return callbacks;
}

function runAbortCallbacks(this: AbortSignal): void {
  runCallbacks(callbacksOf(this));
}

function runCallbacks(callbacks: Callbacks): void {
  for (const callback of [...callbacks.keys()]) {
    // An earlier callback may have removed this one.
    if (!callbacks.delete(callback)) continue;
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
export function raceAbort<T>(promise: Promise<T>, signal: CancelSignal | undefined): Promise<T> {
  if (signal === undefined) return promise;
  return new Promise((resolve, reject) => {
    const stopListening = onAbort(signal, () => reject(signal.reason));
    promise.then(resolve, reject);
    promise.then(stopListening, stopListening);
  });
}
