// Reports the failures after which an application would wrongly believe that it is registered or has a current list.
import type { EventEmitter } from "node:events";
import type { QuorateError } from "../../sdk/index.ts";
import { safeEmit } from "./safe-emit.ts";

export const warnOfRegistry = (message: string): void => process.emitWarning(message, "QuorateRegistryWarning");

/** Emits the failures of a list's watch as `warning`. Without a listener, the first of a series is a process warning. */
export class WatchWarnings {
  readonly #emitter: EventEmitter;
  readonly #subject: string;
  /** Before the first list, the failure reaches the caller that waits for it. */
  #isWarningDue = false;

  constructor(emitter: EventEmitter, subject: string) {
    this.#emitter = emitter;
    this.#subject = subject;
  }

  onList(): void {
    this.#isWarningDue = true;
  }

  onError(error: QuorateError): void {
    if (this.#emitter.listenerCount("warning") > 0) safeEmit(() => this.#emitter.emit("warning", error));
    else if (this.#isWarningDue) {
      this.#isWarningDue = false;
      warnOfRegistry(`failed to update ${this.#subject}: ${error.message}; the last list stays in use`);
    }
  }
}
