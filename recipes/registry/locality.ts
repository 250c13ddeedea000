// Which instances a caller prefers because they are close to it.

/** Where the caller is. */
export interface Locality {
  /** Its zone, or several, the nearest first. */
  readonly zone: string | readonly string[];
}

interface Located {
  readonly zone: string | undefined;
  readonly weight: number;
}

export const zonesOf = ({ zone }: Locality): readonly string[] => (typeof zone === "string" ? [zone] : zone);

/**
 * Those of the nearest zone that has somebody left; where none has, all. An instance of weight 0 wants no calls, so it alone
 * does not hold a caller in its zone.
 */
export function nearest<T extends Located>(instances: readonly T[], near: Locality | undefined): readonly T[] {
  for (const name of near === undefined ? [] : zonesOf(near)) {
    const there = instances.filter(({ zone }) => zone === name);
    if (there.some(({ weight }) => weight > 0)) return there;
  }
  return instances;
}

/** All of them in groups, the nearest first; those of no named zone come last. */
export function byNearness<T extends Located>(
  instances: readonly T[],
  near: Locality | undefined,
): readonly (readonly T[])[] {
  const groups: (readonly T[])[] = [];
  let rest = instances;
  while (rest.length > 0) {
    const group = nearest(rest, near);
    groups.push(group);
    rest = rest.filter((instance) => !group.includes(instance));
  }
  return groups;
}
