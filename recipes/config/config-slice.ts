import { ContextEmitter } from "../../sdk/internal/async-context.ts";
import { safeEmit } from "../../sdk/internal/safe-emit.ts";
import { changedPaths, copySettings } from "./settings.ts";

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
  /** The application never gets this value, so it cannot affect the comparison. */
  #selected: Part;
  #current: Part;

  /** @internal */
  constructor(current: Part, onDispose: () => void) {
    super();
    this.#selected = current;
    this.#current = copySettings(current);
    this.#onDispose = onDispose;
  }

  /** The selector's result for the current configuration. */
  get current(): Part {
    return this.#current;
  }

  /** @internal Updates the value and emits `change` if it differs. */
  offer(next: Part): void {
    if (changedPaths(this.#selected, next).length === 0) return;
    const previous = this.#current;
    this.#selected = next;
    this.#current = copySettings(next);
    safeEmit(() => this.emit("change", this.#current, previous));
  }

  /** Stops updating the slice. */
  [Symbol.dispose](): void {
    this.#onDispose();
  }
}
