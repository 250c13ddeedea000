// A value is encoded when it is passed, but an asynchronous schema judges it only later. Its write waits for that.

import type { CancelSignal } from "../../lib/async/abort.ts";
import type { Clock } from "../../lib/time/clock.ts";
import { keepAliveDuring } from "../../lib/time/keep-process-alive.ts";
import { waitAtMost } from "../../lib/time/time-limit.ts";
import { abortError } from "../call/server-errors.ts";
import { timeoutMsOf } from "../call/unary-invoker.ts";
import { TimeoutError } from "../errors.ts";
import type { CallOptions } from "../options.ts";

/**
 * Waits for the `validation` of encoded values, within the timeout of their write.
 *
 * @returns `options` with the rest of that timeout.
 * @throws {CodecError} The schema has rejected a value.
 */
export async function untilValidated<Options extends Pick<CallOptions, "timeout"> & { readonly signal?: unknown }>(
  validation: Promise<unknown>,
  clock: Clock,
  options: Options,
  defaultTimeoutMs: number,
): Promise<Options> {
  const signal = (options.signal ?? undefined) as CancelSignal | undefined;
  const timeoutMs = timeoutMsOf(options.timeout, defaultTimeoutMs);
  const endMs = clock.nowMs() + timeoutMs;
  const result = await keepAliveDuring(waitAtMost(clock, validation, timeoutMs, signal));
  if (signal?.aborted) throw abortError(signal, "notApplied");
  if (result === undefined) {
    const text = `failed to validate a value: its schema did not finish within ${timeoutMs} ms; nothing was written`;
    throw new TimeoutError(text, { outcome: "notApplied" });
  }
  return timeoutMs === 0 ? options : { ...options, timeout: Math.max(1, Math.ceil(endMs - clock.nowMs())) };
}

/** Joins the validations of several values. Returns `undefined` if none has one, so that their write need not wait. */
export function validationOf(
  values: readonly { readonly validation: Promise<unknown> | undefined }[],
): Promise<unknown> | undefined {
  if (values.every(({ validation }) => validation === undefined)) return undefined;
  const all = Promise.all(values.map(({ validation }) => validation));
  // A transaction that is never committed has nobody to tell.
  all.catch(() => undefined);
  return all;
}
