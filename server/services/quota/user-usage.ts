// What one user holds of each shared resource of a member, and how much it may hold.
import type { WaitableShare } from "../../../lib/share.ts";
import type { SharedResource } from "../../transport/connection-account.ts";

/** Returns a limit for each resource. Limits of memory shrink while other kinds of load use the member's budget. */
export type ShareLimits = { readonly [Resource in SharedResource]: (fraction: number) => number };

/** Returns how much more of a resource can be lent beyond a share at present. Other resources are not lent. */
export type LendableAmounts = { readonly [Resource in SharedResource]?: () => number };

/** Small connections and streams may take a share to a multiple of its limit, but not into the part that root needs. */
const smallAllowance = { factor: 1.25, maxFraction: 0.9 } as const;

export class UsageShare implements WaitableShare {
  used = 0;
  /** The number of reservations. It counts objects, such as watchers, if each is taken and released as a whole. */
  count = 0;
  /** When the limit last caused a rejection, on the monotonic clock. */
  rejectedAtMs = Number.NEGATIVE_INFINITY;
  readonly #limit: (isSmall: boolean) => number;
  readonly #lendable: () => number;
  readonly #onRejected: () => void;
  #listeners: (() => void)[] = [];

  constructor(limit: (isSmall: boolean) => number, lendable: () => number, onRejected: () => void) {
    this.#limit = limit;
    this.#lendable = lendable;
    this.#onRejected = onRejected;
  }

  /** Infinity for a trusted user. */
  get limit(): number {
    return this.#limit(false);
  }

  /** The part that is in use, of the limit or of what can be borrowed at present, whichever is more. */
  get saturation(): number {
    return Math.min(1, this.used / Math.max(this.limit, this.used + this.#lendable()));
  }

  get isFull(): boolean {
    return this.used > 0 && this.used >= this.limit;
  }

  get isUnderPressure(): boolean {
    return this.used > 0 && this.used * 2 >= this.limit;
  }

  get isAwaited(): boolean {
    return this.#listeners.length > 0;
  }

  /** Like `admit`, but reports nothing. An empty share admits any amount, or no retry could ever succeed. */
  fits(amount: number, isSmall: boolean): boolean {
    if (this.used === 0 || this.used + amount <= this.#limit(isSmall)) return true;
    return amount <= this.#lendable();
  }

  admit(amount: number, isSmall: boolean): boolean {
    if (this.fits(amount, isSmall)) return true;
    this.#onRejected();
    return false;
  }

  take(amount: number): void {
    this.used += amount;
    this.count += 1;
  }

  release(amount: number): void {
    this.used -= amount;
    this.count -= 1;
    if (this.#listeners.length === 0 || this.isUnderPressure) return;
    const waiting = this.#listeners;
    this.#listeners = [];
    for (const callback of waiting) callback();
  }

  onPressureRelieved(callback: () => void): void {
    this.#listeners.push(callback);
  }
}

export class UserUsage {
  /** A byte string. Empty for connections without a user. */
  readonly name: string;
  /** The part of each resource that the user may hold. Undefined: no limit. */
  fraction: number | undefined;
  readonly shares: { readonly [Resource in SharedResource]: UsageShare };

  constructor(
    name: string,
    fraction: number | undefined,
    limits: ShareLimits,
    lendable: LendableAmounts,
    onRejected: (user: UserUsage, resource: SharedResource) => void,
  ) {
    this.name = name;
    this.fraction = fraction;
    const shares = (Object.keys(limits) as SharedResource[]).map((resource) => {
      const limitOf = limits[resource];
      const limit = (isSmall: boolean): number => {
        if (this.fraction === undefined) return Number.POSITIVE_INFINITY;
        const factor = isSmall ? Math.min(smallAllowance.factor, smallAllowance.maxFraction / this.fraction) : 1;
        return limitOf(this.fraction) * factor;
      };
      const lendableAmount = lendable[resource] ?? (() => Number.NEGATIVE_INFINITY);
      return [resource, new UsageShare(limit, lendableAmount, () => onRejected(this, resource))];
    });
    this.shares = Object.fromEntries(shares);
  }

  entries(): [SharedResource, UsageShare][] {
    return Object.entries(this.shares) as [SharedResource, UsageShare][];
  }
}
