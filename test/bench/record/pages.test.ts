import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { pagePaths, updatePage, verdictOf } from "./pages.ts";

function verdict(quorateMs: number[], etcdMs: number[]): string {
  const samples = { "plain/get/quorate/value": quorateMs, "plain/get/etcd/value": etcdMs };
  return verdictOf({ machine: "", servers: {}, samples }, "get");
}

test("a server is faster only if the medians differ clearly and the runs do not overlap", () => {
  assert.equal(verdict([1, 1, 1.5], [2, 2, 2]), "faster");
  assert.equal(verdict([2, 2, 2], [1, 1, 1.5]), "slower");
  assert.equal(verdict([1, 1, 3], [2, 2, 2]), "similar");
  assert.equal(verdict([1.9], [2]), "similar");
  assert.throws(() => verdict([1], []), /has no samples/);
});

test("the README and the docs show the recorded figures", () => {
  for (const path of pagePaths) {
    const page = readFileSync(path, "utf8");
    assert.match(page, /<!-- generated: /, path);
    assert.equal(page, updatePage(page), `${path} is stale; run npm run bench -- record --pages-only`);
  }
});
