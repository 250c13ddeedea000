// Accounts for the responses buffered for one connection. Large and small responses have separate budgets, so a huge
// range response does not block small ones, but does delay the next large one. Producers of large responses check the
// quota and wait, so a client that requests many of them is slowed down instead of rejected.

import { MemoryBudget } from "../lib/memory-budget.ts";
import { guaranteedConnectionBytes, type TransportLimits } from "./limits.ts";

/** Responses above this size are charged to the large budget. */
const minLargeBytes = 1024 * 1024;

/** Stream messages up to this size are never delayed. */
const maxSmallMessageBytes = 16 * 1024;

/** The handler's view of a connection's send quota. */
export interface ClientSendQuota {
  /** Whether so much is buffered that no large response should be started for this client. */
  readonly isCongested: boolean;
  /** Whether so many small responses are buffered that no response at all should be started. */
  readonly isSaturated: boolean;
  /** Returns whether a message of this size could be buffered now, with as much to spare. */
  hasSpaceFor(bytes: number): boolean;
  /** Calls `callback` once, when the congestion may have cleared. */
  onceUncongested(callback: () => void): void;
  /** Returns whether a stream should delay a message of this size. If so, calls `callback` once when it can retry. */
  shouldDelay(bytes: number, callback: () => void): boolean;
}

/** The server-wide pools for small and large responses. */
export class ServerSendQuota {
  readonly small: MemoryBudget;
  readonly large: MemoryBudget;

  constructor(small: MemoryBudget, large: MemoryBudget) {
    this.small = small;
    this.large = large;
  }

  get usedBytes(): number {
    return this.small.usedBytes + this.large.usedBytes;
  }
}

export class SendQuota implements ClientSendQuota {
  readonly #small: MemoryBudget;
  readonly #large: MemoryBudget;
  readonly #serverSmall: MemoryBudget;
  readonly #serverLarge: MemoryBudget;

  constructor(limits: TransportLimits, server: ServerSendQuota) {
    this.#small = new MemoryBudget(limits.maxSendBufferBytes, server.small, guaranteedConnectionBytes);
    this.#large = new MemoryBudget(limits.maxSendBufferBytes, server.large);
    this.#serverSmall = server.small;
    this.#serverLarge = server.large;
  }

  get isCongested(): boolean {
    return this.#small.isUnderPressure || this.#large.isUnderPressure || this.#serverLarge.isUnderPressure;
  }

  get isSaturated(): boolean {
    return this.#small.isUnderPressure;
  }

  hasSpaceFor(bytes: number): boolean {
    return this.budgetFor(bytes).availableBytes >= 2 * bytes;
  }

  onceUncongested(callback: () => void): void {
    const congested = [this.#small, this.#large, this.#serverLarge].find((budget) => budget.isUnderPressure);
    if (congested === undefined) callback();
    else congested.onPressureRelieved(callback);
  }

  shouldDelay(bytes: number, callback: () => void): boolean {
    const own = this.budgetFor(bytes);
    if (bytes <= maxSmallMessageBytes) return false;
    const congested = [own, this.#poolOf(own)].find((budget) => budget.isUnderPressure);
    congested?.onPressureRelieved(callback);
    return congested !== undefined;
  }

  /** Returns whether the server-wide pool behind `budget` is at least half full. */
  isServerCongested(budget: MemoryBudget): boolean {
    return this.#poolOf(budget).isUnderPressure;
  }

  #poolOf(budget: MemoryBudget): MemoryBudget {
    return this.isLarge(budget) ? this.#serverLarge : this.#serverSmall;
  }

  isLarge(budget: MemoryBudget): boolean {
    return budget === this.#large;
  }

  /** Returns the budget to charge for a response of this size. */
  budgetFor(bytes: number): MemoryBudget {
    return bytes > minLargeBytes ? this.#large : this.#small;
  }

  /** Charges a buffered response. Returns false if the quota is exhausted. A single response may exceed the limit. */
  take(budget: MemoryBudget, bytes: number): boolean {
    // A response's size is known only after it has been built, so it may overshoot a budget that was not yet full.
    if (!this.isLarge(budget) && budget.tryReserve(bytes)) return true;
    const isExceeded = this.isLarge(budget) ? budget.isFull : budget.usedBytes > 0;
    const pool = this.#poolOf(budget);
    if (isExceeded || (pool.usedBytes > 0 && pool.availableBytes <= 0)) return false;
    budget.reserve(bytes);
    return true;
  }
}
