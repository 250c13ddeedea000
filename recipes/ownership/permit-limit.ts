// The limit of a semaphore, as each holder and waiter stores it in its key. Nothing else is stored, so an unused
// semaphore has no keys, even after a crash.

import { parseFields } from "../../lib/text/json-fields.ts";

export interface PermitLimit {
  readonly permits: number;
  /** Another limit that this contender accepts, during a rolling deploy. */
  readonly previousPermits: number | undefined;
}

/** Whether two contenders may share a semaphore. */
export const areCompatible = (a: PermitLimit, b: PermitLimit): boolean =>
  [a.permits, a.previousPermits].some(
    (count) => count !== undefined && (count === b.permits || count === b.previousPermits),
  );

const decoder = new TextDecoder();

/** Returns `undefined` if the contender's client keeps the limit in the key `<name>/permits` instead. */
export function decodeLimit(value: Uint8Array): PermitLimit | undefined {
  const { permits, previousPermits } = parseFields(decoder.decode(value));
  if (typeof permits !== "number" || !Number.isInteger(permits) || permits < 1) return undefined;
  return { permits, previousPermits: typeof previousPermits === "number" ? previousPermits : undefined };
}

/** Returns the key in which other client libraries and earlier versions of this one store the limit. It has no lease. */
export const sharedLimitKey = (name: string): string => `${name}/permits`;

/** Decodes the value of {@link sharedLimitKey}, a big-endian int32. Returns `undefined` for any other value. */
export function decodeSharedLimit(value: Uint8Array | undefined): PermitLimit | undefined {
  if (value?.byteLength !== 4) return undefined;
  const permits = new DataView(value.buffer, value.byteOffset).getInt32(0);
  return permits > 0 ? { permits, previousPermits: undefined } : undefined;
}
