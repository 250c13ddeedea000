// When the next keepalive of a lease is due.
import type { LeaseHandle } from "./lease-handle.ts";

/** Share of the interval by which a keepalive may be early, for chance and the grid together. */
const earlyShareMax = 0.2;
const gridShare = 1 / 16;

/**
 * A third of the TTL after the last one, or sooner where a wide margin leaves less; drawn a little earlier so that clients
 * do not move in step, and then put on a grid so that the leases of one client do. `chance` is from 0 to 1.
 */
export function nextDueMs(
  { ttlMs, marginMs }: Pick<LeaseHandle, "ttlMs" | "marginMs">,
  sentMs: number,
  chance: number,
): number {
  const intervalMs = Math.min(ttlMs / 3, (ttlMs - marginMs) / 2);
  const gridMs = intervalMs * gridShare;
  const drawnMs = sentMs + intervalMs * (1 - chance * (earlyShareMax - gridShare));
  return Math.floor(drawnMs / gridMs) * gridMs;
}
