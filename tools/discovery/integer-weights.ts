// Instance weights can be fractional, whereas SRV records and Consul have 16-bit integers, and xDS has 32-bit ones.

interface Weighted {
  readonly weight: number;
}

const maxWeight = 65_535;
/** Absorbs floating-point error, as in 1.1 * 100. */
const tolerance = 1e-9;

/**
 * Returns a function that converts the weights of `instances` to integers with the same ratios. Weights are multiplied
 * by `unit` and by the smallest power of ten that makes them whole. If that exceeds 16 bits, the largest weight becomes
 * 65,535. Only a weight of 0 becomes 0.
 */
export function integerWeights(instances: readonly Weighted[], unit: number): (instance: Weighted) => number {
  const maxScale = maxWeight / instances.reduce((max, { weight }) => Math.max(max, weight), 0);
  const isNearInteger = (value: number): boolean => Math.abs(value - Math.round(value)) <= tolerance * value;
  let power = 1;
  while (power * unit < maxScale && !instances.every(({ weight }) => isNearInteger(weight * power))) power *= 10;
  const scale = Math.min(power * unit, maxScale);
  return ({ weight }) => (weight === 0 ? 0 : Math.max(1, Math.min(maxWeight, Math.round(weight * scale))));
}
