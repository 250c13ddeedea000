// Randomness for the SDK and the recipes: jitter and unique IDs. They draw only from their client's source, so that one
// seed reproduces a simulated run. Key material does not come from here.
import { randomBytes } from "node:crypto";

/** A source of random values. */
export interface Random {
  /** Returns a number in [0, 1). */
  next(): number;
  /** Returns `count` random bytes. IDs are made from them, so no two clients may return the same sequence. */
  bytes(count: number): Buffer;
}

const poolBytes = 4096;
let pool: Buffer = Buffer.alloc(0);

export const systemRandom: Random = {
  next: () => Math.random(),
  bytes(count) {
    // One call of `randomBytes` costs microseconds whatever its size, and every lock or queue item needs an ID.
    if (pool.length < count) pool = randomBytes(Math.max(poolBytes, count));
    const bytes = pool.subarray(0, count);
    pool = pool.subarray(count);
    return bytes;
  },
};

/** Returns a version 4 UUID (RFC 9562). */
export function randomUuid(random: Random): string {
  const bytes = random.bytes(16);
  bytes[6] = (bytes[6]! & 0x0f) | 0x40;
  bytes[8] = (bytes[8]! & 0x3f) | 0x80;
  return bytes.toString("hex").replace(/^(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-");
}
