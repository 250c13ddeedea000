// Weighted rendezvous hashing: each pair of an affinity and a key has a pseudorandom cost, and the lowest wins. The
// mapping depends only on the keys and weights, so all processes agree, and a change moves only the affinities that
// the changed endpoint gains or loses. Each text is hashed once, and a pair costs a few integer operations.

import { createHash } from "node:crypto";
import { type PickCandidate, type Pool, removeUnordered, type Seat } from "./pool.ts";

/** 60 bits of the hash of a text, in halves that V8 stores as small integers. */
export interface Seed {
  readonly high: number;
  readonly low: number;
}

export function seedOf(text: string): Seed {
  const digest = createHash("sha1").update(text).digest();
  return { high: digest.readInt32BE(0) >> 2, low: digest.readInt32BE(4) >> 2 };
}

export interface Hashed extends Seed {
  readonly key: string;
  /** 0 for one that is never picked. */
  readonly weight: number;
}

/** A bijection of 32-bit integers in which each input bit affects all output bits. The constants are MurmurHash3's. */
function mix(input: number): number {
  const first = Math.imul(input ^ (input >>> 16), 0x85ebca6b);
  const second = Math.imul(first ^ (first >>> 13), 0xc2b2ae35);
  return second ^ (second >>> 16);
}

/** Returns the item that `affinity` maps to. One with a positive weight must be left. */
export function rendezvous<T extends Hashed>(items: readonly T[], affinity: string, excluded: readonly T[] = []): T {
  // The prefix keeps an affinity that equals a key from canceling out its bits.
  const { high, low } = seedOf(`\0${affinity}`);
  let best: T | undefined;
  let bestCost = Number.POSITIVE_INFINITY;
  for (const item of items) {
    const uniform = ((mix(mix(high ^ item.high) ^ low ^ item.low) >>> 0) + 0.5) / 2 ** 32;
    // The cost is exponentially distributed, and above `uniform / weight`. That rules out most without a logarithm.
    if (uniform > bestCost * item.weight || item.weight === 0 || excluded.includes(item)) continue;
    const cost = -Math.log1p(-uniform) / item.weight;
    if (best === undefined || cost < bestCost || (cost === bestCost && item.key < best.key)) {
      best = item;
      bestCost = cost;
    }
  }
  return best!;
}

interface HashedSeat<C> extends Seat<C>, Hashed {
  index: number;
}

/** The same `affinity` maps to the same endpoint. */
export class HashPool<C extends PickCandidate> implements Pool<C> {
  readonly #seats: HashedSeat<C>[] = [];

  add(candidate: C): HashedSeat<C> {
    const { key, weight } = candidate;
    const { high, low } = seedOf(key);
    const seat = { candidate, key, weight, high, low, index: this.#seats.length };
    this.#seats.push(seat);
    return seat;
  }

  remove(seat: HashedSeat<C>): void {
    removeUnordered(this.#seats, seat);
  }

  pick(affinity: string | undefined, excluded: readonly HashedSeat<C>[]): HashedSeat<C> {
    return rendezvous(this.#seats, affinity ?? "", excluded);
  }
}
