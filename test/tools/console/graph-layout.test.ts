import assert from "node:assert/strict";
import { test } from "node:test";
import { createRandom } from "../../../lib/seeded-random.ts";
import { layOut } from "../../../tools/console/app/lib/graph-layout.ts";
import { searchSeed } from "../../support/seed.ts";

test("each node has a place of its own, and without a cycle every edge leads to the right", () => {
  const random = createRandom(searchSeed());
  for (let round = 0; round < 500; round++) {
    const pairs = Array.from({ length: 1 + random.below(20) }, () => [random.below(8), random.below(8)] as const);
    const isAcyclic = round % 2 === 0;
    const edges = pairs
      .filter(([from, to]) => !isAcyclic || from > to)
      .map(([from, to]) => [`${from}`, `${to}`] as const);
    const places = layOut(edges);
    assert.equal(
      new Set([...places.values()].map(({ column, row }) => `${column}/${row}`)).size,
      new Set(edges.flat()).size,
    );
    if (isAcyclic) for (const [from, to] of edges) assert(places.get(from)!.column < places.get(to)!.column);
  }
});
