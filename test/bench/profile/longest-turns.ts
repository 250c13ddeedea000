// Finds the callbacks that blocked the event loop longest in a V8 CPU profile. Consecutive callbacks of the same kind
// without idle time between them appear as one.
import { type CpuProfile, functionOf, type SelfTime } from "./cpu-profile.ts";

export interface Turn {
  readonly micros: number;
  /** The entry callback, such as `processTimers`, `processImmediate` or `onStreamRead`. */
  readonly start: string;
  /** Inclusive time by function, in descending order. */
  readonly inclusive: readonly SelfTime[];
}

type ProfileNode = CpuProfile["nodes"][number];

interface Stretch {
  readonly top: ProfileNode;
  micros: number;
  readonly microsOf: Map<ProfileNode, number>;
}

/** V8's pseudo-functions. `(idle)` ends a turn; the others may occur within one. */
const idle = "(idle)";
const besides: readonly string[] = ["(program)", "(garbage collector)"];

/** Returns the `count` longest turns, in descending order. `root` is stripped from paths. */
export function longestTurns(profile: CpuProfile, root: string, count: number): readonly Turn[] {
  return stretchesOf(profile)
    .sort((a, b) => b.micros - a.micros)
    .slice(0, count)
    .map(({ top, micros, microsOf }) => ({
      micros,
      start: functionOf(top, root).name,
      inclusive: inclusiveTimes(microsOf, stacksOf(profile), root),
    }));
}

function stretchesOf(profile: CpuProfile): Stretch[] {
  const stackOf = stacksOf(profile);
  const stretches: Stretch[] = [];
  let current: Stretch | undefined;
  for (const [i, id] of profile.samples.entries()) {
    const stack = stackOf(id);
    // Skip the root node.
    const top = stack[1] ?? stack[0]!;
    const { functionName } = top.callFrame;
    if (functionName === idle) current = undefined;
    else if (!besides.includes(functionName) && current?.top !== top) {
      current = { top, micros: 0, microsOf: new Map() };
      stretches.push(current);
    }
    if (current === undefined) continue;
    const micros = Math.max(0, profile.timeDeltas[i] ?? 0);
    const leaf = stack.at(-1)!;
    current.micros += micros;
    current.microsOf.set(leaf, (current.microsOf.get(leaf) ?? 0) + micros);
  }
  return stretches;
}

/** Returns a function that maps a node to its call stack, root first. */
function stacksOf({ nodes }: CpuProfile): (id: number) => readonly ProfileNode[] {
  const nodeOf = new Map(nodes.map((node) => [node.id, node]));
  const callerOf = new Map(nodes.flatMap((node) => (node.children ?? []).map((child) => [child, node.id] as const)));
  return (id) => {
    const stack: ProfileNode[] = [];
    for (let at: number | undefined = id; at !== undefined; at = callerOf.get(at)) stack.push(nodeOf.get(at)!);
    return stack.reverse();
  };
}

function inclusiveTimes(
  microsOf: ReadonlyMap<ProfileNode, number>,
  stackOf: (id: number) => readonly ProfileNode[],
  root: string,
): readonly SelfTime[] {
  const byFunction = new Map<string, SelfTime>();
  for (const [leaf, micros] of microsOf) {
    // Count recursive calls once.
    const seen = new Set<string>();
    for (const node of stackOf(leaf.id).slice(2)) {
      const { name, place } = functionOf(node, root);
      const key = `${name} ${place}`;
      if (seen.has(key)) continue;
      seen.add(key);
      byFunction.set(key, { name, place, micros: micros + (byFunction.get(key)?.micros ?? 0) });
    }
  }
  return [...byFunction.values()].sort((a, b) => b.micros - a.micros);
}
