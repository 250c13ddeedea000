import type { EventEmitter } from "node:events";

/**
 * Calls listeners. What one of them throws is a fault of the program that listens: it surfaces as an uncaught exception,
 * as it does from a timer, and neither stops nor confuses what was being told.
 */
export function surface(tell: () => unknown): void {
  try {
    tell();
  } catch (error) {
    queueMicrotask(() => {
      throw error;
    });
  }
}

/**
 * Tells of a failure that nobody's call brought about and that must not go unheard: listeners of `event` hear it, and where there
 * are none it becomes a warning of the process.
 */
export function tellOrWarn(emitter: EventEmitter, event: string, failure: readonly unknown[], warning: string): void {
  if (emitter.listenerCount(event) > 0) surface(() => emitter.emit(event, ...failure));
  else process.emitWarning(warning, "QuorateJobWarning");
}
