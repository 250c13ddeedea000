// Tests the comparison itself: it must detect any change, and an allowed difference must permit nothing else.
import assert from "node:assert/strict";
import { test } from "node:test";
import { seedFromEnvironment } from "../../support/seed.ts";
import { differenceOf } from "./allowed-differences.ts";
import { problemsOf } from "./compare.ts";
import type { Json } from "./normalise.ts";
import { oracle, recordedCase, referenceOf } from "./recorded.ts";
import type { CaseResults } from "./runner.ts";
import { caseName, groups } from "./table.ts";

/** A small seeded random number generator. */
function createPicker(seed: number): (below: number) => number {
  let state = seed >>> 0;
  return (below) => {
    state = (Math.imul(state, 1664525) + 1013904223) >>> 0;
    return Math.floor((state / 2 ** 32) * below);
  };
}

const isList = (value: Json): value is readonly Json[] => Array.isArray(value);

/** Returns a copy with one random nested change. */
function changed(value: Json, pick: (below: number) => number): Json {
  if (typeof value === "string") return `${value}x`;
  if (typeof value === "number") return value + 1;
  if (typeof value === "boolean") return !value;
  if (value === null) return 0;
  if (isList(value)) {
    if (value.length === 0) return ["x"];
    const at = pick(value.length);
    return value.map((item, index) => (index === at ? changed(item, pick) : item));
  }
  const entries = Object.entries(value);
  if (entries.length === 0) return { x: 1 };
  const at = pick(entries.length);
  return Object.fromEntries(entries.map(([key, item], index) => [key, index === at ? changed(item, pick) : item]));
}

const cases = groups.flatMap((group) => group.cases.map((item) => ({ name: caseName(group, item), item })));

test("any change to a response is detected", (t) => {
  const seed = seedFromEnvironment();
  t.diagnostic(`seed ${seed}`);
  const pick = createPicker(seed);
  let changes = 0;
  for (const { name, item } of cases) {
    const line = referenceOf(name);
    const recorded = recordedCase(line, name);
    assert(recorded !== undefined, name);
    const { answers, end }: CaseResults = recorded;
    assert.deepEqual(problemsOf(name, item, { answers, end }, line), [], name);
    for (const [index, answer] of answers.entries()) {
      const other = answers.with(index, changed(answer, pick));
      assert.notDeepEqual(problemsOf(name, item, { answers: other, end }, line), [], `${name}, answer ${index}`);
      if (differenceOf(name) === undefined)
        assert.notDeepEqual(problemsOf(name, item, { answers: other, end }, "member"), [], `${name}, answer ${index}`);
      changes += 1;
    }
    assert.notDeepEqual(problemsOf(name, item, { answers, end: changed(end, pick) }, line), [], `${name}, the end`);
    assert.notDeepEqual(problemsOf(name, item, { answers: answers.slice(1), end }, line), [], `${name}, one too few`);
  }
  t.diagnostic(`${changes} changed answers`);
});

test("an allowed difference permits only the declared change", () => {
  const answersOf = (name: string, line: "3.5" | "3.6" | "3.7"): CaseResults => {
    const { answers, end } = recordedCase(line, name) ?? { answers: [], end: null };
    return { answers, end };
  };
  const judge = (name: string, got: CaseResults): readonly string[] => {
    const found = cases.find((one) => one.name === name);
    assert(found !== undefined, name);
    return problemsOf(name, found.item, got, "member");
  };
  const keysOnly = "kv-range: keys only";
  assert.deepEqual(judge(keysOnly, answersOf(keysOnly, "3.6")), []);
  assert.notDeepEqual(judge(keysOnly, answersOf(keysOnly, "3.7")), []);

  const garbage = "kv-range: garbage in place of a request";
  const { end } = answersOf(garbage, oracle);
  assert.deepEqual(judge(garbage, { answers: [{ error: "Internal: other words" }], end }), []);
  assert.notDeepEqual(judge(garbage, { answers: [{ error: "Unknown: other words" }], end }), []);
  assert.notDeepEqual(judge(garbage, { answers: ["no error"], end }), []);

  const plain = "services: Auth/UserList";
  assert.deepEqual(judge(plain, answersOf(plain, oracle)), []);
  assert.notDeepEqual(judge(plain, { answers: [{ error: "Unimplemented: not served" }], end: {} }), []);
});
