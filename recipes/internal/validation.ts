// How a recipe's write waits for an asynchronous schema.

import { untilValidated } from "../../sdk/for-recipes.ts";
import type { CallOptions, Client } from "../../sdk/index.ts";
import { defaultTimeoutMs } from "./waiting.ts";

/** Returns `options` with the rest of the timeout. Rejects with a `CodecError` if the schema refuses a value. */
export const waitForValidation = (
  client: Client,
  validation: Promise<unknown>,
  options: CallOptions,
): Promise<CallOptions> => untilValidated(validation, client.clock, options, defaultTimeoutMs);

/** Keeps concurrent writes in the order of their calls, although their validations take different times. */
export class OrderedValidation {
  /** Settles after the validations in progress. `undefined` if there are none. */
  #earlier: Promise<unknown> | undefined;

  /**
   * Like {@link waitForValidation}. A schema may validate some values synchronously, so a write without a `validation` waits
   * for earlier ones too. Returns `undefined` if there is nothing to wait for.
   */
  wait(
    client: Client,
    validation: Promise<unknown> | undefined,
    options: CallOptions,
  ): Promise<CallOptions> | undefined {
    if (validation === undefined && this.#earlier === undefined) return undefined;
    const waiting = waitForValidation(client, Promise.all([this.#earlier, validation]), options);
    const all = Promise.allSettled([this.#earlier, waiting]).then(() => {
      if (this.#earlier === all) this.#earlier = undefined;
    });
    this.#earlier = all;
    return waiting;
  }
}
