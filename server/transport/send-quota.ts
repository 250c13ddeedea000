// How much one client has still to take, large responses apart from all others: a list of a gigabyte on its way must
// neither cost a small answer its place nor let the next list begin before it is nearly through. So whoever makes large
// responses asks first and waits, and nobody is refused for asking for many.

import { MemoryBudget } from "../lib/memory-budget.ts";
import { guaranteedConnectionBytes, type TransportLimits } from "./limits.ts";

/** Responses above this size are large. */
const minLargeBytes = 1024 * 1024;

/** Streams never hold back messages up to this size. */
const maxSmallMessageBytes = 16 * 1024;

/** What handlers see of it. */
export interface ClientSendQuota {
  /** So much waits for the client that no large response should be begun for it now. */
  readonly isCongested: boolean;
  /** The same for any response: many small ones wait. */
  readonly isSaturated: boolean;
  /** Calls back once it is time to look again. */
  onceUncongested(callback: () => void): void;
  /** Whether a stream should hold back a message of this size. If so, `callback` is called once when to ask again. */
  shouldDelay(bytes: number, callback: () => void): boolean;
}

/** The same for all clients of a server together. */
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

  /** Whether the responses of all clients in the pool of `budget` take so much that no client may stall. */
  isServerCongested(budget: MemoryBudget): boolean {
    return this.#poolOf(budget).isUnderPressure;
  }

  #poolOf(budget: MemoryBudget): MemoryBudget {
    return this.isLarge(budget) ? this.#serverLarge : this.#serverSmall;
  }

  isLarge(budget: MemoryBudget): boolean {
    return budget === this.#large;
  }

  /** Where a response of this size counts. */
  budgetFor(bytes: number): MemoryBudget {
    return bytes > minLargeBytes ? this.#large : this.#small;
  }

  /** Counts a response that waits. False where too much waits already. A single one may be larger than the limit. */
  take(budget: MemoryBudget, bytes: number): boolean {
    // How large a response becomes is known only once it is there. It was begun while there was room.
    if (!this.isLarge(budget) && budget.tryReserve(bytes)) return true;
    const isExceeded = this.isLarge(budget) ? budget.isFull : budget.usedBytes > 0;
    const pool = this.#poolOf(budget);
    if (isExceeded || (pool.usedBytes > 0 && pool.availableBytes <= 0)) return false;
    budget.reserve(bytes);
    return true;
  }
}
