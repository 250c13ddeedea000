// Divides a member's memory budget among its buffers, caches and responses. See docs/operations/memory.md.
//
// Every pool has its own limit and also draws from one shared total. The limits add up to more than the total, so that
// one kind of load can use what the others leave free. The pools that every request needs keep a minimum, which comes
// out of the reserve when the others have taken the total.

import type { ReplicaMemory } from "../core/replica/options.ts";
import { type WatchLimits, watchLimitsDefault } from "../core/watch/watch-stream.ts";
import { MemoryBudget } from "../lib/memory-budget.ts";
import { defaultLimits, type TransportLimits } from "../transport/limits.ts";
import type { TransportPools } from "../transport/pools.ts";
import { ServerSendQuota } from "../transport/send-quota.ts";

const mebibyte = 1024 * 1024;

/** With a smaller budget, the runtime's overhead leaves too little memory for requests. */
export const minMemoryBudgetBytes = 128 * mebibyte;

/** Approximate memory of a connection with one watch or keepalive stream, without buffered messages. */
const connectionBytes = { plain: 20 * 1024, tls: 32 * 1024 } as const;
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

export class MemberMemory {
  readonly budgetBytes: number;
  /** The total shared by all pools: the budget minus a reserve for Node.js, its threads and uncollected garbage. */
  readonly total: MemoryBudget;
  readonly transportPools: TransportPools;
  readonly transportLimits: Pick<TransportLimits, "maxConnections" | "maxReceiveBufferBytes" | "maxSendBufferBytes">;
  readonly watchPool: MemoryBudget;
  readonly watchLimits: WatchLimits;
  readonly replica: ReplicaMemory;
  /** The part of the pools for requests that waiting Lock and Campaign calls may hold. */
  readonly waitingCallsBytes: number;
  readonly walCacheBytes: number;
  /** The number of leases that users without the root role share. */
  readonly leaseCapacity: number;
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
    this.total = new MemoryBudget(totalBytes);
    const largeResponses = pool("large_responses", share(3 / 4, 2048 * mebibyte), share(1 / 12, 256 * mebibyte));
    this.transportPools = {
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
      maxConnections: Math.floor(totalBytes / connectionBytes.tls),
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

  /** Counts the memory of client connections. `count` is called often and must be cheap. */
  trackConnections(count: () => number, isTls: boolean): void {
    const bytesEach = isTls ? connectionBytes.tls : connectionBytes.plain;
    const maxGrowthBytes = Math.min(runtimeGrowth.maxBytes, this.total.maxBytes * 0.4);
    this.track("connections", () => count() * bytesEach + Math.min(count() * runtimeGrowth.bytesEach, maxGrowthBytes));
  }

  /** Counts the memory of leases, up to their share: those of a trusted client have no limit, and must not starve its requests. */
  trackLeases(count: () => number): void {
    this.track("leases", () => Math.min(count(), this.leaseCapacity) * leaseBytes);
  }

  /** Bytes in use, by pool name. */
  usage(): [name: string, bytes: number][] {
    return [...this.#usage].map(([name, usedBytes]) => [name, usedBytes()]);
  }
}
