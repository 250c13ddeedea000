// Runs a function while holding locks or a leadership.

import type { Guard } from "../../sdk/internal/guarded-work.ts";
import { warn } from "../../sdk/internal/warn.ts";
import { reasonOf, unconfirmedError, withUnknownOutcome } from "../errors.ts";
import { isCausedByAbort } from "../internal/caused-by-abort.ts";
import { resultOf, type Settled, settle } from "../internal/run-callback.ts";
import type { Ownership } from "./ownership.ts";

/**
 * Runs `body` and releases all of `owned`. Rejects with one error, so that callers can tell by its class what to do: a
 * loss comes first, and then the error of `body`. Any other failure becomes a warning.
 */
export async function runOwning<T>(owned: readonly Ownership[], body: () => Promise<T> | T): Promise<T> {
  const guards: Guard[] = [];
  let settled: Settled<T>;
  try {
    for (const one of owned) guards.push(one.guard());
    for (const one of owned) one.throwIfLost();
    const run = guards.reduceRight<typeof body>((inner, guard) => () => guard.enter(inner), body);
    settled = await settle(run, () => owned.map(({ lost }) => lost));
  } finally {
    for (const release of owned.map(releaseOrWarn)) await release;
    for (const guard of guards) guard.end();
  }
  const ended = owned.find(({ state }) => state === "lost");
  if (ended !== undefined) {
    // The release may have been the first to notice the loss, after another signal of the same session had stopped the body.
    if (settled.status === "failed" && !isCausedByAbort(settled.error, [ended.lost])) {
      warnOf(ended, `${ended.name} was lost, and its callback also threw an error`, settled.error);
    }
    // The body may have done part or all of its work, so the caller must not assume that nothing happened.
    throw withUnknownOutcome(ended.lost!);
  }
  return resultOf(settled);
}

/** Returns `result`, through which the application uses `owned` without a callback. Releases them if that is refused. */
export function handOver<T>(owned: readonly Ownership[], result: T): T | Promise<never> {
  try {
    for (const one of owned) one.hold();
    return result;
  } catch (error) {
    return releaseAfter(error, owned).then((failure) => Promise.reject(failure));
  }
}

/** Releases what a failed call has acquired. Returns `error`, with an unknown outcome if a key may be left. */
export async function releaseAfter(error: unknown, owned: readonly Ownership[]): Promise<unknown> {
  const releases = await Promise.allSettled(owned.map((one) => one.release()));
  const failure = releases.find((release) => release.status === "rejected");
  return failure === undefined ? error : unconfirmedError(error, reasonOf(failure.reason));
}

/** The key of a failed release is deleted in the background, or expires with its session. */
const releaseOrWarn = (owned: Ownership): Promise<void> =>
  owned.startRelease().catch((error: unknown) => warnOf(owned, `failed to release ${owned.name}`, error));

function warnOf({ session }: Ownership, subject: string, cause: unknown): void {
  warn(session.client, "QuorateLockWarning", `${subject}: ${reasonOf(cause)}`, cause);
}
