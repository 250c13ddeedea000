// Accounts for the responses buffered for one connection. Large and small responses have separate budgets, so a huge
// range response does not block small ones, but does delay the next large one. Producers of large responses check the
// quota and wait, so a client that requests many of them is slowed down instead of rejected.
//
// A slow client keeps its memory for as long as no other client needs it. While a pool is contended, the responses that
// are read too slowly (`drain-rate.ts`) are dropped. A user's share of a pool works like the pool, among that user's
// connections.

import { MemoryBudget } from "../../lib/memory-budget.ts";
import type { WaitableShare } from "../../lib/share.ts";
import type { ConnectionAccount } from "./connection-account.ts";
import { guaranteedConnectionBytes, type TransportLimits } from "./limits.ts";
import { type Pacer, turnBytes } from "./pacer.ts";

/** Responses above this size are charged to the large budget. */
const minLargeBytes = 1024 * 1024;

/** A connection with fewer buffered responses keeps reading single keys while others of its user hold the share. */
const minBurstBytes = 1024 * 1024;

/** Stream messages up to this size are never delayed. */
const maxSmallMessageBytes = 16 * 1024;

/** For how many sweeps, about seconds, a connection counts as slow after one of its responses was dropped. */
const slowSweeps = 600;

/** The budgets for which a stream waits without giving up its turn. A user's share is represented by its tenant. */
const awaitedWithTurn = new WeakSet<object>();

/** Memory that a handler holds for a response. */
export interface SendCharge {
  /** Returns whether other clients need the memory. */
  isContended(): boolean;
  release(): void;
}

/** What a stream sends next: confirmations of new watches, which are not urgent, or a message with events. */
type NextResponse =
  | "confirmations"
  | {
      readonly bytes: number;
      /** Whether sending it takes memory from the response pools. */
      readonly isCopied: boolean;
      /** Whether many streams send the same data. Other small messages, such as the release of a lock, overtake them. */
      readonly isFanOut: boolean;
    };

/** What one stream is waiting for. See {@link ClientSendQuota.mustWait}. */
export class PacedStream {
  readonly wake: () => void;
  /** Whether its next message waits for memory or for a turn. */
  isDelayed = false;
  /** Reserves the first message of its turn, so that another stream of the connection cannot use up the turn. */
  hasTurn = false;
  /** A waiting stream keeps its place if its confirmations are sent early. */
  confirmations: "ready" | "waiting" | "admitted" = "ready";

  constructor(wake: () => void) {
    this.wake = wake;
  }

  readonly endDelay = (): void => {
    this.isDelayed = false;
    this.wake();
  };

  /** Call when the stream has nothing to send. Until then, its confirmations wait only once. */
  onEmpty(): void {
    if (this.confirmations === "admitted") this.confirmations = "ready";
  }
}

/** The handler's view of a connection's send quota. */
export interface ClientSendQuota {
  /** Whether so much is buffered that no response of unknown size should be started for this client. */
  readonly isCongested: boolean;
  /** Whether so many small responses are buffered that no response at all should be started. */
  readonly isSaturated: boolean;
  /** Whether the server-wide pool for small responses has no memory left for this client. */
  readonly isPoolFull: boolean;
  /** Whether a response was recently dropped because this client was too slow. Its reads must not displace others. */
  readonly isSlow: boolean;
  /** Returns whether a stream can buffer a message of this size and still leave most of the memory to other calls. */
  hasSpaceFor(bytes: number): boolean;
  /** Charges a response that already exists, even if that exceeds the quota. */
  charge(bytes: number): SendCharge;
  /** Returns whether a stream must wait, for memory or for other clients. If so, wakes it when it can try again. */
  mustWait(stream: PacedStream, next: NextResponse): boolean;
  /** Calls `callback` once, when the congestion may have cleared. */
  onceUncongested(callback: () => void): void;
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
  readonly #smallShare: WaitableShare | undefined;
  readonly #largeShare: WaitableShare | undefined;
  readonly #account: ConnectionAccount | undefined;
  readonly #pacer: Pacer | undefined;
  readonly #gate: Pacer | undefined;
  /** What the connection may still send in the turn that the pacer gave it, and the pacer's round of that turn. */
  #allowanceBytes = 0;
  #allowanceRound = 0;
  #slowSweepsLeft = 0;

