// When the next keepalive of a lease is due.
import type { LeaseHandle } from "./lease-handle.ts";

/** The largest fraction of the interval by which jitter and rounding together may advance a keepalive. */
const maxEarlyShare = 0.2;
const gridShare = 1 / 16;

/**
 * Returns when the next keepalive is due: a third of the TTL after the last one, or sooner with a wide margin. Jitter
 * (`random`, from 0 to 1) spreads clients out, and rounding to a grid batches the leases of one client.
 */
export function nextDueMs(
  { ttlMs, marginMs }: Pick<LeaseHandle, "ttlMs" | "marginMs">,
  sentMs: number,
  random: number,
): number {
  const intervalMs = Math.min(ttlMs / 3, (ttlMs - marginMs) / 2);
  const gridMs = intervalMs * gridShare;
  const drawnMs = sentMs + intervalMs * (1 - random * (maxEarlyShare - gridShare));
  return Math.floor(drawnMs / gridMs) * gridMs;
}
