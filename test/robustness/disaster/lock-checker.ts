// Checks locks across restores: no lock has two holders, and the fencing tokens of each lock only rise. All holders are in
// this process, so their beliefs can be compared at the instant of an acquisition.
import { type HeldLock, type LockOptions, Mutex } from "../../../recipes/index.ts";
import type { Client } from "../../../sdk/index.ts";

export class LockViolation extends Error {
  override readonly name = "LockViolation";
}

export class LockChecker {
  readonly #latest = new Map<string, HeldLock>();

  /** @throws LockViolation */
  async acquire(client: Client, name: string, options: LockOptions = {}): Promise<HeldLock> {
    const lock = await new Mutex(client, name, options).acquire({ timeout: "2m" });
    const previous = this.#latest.get(name);
    this.#latest.set(name, lock);
    if (previous === undefined) return lock;
    if (!previous.signal.aborted) throw new LockViolation(`${name} has two holders`);
    if (lock.token <= previous.token)
      throw new LockViolation(`the fencing token of ${name} fell from ${previous.token} to ${lock.token}`);
    return lock;
  }
}
