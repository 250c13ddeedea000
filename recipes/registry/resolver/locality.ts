// The rule that divides calls between zones. Resolvers, calls by name, the grpc-js resolver and xDS all use it.
//
// An instance that has left is not listed anywhere, so the other zones serve as the measure of a zone's full capacity.
// The rule therefore needs no history, and a client that starts after a loss agrees with those that saw it.

interface Located {
  readonly zone: string | undefined;
  readonly weight: number;
}

/** The instances of one preferred zone, or all instances outside the preferred zones. */
export interface ZoneGroup<T> {
  /** `undefined` for the instances outside the preferred zones. */
  readonly zone: string | undefined;
  readonly instances: readonly T[];
  /** The group's share of the calls. The shares of all groups add up to 1. A group with 0 is only a fallback. */
  readonly share: number;
}

/** How much more than their usual load a zone's instances take before calls spill over. This is Envoy's default. */
const overprovisioningFactor = 1.4;
/** A smaller share is a floating-point error. */
const minShare = 1e-9;

/**
 * Groups instances by preference, nearest zone first. A zone's capacity is the sum of its weights. Each preferred zone
 * takes up to `1.4 * capacity / average capacity of the other zones` of the calls, and passes the rest on.
 *
 * Instances of weight 0 are omitted. If all have weight 0, they form one group.
 */
export function groupByZone<T extends Located>(all: readonly T[], zones: readonly string[]): readonly ZoneGroup<T>[] {
  if (all.length === 0) return [];
  const weighted = all.filter(({ weight }) => weight > 0);
  if (weighted.length === 0) return [{ zone: undefined, instances: all, share: 1 }];
  // Instances without a zone may be spread over many, so their number says nothing about the size of one.
  const capacities = capacitiesOf(weighted.filter(({ zone }) => zone !== undefined));
  const total = capacities.values().reduce((sum, capacity) => sum + capacity, 0);
  const preferred = [...new Set(zones)].filter((zone) => capacities.has(zone));
  const shares = sharesOf(
    preferred.map((zone) => capacities.get(zone)!),
    total,
    capacities.size,
  );
  const groups = [...preferred, undefined].map((zone, index) => ({
    zone,
    instances: weighted.filter((instance) => groupOf(instance, zones) === zone),
    share: shares[index]!,
  }));
  return groups.filter(({ instances }) => instances.length > 0);
}

const groupOf = ({ zone }: Located, zones: readonly string[]): string | undefined =>
  zone !== undefined && zones.includes(zone) ? zone : undefined;

/**
 * Returns the share of each preferred zone, followed by that of all other instances.
 *
 * @param preferred The capacities of the preferred zones, nearest first; 0 for one without instances.
 * @param total The capacity of all `zoneCount` zones that have instances.
 */
export function sharesOf(preferred: readonly number[], total: number, zoneCount: number): readonly number[] {
  let remaining = 1;
  const shares = preferred.map((capacity) => {
    if (capacity === 0) return 0;
    const average = zoneCount === 1 ? capacity : (total - capacity) / (zoneCount - 1);
    const limit = (overprovisioningFactor * capacity) / average;
    // The limit of the largest zone is above 1, so nothing remains if all zones are preferred.
    const share = limit > remaining - minShare ? remaining : limit;
    remaining -= share;
    return share;
  });
  shares.push(remaining);
  return shares;
}

/** Returns a group's instances with their shares of all calls as weights, for balancers that know only weights. */
export function weighByShare<T extends Located>({ instances, share }: ZoneGroup<T>): readonly T[] {
  // No other group gets calls, so the weights already have the right ratios.
  if (share === 1 || share === 0) return instances;
  const unit = maxWeightOf(instances);
  const capacity = instances.reduce((sum, { weight }) => sum + inUnits(weight, unit), 0);
  return instances.map((instance) => ({ ...instance, weight: (share * inUnits(instance.weight, unit)) / capacity }));
}

/** The unit is the largest weight, so that no sum overflows. */
function capacitiesOf(instances: readonly Located[]): ReadonlyMap<string | undefined, number> {
  const unit = maxWeightOf(instances);
  const capacities = new Map<string | undefined, number>();
  for (const { zone, weight } of instances) capacities.set(zone, (capacities.get(zone) ?? 0) + inUnits(weight, unit));
  return capacities;
}

const maxWeightOf = (instances: readonly Located[]): number =>
  instances.reduce((max, { weight }) => Math.max(max, weight), 0);

/** The largest weight can be infinite, as the sum of several processes at one address. */
const inUnits = (weight: number, unit: number): number => (weight === unit ? 1 : weight / unit);
