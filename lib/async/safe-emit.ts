/**
 * Runs `emit` and rethrows any listener exception as an uncaught exception, so that a faulty listener cannot interrupt
 * the code that emitted the event.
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
