import type { EventEmitter } from "node:events";

/**
 * Runs `emit` and rethrows any listener exception as an uncaught exception, so that a faulty listener cannot interrupt
 * the recipe that emitted the event.
 */
export function safeEmit(notify: () => unknown): void {
  try {
    notify();
  } catch (error) {
    queueMicrotask(() => {
      throw error;
    });
  }
}

/** Emits a background failure as `event`, or as a process warning if the event has no listeners. */
export function emitOrWarn(emitter: EventEmitter, event: string, failure: readonly unknown[], warning: string): void {
  if (emitter.listenerCount(event) > 0) safeEmit(() => emitter.emit(event, ...failure));
  else process.emitWarning(warning, "QuorateJobWarning");
}
