import { safeEmit } from "../../lib/async/safe-emit.ts";
import { ContextEmitter } from "../../sdk/internal/async-context.ts";

/**
 * A live view of part of a configuration, returned by {@link Config.select}. `current` is always up to date, so the
 * slice can be passed to long-lived components.
 */
export class ConfigSlice<Part>
  extends ContextEmitter<{
    /** The selected part has changed. */
    change: [next: Part, previous: Part];
  }>
  implements Disposable
{
  readonly #onDispose: () => void;
  #current: Part;

  /** @internal */
  constructor(current: Part, onDispose: () => void) {
    super();
    this.#current = current;
    this.#onDispose = onDispose;
  }

  /** The selector's result for the current configuration. */
  get current(): Part {
    return this.#current;
  }

  /** @internal Updates the value and emits `change`. */
  update(next: Part): void {
    const previous = this.#current;
    this.#current = next;
    safeEmit(() => this.emit("change", next, previous));
  }

  /** Stops updating the slice. */
  [Symbol.dispose](): void {
    this.#onDispose();
  }
}
