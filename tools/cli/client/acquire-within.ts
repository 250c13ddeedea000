// Waits for a lock for a limited time, and tells a lock that is held from a cluster that does not respond.
import type { HeldLock, Mutex } from "../../../recipes/for-tools.ts";
import type { CallOptions } from "../../../sdk/index.ts";
import { ignoreCodes } from "../../diagnostics/client-errors.ts";

/**
 * Returns `undefined` if the lock is still held after `waitMs`, which may be 0.
 *
 * @param call Limits the last attempt. Its signal also ends the wait.
 */
export async function acquireWithin(mutex: Mutex, waitMs: number, call: CallOptions): Promise<HeldLock | undefined> {
  if (waitMs > 0) {
    const lock = await mutex.acquire({ ...call, timeout: waitMs }).catch(ignoreCodes("TIMEOUT"));
    if (lock !== undefined) return lock;
  }
  // An outage also ends the wait, but only a response shows that the lock is held.
  return mutex.tryAcquire(call);
}
