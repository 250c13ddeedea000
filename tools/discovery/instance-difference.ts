// Compares two lists of a service's instances, so that an index over them processes only those that changed.
import type { Instance } from "./instance.ts";

/** An updated instance is in both lists. */
export interface InstanceDifference {
  readonly removed: readonly Instance[];
  readonly added: readonly Instance[];
}

/** Both lists are sorted by ID, and so are the results. An unchanged instance is the same object in both. */
export function differenceOf(before: readonly Instance[], after: readonly Instance[]): InstanceDifference {
  const removed: Instance[] = [];
  const added: Instance[] = [];
  let position = 0;
  for (const instance of after) {
    while (position < before.length && before[position] !== instance && before[position]!.id <= instance.id)
      removed.push(before[position++]!);
    if (before[position] === instance) position++;
    else added.push(instance);
  }
  return { removed: removed.concat(before.slice(position)), added };
}
