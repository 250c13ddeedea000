// Zone-aware endpoint selection.

/** The caller's location, used to prefer nearby instances. */
export interface Locality {
  /** The caller's zone, or several zones in order of preference. */
  readonly zone: string | readonly string[];
}

interface Located {
  readonly zone: string | undefined;
  readonly weight: number;
}

export const zonesOf = ({ zone }: Locality): readonly string[] => (typeof zone === "string" ? [zone] : zone);

/** Returns the instances of the nearest zone that has one with a positive weight, or all instances if no zone has. */
export function nearest<T extends Located>(instances: readonly T[], near: Locality | undefined): readonly T[] {
  for (const name of near === undefined ? [] : zonesOf(near)) {
    const there = instances.filter(({ zone }) => zone === name);
    if (there.some(({ weight }) => weight > 0)) return there;
  }
  return instances;
}

/** Groups instances by preference, nearest zone first. Instances outside the preferred zones come last. */
export function byLocality<T extends Located>(
  instances: readonly T[],
  near: Locality | undefined,
): readonly (readonly T[])[] {
  const groups: (readonly T[])[] = [];
  let rest = instances;
  while (rest.length > 0) {
    const group = nearest(rest, near);
    groups.push(group);
    const grouped = new Set(group);
    rest = rest.filter((instance) => !grouped.has(instance));
  }
  return groups;
}
