import assert from "node:assert/strict";
import { test } from "node:test";
import { addFigures, type Results } from "../realistic/results.ts";
import { row } from "./bench.ts";
import { featureTable } from "./report.ts";

test("a row shows its growth, and its ratios to the fastest peer and to the baseline", () => {
  const results: Results = { machine: "", servers: { baseline: "" }, samples: {} };
  const times = { Quorate: [2, 40], etcd: [1, 90], Consul: [4, 20], baseline: [6, 80] } as const;
  for (const [server, [usual, large]] of Object.entries(times))
    addFigures(results, { mode: "plain", row: "list", server }, { usual, large });
  assert.deepEqual(featureTable(results, [row("list", "list N keys", 100, async () => 0)]).lines, [
    ["list N keys", "100 / 1,000", "2.00 / 40.0", "20.00x", "Consul 4.00 / 20.0", "2.00x, 0.50x", "3.00x, 2.00x"],
  ]);
});
