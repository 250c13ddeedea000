// Tests how the realistic benchmark merges, judges and publishes its results.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { tempDir } from "../../support/temp-dir.ts";
import { renderChart } from "./chart.ts";
import { publishedPaths, updatePage, verdictOf } from "./page.ts";
import { type Results, readResults, saveResults } from "./results.ts";
import { rows } from "./rows.ts";

const resultsOf = (samples: Results["samples"]): Results => ({ machine: "", servers: {}, samples });
const verdict = (name: string, samples: Results["samples"]): string =>
  verdictOf(resultsOf(samples), "plain", rows.find((row) => row.name === name)!);

test("a target is met only if the medians satisfy all its conditions", () => {
  const times = { "plain/get/quorate/value": [1, 1, 90], "plain/get/etcd/value": [2, 2, 2] };
  const cpu = (etcdMs: number) => ({ "plain/get/quorate/cpuMs": [1], "plain/get/etcd/cpuMs": [etcdMs] });
  assert.equal(verdict("get", { ...times, ...cpu(3) }), "met");
  assert.equal(verdict("get", { ...times, ...cpu(2.9) }), "missed");
  assert.equal(verdict("get", { ...times, ...cpu(3), "plain/get/etcd/value": [1.9] }), "missed");
  assert.equal(verdict("get", times), "not measured");
});

test("saving replaces the series that were measured again and keeps the others", (t) => {
  const path = join(tempDir(t), "results.recorded.json");
  saveResults(path, resultsOf({ kept: [1, 2], replaced: [3, 4] }));
  saveResults(path, resultsOf({ replaced: [5], added: [6] }));
  assert.deepEqual(readResults(path).samples, { added: [6], kept: [1, 2], replaced: [5] });
});

test("docs/benchmarks.md and its chart show the committed results", () => {
  const results = readResults(publishedPaths.results);
  const page = readFileSync(publishedPaths.page, "utf8");
  const remedy = "run npm run bench -- realistic --publish test/bench/realistic/results.recorded.json";
  assert.equal(page, updatePage(page, results), remedy);
  assert.equal(readFileSync(publishedPaths.chart, "utf8"), renderChart(results), remedy);
  for (const { title } of rows) assert(page.includes(`| ${title} |`), title);
});
