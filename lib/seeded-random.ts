// A seeded pseudorandom number generator, which makes the server and its tests reproducible. Not cryptographically
// secure.

export interface SeededRandom {
  /** Returns a number in [0, 1). */
  next(): number;
  /** Returns an integer in [0, boundExclusive). `boundExclusive` must be at least 1. */
  below(boundExclusive: number): number;
  /** Returns an independent generator derived from the seed and `label`. Drawing from it does not advance this one. */
  fork(label: string): SeededRandom;
}

/** Creates a deterministic xoshiro128** generator, seeded with splitmix32. */
export function createRandom(seed: number): SeededRandom {
  let mix = seed >>> 0;
  const splitmix = (): number => {
    mix = (mix + 0x9e3779b9) >>> 0;
    let z = mix;
    z = Math.imul(z ^ (z >>> 16), 0x21f0aaad);
    z = Math.imul(z ^ (z >>> 15), 0x735a2d97);
    return (z ^ (z >>> 15)) >>> 0;
  };
  let a = splitmix();
  let b = splitmix();
  let c = splitmix();
  let d = splitmix();
  const rotate = (x: number, k: number): number => ((x << k) | (x >>> (32 - k))) >>> 0;

  const next32 = (): number => {
    const result = Math.imul(rotate(Math.imul(b, 5), 7), 9) >>> 0;
    const t = (b << 9) >>> 0;
    c = (c ^ a) >>> 0;
    d = (d ^ b) >>> 0;
    b = (b ^ c) >>> 0;
    a = (a ^ d) >>> 0;
    c = (c ^ t) >>> 0;
    d = rotate(d, 11);
    return result;
  };

  return {
    next: () => next32() / 0x1_0000_0000,
    below: (boundExclusive) => Math.floor((next32() / 0x1_0000_0000) * boundExclusive),
    fork(label) {
      let hash = 0x811c9dc5;
      for (let i = 0; i < label.length; i++) hash = Math.imul(hash ^ label.charCodeAt(i), 0x01000193);
      return createRandom((hash ^ seed) >>> 0);
    },
  };
}
