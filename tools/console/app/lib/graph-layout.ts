// Arranges a directed graph in columns, so that its edges lead from left to right unless they close a cycle.

export interface Place {
  readonly column: number;
  readonly row: number;
}

/** Returns the place of each node. The nodes of a column are ordered by the rows of their sources, which avoids most crossings. */
export function layOut(edges: readonly (readonly [from: string, to: string])[]): ReadonlyMap<string, Place> {
  const sources = new Map(
    edges
      .flat()
      .sort()
      .map((name) => [name, [] as string[]]),
  );
  for (const [from, to] of edges) sources.get(to)!.push(from);
  const columns = new Map<string, number>();
  const columnOf = (name: string): number => {
    if (!columns.has(name)) {
      // An edge that leads back to this node is ignored.
      columns.set(name, -1);
      columns.set(name, 1 + Math.max(-1, ...sources.get(name)!.map(columnOf)));
    }
    return columns.get(name)!;
  };
  const byColumn: string[][] = [];
  for (const name of sources.keys()) (byColumn[columnOf(name)] ??= []).push(name);
  const places = new Map<string, Place>();
  const pullOf = (name: string): number => {
    const rows = sources.get(name)!.flatMap((source) => places.get(source)?.row ?? []);
    return rows.reduce((sum, row) => sum + row / rows.length, 0);
  };
  for (const [column, names] of byColumn.entries())
    for (const [row, name] of names.sort((a, b) => pullOf(a) - pullOf(b)).entries()) places.set(name, { column, row });
  return places;
}
