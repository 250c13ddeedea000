// The limit of a semaphore, as each holder and waiter stores it in its key. Nothing else is stored, so an unused
// semaphore has no keys, even after a crash.

import { parseFields } from "../../lib/text/json-fields.ts";

export interface PermitLimit {
  readonly permits: number;
  /** Another limit that this contender accepts, during a rolling deploy. */
  readonly previousPermits: number | undefined;
  /** Whether its limit changes at run time. It then accepts any limit of a contender that says the same. */
  readonly isVariable: true | undefined;
}

/** Whether two contenders may share a semaphore. */
export const areCompatible = (a: PermitLimit, b: PermitLimit): boolean =>
  (a.isVariable === true && b.isVariable === true) ||
  [a.permits, a.previousPermits].some(
    (count) => count !== undefined && (count === b.permits || count === b.previousPermits),
  );

const decoder = new TextDecoder();

/** Returns `undefined` for a contender of another library, which stores no limit in its key. */
export function decodeLimit(value: Uint8Array): PermitLimit | undefined {
  const { permits, previousPermits, isVariable } = parseFields(decoder.decode(value));
  if (typeof permits !== "number" || !Number.isInteger(permits) || permits < 1) return undefined;
  return {
    permits,
    previousPermits: typeof previousPermits === "number" ? previousPermits : undefined,
    isVariable: isVariable === true || undefined,
  };
}
