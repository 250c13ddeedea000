// Waits for a lock for a limited time, and tells a lock that is held from a cluster that does not respond.
import { type CallOptions, TimeoutError } from "../../sdk/index.ts";

/** A lock, or a candidate of an election. */
export interface Contender<Held> {
  acquire(options: CallOptions): Promise<Held>;
  tryAcquire(options: CallOptions): Promise<Held | undefined>;
}

/**
 * Returns `undefined` if the lock is still held after `waitMs`, which may be 0.
 *
 * @param call Limits the last attempt. Its signal also ends the wait.
 */
export async function acquireWithin<Held>(
  contender: Contender<Held>,
  waitMs: number,
  call: CallOptions,
): Promise<Held | undefined> {
  try {
    if (waitMs > 0) return await contender.acquire({ ...call, timeout: waitMs });
  } catch (error) {
    if (!(error instanceof TimeoutError)) throw error;
  }
  // An outage also ends the wait, but only a response shows that the lock is held.
  return contender.tryAcquire(call);
}
