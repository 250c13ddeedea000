// Divides a member's memory budget among its buffers, caches and responses. See docs/operations/memory.md.
//
// Every pool has its own limit and also draws from one shared total. The limits add up to more than the total, so that
// one kind of load can use what the others leave free. The pools that every request needs keep a minimum, which comes
// out of the reserve when the others have taken the total.

import { MemoryBudget } from "../../lib/memory-budget.ts";
import type { ReplicaMemory } from "../core/replica/options.ts";
import { type WatchLimits, watchLimitsDefault } from "../core/watch/watch-stream.ts";
import type { LendableAmounts, ShareLimits } from "../services/quota/user-usage.ts";
import { defaultLimits, type TransportLimits } from "../transport/limits.ts";
import type { TransportPools } from "../transport/pools.ts";
import { ServerSendQuota } from "../transport/send-quota.ts";

const mebibyte = 1024 * 1024;

/** With a smaller budget, the runtime's overhead leaves too little memory for requests. */
export const minMemoryBudgetBytes = 128 * mebibyte;

/** Approximate memory of a connection with one watch or keepalive stream, without buffered messages. */
const connectionBytes = { plain: 20 * 1024, tls: 56 * 1024 } as const;
/** OpenSSL keeps a closed connection's certificates until their JavaScript objects are collected. */
const closedTlsConnectionBytes = 16 * 1024;
/** Keeps a share of the connections usable under a low file descriptor limit. */
export const minSharedConnections = 16;
/** The part of the pools' total that client connections may take. */
const connectionsShare = 5 / 8;
/** Approximate memory of a waiting Lock or Campaign call, with its watch stream. */
const waiterBytes = 24 * 1024;
/** The first connections also make the garbage between collections and the slab pool grow. */
const runtimeGrowth = { bytesEach: 40 * 1024, maxBytes: 64 * mebibyte } as const;

/** Approximate memory of a lease on the leader, which also keeps its deadline. */
const leaseBytes = 512;

/**
 * The budget of a member without `--memory-budget-bytes`. The rest is left for the page cache, which holds the store.
 * @param limitBytes The cgroup's limit; 0 or more than `machineBytes` if there is none.
 */
export function defaultMemoryBudgetBytes(limitBytes: number, machineBytes: number): number {
  const isLimited = limitBytes > 0 && limitBytes < machineBytes;
  return Math.max(minMemoryBudgetBytes, Math.floor(isLimited ? limitBytes * 0.75 : machineBytes / 2));
}

interface ConnectionCounts {
  readonly connectionCount: number;
  readonly closedCount: number;
}

export class MemberMemory {
  readonly budgetBytes: number;
  /** The total shared by all pools: the budget minus a reserve for Node.js, its threads and uncollected garbage. */
  readonly total: MemoryBudget;
  readonly transportPools: TransportPools;
  readonly transportLimits: Pick<TransportLimits, "maxReceiveBufferBytes" | "maxSendBufferBytes">;
  readonly watchPool: MemoryBudget;
  readonly watchLimits: WatchLimits;
  readonly replica: ReplicaMemory;
  /** The part of the pools for requests that waiting Lock and Campaign calls may hold. */
  readonly waitingCallsBytes: number;
  readonly walCacheBytes: number;
  /** The number of leases that the budget provides for. A user without the root role may own a fixed part of it. */
  readonly leaseCapacity: number;
  readonly #maxMessageBytes: number;
  #tlsListener: ConnectionCounts | undefined;
  readonly #usage = new Map<string, () => number>();

  /**
   * @param maxMessageBytes The maximum request size. Pools hold a few such requests even if that exceeds their share.
   */
  constructor(budgetBytes: number, maxMessageBytes: number) {
    const totalBytes = Math.floor(budgetBytes * (7 / 8)) - 64 * mebibyte;
    const share = (fraction: number, maxBytes: number, minBytes = 0): number =>
      Math.max(minBytes, Math.min(maxBytes, Math.floor(totalBytes * fraction)));
    const pool = (name: string, maxBytes: number, minBytes = 0): MemoryBudget => {
      const budget = new MemoryBudget(maxBytes, this.total, 0, minBytes);
      this.#usage.set(name, () => budget.usedBytes);
      return budget;
    };
    // A write counts twice, because of its log entry, and must fit in the half that waiting calls cannot take.
    const minWriteBytes = 4 * maxMessageBytes;
    const minRequestBytes = share(1 / 16, 64 * mebibyte, 2 * maxMessageBytes);
    const streamsBytes = share(1 / 8, defaultLimits.maxServerHeadersHeldBytes);
    this.budgetBytes = budgetBytes;
    this.#maxMessageBytes = maxMessageBytes;
    this.total = new MemoryBudget(totalBytes);
    const largeResponses = pool("large_responses", share(3 / 4, 2048 * mebibyte), share(1 / 12, 256 * mebibyte));
    this.transportPools = {
      input: pool("deferred_input", share(1 / 4, defaultLimits.maxServerReceiveBufferBytes), 8 * mebibyte),
      receive: pool(
        "receive_buffers",
        share(1 / 8, defaultLimits.maxServerReceiveBufferBytes, 3 * maxMessageBytes),
        minRequestBytes,
      ),
      requests: pool(
        "requests",
        share(1 / 8, defaultLimits.maxServerRequestBytes, minWriteBytes),
        Math.max(minRequestBytes, minWriteBytes),
      ),
      headers: pool("streams", streamsBytes, streamsBytes),
      sendQuota: new ServerSendQuota(
        pool("small_responses", share(1 / 4, defaultLimits.maxServerSendBufferBytes), share(1 / 32, 32 * mebibyte)),
        largeResponses,
      ),
      sockets: pool("socket_buffers", share(1 / 8, defaultLimits.maxServerSendBufferBytes)),
    };
    this.transportLimits = {
      maxReceiveBufferBytes: share(
        1 / 12,
        Math.max(defaultLimits.maxReceiveBufferBytes, 4 * maxMessageBytes),
        2 * maxMessageBytes,
      ),
      maxSendBufferBytes: share(1 / 8, defaultLimits.maxSendBufferBytes),
    };
    this.watchPool = pool("watch_events", share(1 / 3, 1024 * mebibyte));
    this.watchLimits = {
      ...watchLimitsDefault,
      maxAllQueuesBytes: share(1 / 16, watchLimitsDefault.maxAllQueuesBytes),
      maxWatchersBytes: share(1 / 32, watchLimitsDefault.maxWatchersBytes),
      maxRevisionBytes: share(1 / 4, watchLimitsDefault.maxRevisionBytes, 3 * maxMessageBytes),
    };
    this.replica = {
      raft: {
        maxUncommittedBytes: share(1 / 8, 64 * mebibyte),
        maxApplyingBytes: share(1 / 16, 64 * mebibyte),
        maxInflightBytes: share(1 / 16, 16 * mebibyte),
      },
      maxWriteBufferBytes: share(1 / 8, 256 * mebibyte, 16 * mebibyte),
      // A write's response is dropped if it does not fit, so always allow room for one value.
      maxResponseBytes: () => Math.max(maxMessageBytes, largeResponses.spareBytes),
    };
    this.waitingCallsBytes = this.transportPools.requests.maxBytes / 4;
    this.walCacheBytes = share(1 / 32, 8 * mebibyte);
    this.leaseCapacity = Math.floor(share(1 / 4, 1024 * mebibyte) / leaseBytes);
  }

