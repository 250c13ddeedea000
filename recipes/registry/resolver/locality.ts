// Zone-aware endpoint selection.

interface Located {
  readonly zone: string | undefined;
  readonly weight: number;
}

/** Returns the instances of the nearest zone that has one with a positive weight, or all instances if no zone has. */
export function nearest<T extends Located>(instances: readonly T[], zones: readonly string[]): readonly T[] {
  for (const name of zones) {
    const there = instances.filter(({ zone }) => zone === name);
    if (there.some(({ weight }) => weight > 0)) return there;
  }
  return instances;
}

/** Groups instances by preference, nearest zone first. Instances outside the preferred zones come last. */
export function byLocality<T extends Located>(
  instances: readonly T[],
  zones: readonly string[],
): readonly (readonly T[])[] {
  const groups: (readonly T[])[] = [];
  let rest = instances;
  while (rest.length > 0) {
    const group = nearest(rest, zones);
    groups.push(group);
    const grouped = new Set(group);
    rest = rest.filter((instance) => !grouped.has(instance));
  }
  return groups;
}
