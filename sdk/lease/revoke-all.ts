// Revokes the leases of a closing client.

import { IndeterminateError, QuorateError, TimeoutError } from "../errors.ts";
import type { GuardedWork } from "../internal/guarded-work.ts";
import { describeHolds } from "../internal/holds.ts";
import { type WarningSource, warn } from "../internal/warn.ts";
import type { Leases } from "./lease.ts";

/**
 * Revokes the newest lease first, because later leases may depend on earlier ones. `limitMs` returns the time for the
 * next revocation. Failures become one warning, because those leases expire.
 *
 * @returns An error if one of them has a hold, whose release the caller would otherwise take for granted.
 */
export async function revokeAll(
  client: WarningSource & { readonly lease: Leases; readonly work: GuardedWork },
  limitMs: () => number,
): Promise<Error | undefined> {
  const holds = client.work.group.holds.list();
  const left = new Set<bigint>();
  let cause: QuorateError | undefined;
  for (const lease of [...client.lease.handles].reverse()) {
    // A cluster that has not responded once would delay the close for each further lease.
    if (cause instanceof TimeoutError) {
      left.add(lease.id);
      continue;
    }
    try {
      await lease.close({ timeout: Math.max(1, limitMs()) });
    } catch (error) {
      if (!(error instanceof QuorateError)) throw error;
      left.add(lease.id);
      cause = error;
    }
  }
  if (cause === undefined) return undefined;
  const held = holds.filter(({ leaseId }) => left.has(leaseId));
  const action = held.length > 0 ? `confirm the release of ${describeHolds(held)}` : `revoke ${left.size} lease(s)`;
  const message = `failed to ${action}: ${cause.message}. The client is closed, and its keys expire with their leases`;
  warn({ logger: client.logger }, "QuorateSessionWarning", message, cause);
  return held.length > 0 ? new IndeterminateError(message, { cause }) : undefined;
}
