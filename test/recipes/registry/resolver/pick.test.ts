// Unit tests of the load-balancing strategies and of outlier detection.
// After an ejection, an instance gets one probe at a time, because a frozen one takes a whole timeout to fail again.
import assert from "node:assert/strict";
import { test } from "node:test";
import { systemRandom } from "../../../../lib/random.ts";
import { isUsable, OutlierDetector, type Verdict } from "../../../../recipes/registry/resolver/outlier-detection.ts";
import type { PickCandidate } from "../../../../recipes/registry/resolver/pool.ts";
import { type ListStrategy, listStrategy } from "./list-strategy.ts";

const candidate = (key: string, weight = 1, pending = 0): PickCandidate => ({ key, weight, pending });

/** How often each was chosen. */
function tally(strategy: ListStrategy, candidates: readonly PickCandidate[], times: number): Record<string, number> {
  const counts: Record<string, number> = Object.fromEntries(candidates.map(({ key }) => [key, 0]));
  for (let index = 0; index < times; index++) counts[strategy(candidates, undefined, systemRandom).key]! += 1;
  return counts;
}

test("round robin: each in turn, also when the list changes under it", () => {
  const strategy = listStrategy("roundRobin");
  const three = [candidate("a"), candidate("b"), candidate("c")];
  assert.deepEqual(tally(strategy, three, 9), { a: 3, b: 3, c: 3 });
  assert.deepEqual(tally(strategy, three.slice(0, 2), 4), { a: 2, b: 2 });
  assert.deepEqual(tally(strategy, [candidate("a")], 3), { a: 3 });
});

test("random: each is reached", () => {
  const counts = tally(listStrategy("random"), [candidate("a"), candidate("b"), candidate("c")], 600);
  for (const count of Object.values(counts)) assert(count > 100);
});

test("leastPending picks the lower of two loads per weight and rotates among ties", () => {
  const strategy = listStrategy("leastPending");
  const busy = [candidate("a", 1, 3), candidate("b", 1, 1), candidate("c", 1, 2)];
  const { a, b, c } = tally(strategy, busy, 900);
  assert(a === 0 && b! > 500 && c! > 200, `${a}, ${b} and ${c}`);
  // Three calls on a weight of ten are less than one on a weight of one.
  assert.equal(strategy([candidate("big", 10, 3), candidate("small", 1, 1)], undefined, systemRandom).key, "big");
  assert.deepEqual(tally(strategy, [candidate("a"), candidate("b")], 4), { a: 2, b: 2 });
});

test("weighted: in exact proportion, and evenly spread", () => {
  const strategy = listStrategy("weighted");
  const three = [candidate("a", 5), candidate("b", 1), candidate("c", 1)];
  const order = Array.from({ length: 7 }, () => strategy(three, undefined, systemRandom).key).join("");
  assert.match(order.repeat(2), /aa(baaac|caaab)/, "the cycle may begin anywhere");
  assert.deepEqual(tally(strategy, three, 70), { a: 50, b: 10, c: 10 });
  // Endpoint churn must not leak state or skew the shares.
  for (let index = 0; index < 1000; index++)
    strategy([candidate(`x${index}`), candidate("a", 5)], undefined, systemRandom);
  const counts = tally(strategy, [candidate("a", 5), candidate("b", 1)], 60);
  assert(counts["a"]! >= 45 && counts["b"]! >= 5, JSON.stringify(counts));
});

test("sticky is stable per affinity, remaps minimally and honors weights", () => {
  const strategy = listStrategy("consistentHash");
  const list = ["a", "b", "c", "d"].map((key) => candidate(key));
  const names = Array.from({ length: 400 }, (_, index) => `customer-${index}`);
  const before = new Map(names.map((name) => [name, strategy(list, name, systemRandom).key]));
  for (const name of names) assert.equal(strategy([...list].reverse(), name, systemRandom).key, before.get(name));
  const without = list.filter(({ key }) => key !== "b");
  for (const name of names) {
    const now = strategy(without, name, systemRandom).key;
    if (before.get(name) !== "b") assert.equal(now, before.get(name));
    else assert.notEqual(now, "b");
  }
  const shares = new Set(before.values());
  assert.equal(shares.size, 4);
  const heavy = names.filter(
    (name) => strategy([candidate("x", 9), candidate("y", 1)], name, systemRandom).key === "x",
  ).length;
  assert(heavy > 320 && heavy < 395, String(heavy));
});

function createDetector(names: string) {
  const detector = new OutlierDetector({ duration: 100, maxDuration: 1000 }, systemRandom);
  const usable = (nowMs: number): string => {
    const counts = { healthy: 0, failing: 0, unreachable: 0 };
    for (const name of names) counts[detector.healthOf(name, nowMs)] += 1;
    return [...names].filter((name) => isUsable(detector.healthOf(name, nowMs), detector.usable(counts))).join("");
  };
  const call = (name: string, verdict: Verdict, startMs: number, endMs = startMs): void => {
    detector.begin(name, startMs);
    detector.end(name, verdict, startMs, endMs);
  };
  return { detector, usable, call };
}

test("calls that fail together advance the backoff by one step, and each failed probe by another", () => {
  const { usable, call } = createDetector("ab");
  for (let index = 0; index < 24; index++) call("a", "failure", 0, 10);
  assert.deepEqual([usable(89), usable(131)], ["b", "ab"]);
  call("a", "failure", 5, 500);
  assert.equal(usable(500), "ab", "a late failure of the same incident");
  call("a", "failure", 1000);
  assert.deepEqual([usable(1159), usable(1241)], ["b", "ab"]);
  for (let round = 1; round <= 10; round++) call("a", "failure", round * 10_000);
  assert.deepEqual([usable(100_799), usable(101_201)], ["b", "ab"]);
});

test("an ejected instance gets one probe at a time, and only a later call's success restores it", () => {
  const { detector, usable, call } = createDetector("ab");
  call("a", "unreachable", 5, 10);
  call("a", "success", 0, 20);
  assert.equal(usable(20), "b");
  detector.begin("a", 200);
  assert.deepEqual([usable(201), usable(1201)], ["b", "ab"], "a probe that never ends is given up");
  detector.end("a", undefined, 200, 300);
  assert.equal(usable(300), "ab");
  call("a", "success", 400);
  detector.begin("a", 401);
  assert.equal(usable(402), "ab");
});

test("only five failures in a row eject an instance", () => {
  const { usable, call } = createDetector("ab");
  for (const verdict of ["failure", "failure", "failure", "failure", "success"] as const) call("a", verdict, 0);
  for (let index = 0; index < 4; index++) call("a", "failure", 0);
  assert.equal(usable(1), "ab");
  call("a", "failure", 0);
  assert.equal(usable(1), "b");
});

test("the ejection cap does not apply to unreachable instances, and some instance is always usable", () => {
  const { detector, usable, call } = createDetector("abcd");
  for (const name of "ab".repeat(5)) call(name, "failure", 0);
  assert.equal(usable(10), "cd");
  for (const name of "cd".repeat(5)) call(name, "failure", 0);
  assert.equal(usable(10), "abcd");
  for (const name of "bcd") call(name, "unreachable", 10);
  assert.equal(usable(11), "a");
  call("a", "unreachable", 11);
  assert.equal(usable(12), "abcd");
  detector.forget("d");
  assert.equal(usable(12), "d");
});