  /**
   * @param pacer Paces fan-out. Default: streams never yield.
   * @param gate Paces confirmations. Default: they are never postponed.
   * @param account Default: the client may use all of the pools.
   */
  constructor(
    limits: TransportLimits,
    server: ServerSendQuota,
    pacer?: Pacer,
    gate?: Pacer,
    account?: ConnectionAccount,
  ) {
    this.#smallShare = account?.shareOf("small_responses");
    this.#largeShare = account?.shareOf("large_responses");
    this.#account = account;
    this.#gate = gate;
    this.#pacer = pacer;
    this.#small = new MemoryBudget(limits.maxSendBufferBytes, server.small, guaranteedConnectionBytes).within(
      this.#smallShare,
    );
    this.#large = new MemoryBudget(limits.maxSendBufferBytes, server.large).within(this.#largeShare);
    this.#serverSmall = server.small;
    this.#serverLarge = server.large;
  }

  get isCongested(): boolean {
    return this.isSaturated || this.#large.isUnderPressure || this.isPoolFull || this.#largeShare?.isFull === true;
  }

  get isSaturated(): boolean {
    // A user's share is smaller than a connection's limit. A burst of reads must pause before its responses exceed either.
    const isBurst = this.#small.usedBytes > minBurstBytes;
    return this.#small.isUnderPressure || (isBurst && this.#smallShare?.isUnderPressure === true);
  }

  get isPoolFull(): boolean {
    if (this.#smallShare?.isFull === true) return true;
    const pool = this.#serverSmall;
    return pool.usedBytes > 0 && (pool.availableBytes <= 0 || (this.isSlow && pool.isUnderPressure));
  }

  get isSlow(): boolean {
    return this.#slowSweepsLeft > 0;
  }

  /** Call when a response is dropped because the client was too slow. */
  markSlow(): void {
    this.#slowSweepsLeft = slowSweeps;
  }

  /** Call about once a second. */
  sweep(): void {
    if (this.#slowSweepsLeft > 0) this.#slowSweepsLeft--;
  }

  hasSpaceFor(bytes: number): boolean {
    const own = this.budgetFor(bytes);
    const pool = this.#poolOf(own);
    const isBusy = own.usedBytes * 4 >= own.maxBytes || pool.usedBytes * 4 >= pool.maxBytes;
    // An empty pool accepts any message. Checking that first spares the hot path a walk through the parent budgets.
    return pool.usedBytes === 0 || (!isBusy && own.availableBytes >= 2 * bytes);
  }

  charge(bytes: number): SendCharge {
    const budget = this.budgetFor(bytes);
    budget.reserve(bytes);
    return { isContended: () => this.isContended(budget), release: () => budget.release(bytes) };
  }

  onceUncongested(callback: () => void): void {
    const share = [this.#smallShare, this.#largeShare].find((share) => share?.isFull);
    if (this.isSaturated) this.#small.onPressureRelieved(callback);
    else if (this.#large.isUnderPressure) this.#large.onPressureRelieved(callback);
    else if (share !== undefined) share.onPressureRelieved(callback);
    else if (this.isPoolFull) this.#serverSmall.onPressureRelieved(callback);
    else callback();
  }

  mustWait(stream: PacedStream, next: NextResponse): boolean {
    if (next === "confirmations") return this.#postpone(stream);
    const { bytes, isCopied, isFanOut } = next;
    stream.isDelayed ||= (isCopied && this.#waitForMemory(stream, bytes)) || this.#waitForTurn(stream, bytes, isFanOut);
    return stream.isDelayed;
  }

  #postpone(stream: PacedStream): boolean {
    if (stream.confirmations === "ready" && this.#gate?.tryAdmit() === false) {
      stream.confirmations = "waiting";
      this.#gate.enqueue(this.#account?.tenant, () => {
        stream.confirmations = "admitted";
        stream.wake();
      });
    }
    return stream.confirmations === "waiting";
  }

  #waitForTurn(stream: PacedStream, bytes: number, isFanOut: boolean): boolean {
    const pacer = this.#pacer;
    if (stream.hasTurn) {
      stream.hasTurn = false;
      return false;
    }
    if (pacer === undefined || (!isFanOut && bytes <= maxSmallMessageBytes && !pacer.isBlocked)) return false;
    if (this.#allowanceBytes > 0 && this.#allowanceRound === pacer.round) {
      this.#allowanceBytes -= bytes;
      return false;
    }
    const turns = Math.max(1, bytes / turnBytes);
    if (pacer.tryAdmit(turns)) {
      this.#allowanceRound = pacer.round;
      this.#allowanceBytes = turnBytes - bytes;
      return false;
    }
    const onTurn = (): void => {
      this.#allowanceRound = pacer.round;
      this.#allowanceBytes = turnBytes - bytes;
      stream.hasTurn = true;
      stream.endDelay();
    };
    pacer.enqueue(this.#account?.tenant, onTurn, turns);
    return true;
  }

  #waitForMemory(stream: PacedStream, bytes: number): boolean {
    if (bytes <= maxSmallMessageBytes) return false;
    const own = this.budgetFor(bytes);
    const pool = this.#poolOf(own);
    // Streams use only half of a pool. The rest is for reads, which cannot wait once their response is built. For the large
    // pool that is half of what it can reach, because it could take the memory that the streams' queued events need.
    const isPoolShort = this.isLarge(own)
      ? pool.usedBytes > 0 && pool.spareBytes < Math.max(bytes, pool.usedBytes)
      : pool.isUnderPressure;
    const share = this.#shareOf(own);
    const isShareShort = this.isLarge(own) ? share?.isFull : share?.isUnderPressure;
    let congested: MemoryBudget | WaitableShare | undefined;
    if (own.isUnderPressure) congested = own;
    else if (isShareShort) congested = share;
    else if (isPoolShort) congested = pool;
    if (congested === undefined) return false;
    // All waiting streams wake at once. With their turns, they would pass this check before any is charged. One keeps
    // its turn, because reads could otherwise refill the budget each time before a stream has got a new one.
    const awaited = congested instanceof MemoryBudget ? congested : (this.#account?.tenant ?? pool);
    stream.hasTurn &&= !awaitedWithTurn.has(awaited);
    if (stream.hasTurn) {
      awaitedWithTurn.add(awaited);
      congested.onPressureRelieved(() => awaitedWithTurn.delete(awaited));
    }
    congested.onPressureRelieved(stream.endDelay);
    return true;
  }

  /** Returns whether `budget` holds more than its guaranteed share of a pool that other clients need. */
  isContended(budget: MemoryBudget): boolean {
    if (budget.usedBytes <= guaranteedConnectionBytes) return false;
    return this.#poolOf(budget).isContended || this.#shareOf(budget)?.isAwaited === true;
  }

  /** Returns whether the server-wide pool behind `budget` is at least half full. */
  isServerCongested(budget: MemoryBudget): boolean {
    return this.#poolOf(budget).isUnderPressure;
  }

  #poolOf(budget: MemoryBudget): MemoryBudget {
    return this.isLarge(budget) ? this.#serverLarge : this.#serverSmall;
  }

  #shareOf(budget: MemoryBudget): WaitableShare | undefined {
    return this.isLarge(budget) ? this.#largeShare : this.#smallShare;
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
    const isExceeded = this.isLarge(budget) ? budget.isFull : budget.usedBytes > 0 || this.#smallShare?.isFull === true;
    const pool = this.#poolOf(budget);
    // `tryReserve` reports a rejection, so it must have the last word.
    if (isExceeded || (pool.usedBytes > 0 && pool.availableBytes <= 0))
      return !this.isLarge(budget) && budget.tryReserve(bytes);
    // A response's size is known only after it has been built, so it may overshoot a budget that was not yet full.
    budget.reserve(bytes);
    return true;
  }
}
