// How a recipe's write waits for an asynchronous schema.

import type { CallOptions, Client } from "../../sdk/index.ts";
import { untilValidated } from "../../sdk/internal.ts";
import { defaultTimeoutMs } from "./waiting.ts";

/** Returns `options` with the rest of the timeout. Rejects with a `CodecError` if the schema refuses a value. */
export const waitForValidation = (
  client: Client,
  validation: Promise<unknown>,
  options: CallOptions,
): Promise<CallOptions> => untilValidated(validation, client.clock, options, defaultTimeoutMs);

/** Keeps concurrent writes in the order of their calls, although their validations take different times. */
export class OrderedValidation {
  #earlier: Promise<unknown> | undefined;

  /** Like {@link waitForValidation}. */
  wait(client: Client, validation: Promise<unknown>, options: CallOptions): Promise<CallOptions> {
    const waiting = waitForValidation(client, Promise.all([this.#earlier, validation]), options);
    this.#earlier = Promise.allSettled([this.#earlier, waiting]).then(() => undefined);
    return waiting;
  }
}
