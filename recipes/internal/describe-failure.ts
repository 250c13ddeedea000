// Describes an error of the application for a record in the store.

import { reasonOf } from "../errors.ts";

/** Also ends a cycle. */
const maxCauses = 5;

/** Returns the name and code of an error, unless they are free text. Unlike a message, they are unlikely to hold a secret. */
export function identifyError(error: unknown): {
  readonly name: string | undefined;
  readonly code: string | undefined;
} {
  const { name, code }: { readonly name?: unknown; readonly code?: unknown } = Object(error);
  return { name: toIdentifier(name), code: toIdentifier(code) };
}

const toIdentifier = (value: unknown): string | undefined =>
  (typeof value === "string" || typeof value === "number") && /^[\w.-]{1,64}$/.test(`${value}`)
    ? `${value}`
    : undefined;

/**
 * Returns text such as `TypeError: fetch failed (caused by Error ECONNREFUSED)`. A long message is truncated in favor of
 * the causes.
 */
export function describeFailure(reason: unknown, maxLength: number): string {
  if (!(reason instanceof Error)) return reasonOf(reason).slice(0, maxLength);
  const suffix = describeCauses(reason);
  const { code } = identifyError(reason);
  const label = code === undefined ? reason.name : `${reason.name} ${code}`;
  return `${label}: ${reasonOf(reason)}`.slice(0, maxLength - suffix.length) + suffix;
}

/** Returns a suffix for the message of `error`, which is empty if it has no cause. */
export function describeCauses(error: unknown): string {
  const causes = causesOf(error)
    .map((cause) => Object.values(identifyError(cause)).join(" ").trim())
    .filter((label) => label !== "");
  return causes.length === 0 ? "" : ` (caused by ${causes.join(", ")})`;
}

/** The nearest come first. */
function causesOf(error: unknown): readonly unknown[] {
  const found: unknown[] = [error];
  // The iterator also visits the elements that are appended.
  for (const each of found) {
    if (!(each instanceof Error)) continue;
    const members: readonly unknown[] = each instanceof AggregateError ? each.errors : [];
    for (const cause of [each.cause, ...members.slice(0, maxCauses)])
      if (cause !== undefined && found.length <= maxCauses && !found.includes(cause)) found.push(cause);
  }
  return found.slice(1);
}
