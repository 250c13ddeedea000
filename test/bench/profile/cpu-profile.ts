// Computes self time by function and by module from a V8 CPU profile.

/** The parts of V8's format that are used here. */
export interface CpuProfile {
  readonly nodes: readonly {
    readonly id: number;
    readonly callFrame: { readonly functionName: string; readonly url: string; readonly lineNumber: number };
    /** The IDs of the callees, if any. */
    readonly children?: readonly number[];
  }[];
  readonly samples: readonly number[];
  /** Microseconds since the previous sample. */
  readonly timeDeltas: readonly number[];
}

export interface SelfTime {
  readonly name: string;
  /** A path relative to the repository, `node:...`, or empty for V8 internals. */
  readonly place: string;
  readonly micros: number;
}

/** Returns each function's self time, in descending order. `root` is stripped from paths. */
export function selfTimes(profile: CpuProfile, root: string): readonly SelfTime[] {
  const microsOf = new Map<number, number>();
  for (const [i, id] of profile.samples.entries()) {
    microsOf.set(id, (microsOf.get(id) ?? 0) + Math.max(0, profile.timeDeltas[i] ?? 0));
  }
  const byFunction = new Map<string, SelfTime>();
  for (const node of profile.nodes) {
    const { id, callFrame } = node;
    const micros = microsOf.get(id) ?? 0;
    // Skip the profiler's own inspector messages.
    if (micros === 0 || (callFrame.functionName === "dispatch" && callFrame.url === "")) continue;
    const { name, place } = functionOf(node, root);
    const key = `${name} ${place}`;
    byFunction.set(key, { name, place, micros: micros + (byFunction.get(key)?.micros ?? 0) });
  }
  return [...byFunction.values()].sort((a, b) => b.micros - a.micros);
}

/** Returns the name and location of a node's function. `root` is stripped from paths. */
export function functionOf(
  { callFrame }: CpuProfile["nodes"][number],
  root: string,
): { readonly name: string; readonly place: string } {
  const path = pathOf(callFrame.url, root);
  return {
    name: callFrame.functionName === "" ? "(anonymous)" : callFrame.functionName,
    place: path === "" ? "" : `${path}:${callFrame.lineNumber + 1}`,
  };
}

function pathOf(url: string, root: string): string {
  const path = url.replace(/^file:\/\//, "");
  return path.startsWith(`${root}/`) ? path.slice(root.length + 1) : path;
}

/**
 * Groups self time by module, such as `server/wal`, `node_modules/lmdb`, `node` or `(garbage collector)`, in descending
 * order.
 */
export function selfTimesByPart(times: readonly SelfTime[]): readonly SelfTime[] {
  const byPart = new Map<string, number>();
  for (const { name, place, micros } of times) {
    const part = partOf(name, place);
    byPart.set(part, (byPart.get(part) ?? 0) + micros);
  }
  return [...byPart].map(([name, micros]) => ({ name, place: "", micros })).sort((a, b) => b.micros - a.micros);
}

function partOf(name: string, place: string): string {
  if (place === "") return name.startsWith("(") ? name : "native";
  if (place.startsWith("node:")) return "node";
  const packageName = /node_modules\/((?:@[^/]+\/)?[^/]+)/.exec(place)?.[1];
  if (packageName !== undefined) return `node_modules/${packageName}`;
  return place
    .replace(/^dist\//, "")
    .split("/")
    .slice(0, 2)
    .join("/");
}