  /** Counts a self-limiting component's memory against the total. `usedBytes` is called often and must be cheap. */
  track(name: string, usedBytes: () => number): void {
    this.total.track(usedBytes);
    this.#usage.set(name, usedBytes);
  }

  /** Returns the number of client connections that the budget allows. */
  maxConnections(isTls: boolean): number {
    return Math.floor((this.total.maxBytes * connectionsShare) / (isTls ? connectionBytes.tls : connectionBytes.plain));
  }

  /** Counts the memory of client connections. Their counts are read often and must be cheap. */
  trackConnections(listener: ConnectionCounts, isTls: boolean): void {
    if (isTls) this.#tlsListener = listener;
    const count = (): number => listener.connectionCount;
    const bytesEach = isTls ? connectionBytes.tls : connectionBytes.plain;
    const maxGrowthBytes = Math.min(runtimeGrowth.maxBytes, this.total.maxBytes * 0.4);
    this.track("connections", () => count() * bytesEach + Math.min(count() * runtimeGrowth.bytesEach, maxGrowthBytes));
  }

  /** Counts the memory of leases, up to their share: those of a trusted client have no limit, and must not starve its requests. */
  trackLeases(count: () => number): void {
    this.track("leases", () => Math.min(count(), this.leaseCapacity) * leaseBytes);
  }

  /** Returns how much of each resource a user may hold, on a member that accepts `maxConnections`. */
  shareLimits(maxConnections: number): ShareLimits {
    const { headers, receive, requests, sendQuota } = this.transportPools;
    const partOf = (capacity: number) => (fraction: number) => Math.floor(capacity * fraction);
    // A pool cannot reach its limit while other pools have taken the total, so a share is a part of what it can reach.
    const partOfPool = (pool: MemoryBudget, minBytes: number) => (fraction: number) => {
      const capacityBytes = pool.usedBytes + pool.availableBytes;
      return Math.max(minBytes, Math.floor(capacityBytes * fraction));
    };
    return {
      connections: (fraction) =>
        Math.max(Math.min(minSharedConnections, Math.floor(maxConnections / 2)), Math.floor(maxConnections * fraction)),
      streams: partOf(headers.maxBytes),
      receive_buffers: partOfPool(receive, this.#maxMessageBytes),
      requests: partOfPool(requests, this.#maxMessageBytes),
      small_responses: partOfPool(sendQuota.small, mebibyte),
      large_responses: partOfPool(sendQuota.large, mebibyte),
      watchers: partOf(this.watchLimits.maxWatchersBytes),
      watch_events: partOfPool(this.watchPool, mebibyte),
      waiters: partOf(this.total.maxBytes / 8 / waiterBytes),
      waiter_requests: partOf(this.waitingCallsBytes),
    };
  }

  /**
   * Returns how much of the pools for requests a user may borrow beyond its share. A request cannot wait for memory, and a
   * share holds only one or two large ones. `keptFraction` of each pool stays free.
   */
  lendableBytes(keptFraction: number): LendableAmounts {
    const { receive, requests } = this.transportPools;
    const lendableOf = (pool: MemoryBudget) => (): number => {
      const { usedBytes, availableBytes } = pool;
      return availableBytes - (usedBytes + availableBytes) * keptFraction;
    };
    return { receive_buffers: lendableOf(receive), requests: lendableOf(requests) };
  }

  /** The total of native memory that closed connections have left to the garbage collector so far. */
  get nativeGarbageBytes(): number {
    return (this.#tlsListener?.closedCount ?? 0) * closedTlsConnectionBytes;
  }

  /** Bytes in use, by pool name. */
  usage(): [name: string, bytes: number][] {
    return [...this.#usage].map(([name, usedBytes]) => [name, usedBytes()]);
  }
}
