// Diffing and formatting of values must be lossless.
import assert from "node:assert/strict";
import { test } from "node:test";
import { parse } from "yaml";
import { diffLines } from "../../../tools/console/app/lib/diff.ts";
import { formatJson, formatYaml, parseJson } from "../../../tools/console/app/lib/json-tree.ts";
import { yamlAsJson } from "../../../tools/console/keys/yaml-value.ts";
import { useOf } from "../../../tools/console/leases/key-use.ts";
import { fc } from "../../support/fast-check.ts";

test("diffLines returns a minimal edit script", async () => {
  const text = fc.array(fc.constantFrom("a", "b", "c", ""), { maxLength: 12 }).map((lines) => lines.join("\n"));
  await fc.assert(
    fc.property(text, text, (before, after) => {
      const lines = diffLines(before, after);
      const side = (kind: string) =>
        lines.filter((line) => line.kind === "same" || line.kind === kind).map((line) => line.text);
      assert.equal(side("removed").join("\n"), before);
      assert.equal(side("added").join("\n"), after);
      const same = lines.filter(({ kind }) => kind === "same").length;
      assert.equal(same, longestCommon(before.split("\n"), after.split("\n")));
    }),
  );
});

function longestCommon(a: readonly string[], b: readonly string[]): number {
  let above = Array<number>(b.length + 1).fill(0);
  for (const line of a) {
    const row = [0];
    for (const [index, other] of b.entries()) {
      row.push(line === other ? above[index]! + 1 : Math.max(row[index]!, above[index + 1]!));
    }
    above = row;
  }
  return above.at(-1)!;
}

test("diffLines falls back to one replacement beyond the edit limit", () => {
  const numbers = (factor: number) => Array.from({ length: 5_000 }, (_, index) => `line ${index * factor}`).join("\n");
  const lines = diffLines(numbers(2), numbers(2).replaceAll("line", "other"));
  assert.equal(lines.filter(({ kind }) => kind === "same").length, 0);
  assert.equal(lines.length, 10_000);
});

test("formatJson preserves number literals and duplicate keys", async () => {
  const text = '{"a":12345678901234567890,"b":1.10,"a":[[],{},"\\"]}"],"c":{"d":-1e400}}';
  const set = formatJson(parseJson(text)!);
  assert.equal(set.replace(/\n\s*/g, "").replaceAll('": ', '":'), text);
  await fc.assert(
    fc.property(fc.jsonValue(), (value) => {
      const json = JSON.stringify(value);
      assert.deepEqual(JSON.parse(formatJson(parseJson(json)!)), JSON.parse(json));
    }),
  );
  assert.equal(parseJson("{'a': 1}"), undefined);
  assert.equal(parseJson("[".repeat(1_000) + "]".repeat(1_000)), undefined, "nesting exceeds the limit");
});

test("formatYaml output parses to the same value", async () => {
  const word = fc.constantFrom(
    "yes",
    "a b",
    "x: y",
    "- a",
    "# a",
    "",
    " a",
    "a ",
    "a\nb",
    "a\nb\n",
    "a\n\n",
    "a\n b",
    "1",
    "~",
    "/x",
    "a\r\nb",
    "a\tb\nc",
    "@a",
  );
  const { value } = fc.letrec((tie) => ({
    value: fc.oneof(
      { maxDepth: 3 },
      word,
      fc.string({ unit: "binary" }),
      fc.constantFrom(null, true, 1.5, 0),
      fc.array(tie("value"), { maxLength: 4 }),
      fc.dictionary(fc.oneof(word, fc.string()), tie("value"), { maxKeys: 4, noNullPrototype: true }),
    ),
  }));
  await fc.assert(
    fc.property(value, (one) => {
      const json = JSON.stringify(one);
      const yaml = formatYaml(parseJson(json)!);
      assert.deepEqual(parse(yaml), JSON.parse(json), yaml);
    }),
    { numRuns: 80 },
  );
});

test("detects YAML after comments, blank lines and document markers", () => {
  for (const start of ["", "\n", "# why\n", "---\n", " # a\n\n---  \n\n# b\r\n", "--- # c\n"]) {
    assert.equal(yamlAsJson(`${start}port: 80\n`), '{"port":80}', JSON.stringify(start));
    assert.equal(yamlAsJson(`${start}- a\n`), '["a"]', JSON.stringify(start));
  }
  assert.equal(yamlAsJson("just a text"), undefined);
});

test("the tree of a YAML value shows numbers and keys as they are stored", () => {
  const json = yamlAsJson("a: [000415, 1.10, 1234e56, .inf, 0x1F, 1.5, 12345678901234567890]\n007: x");
  assert.equal(json, '{"a":["000415","1.10","1234e56",".inf","0x1F",1.5,12345678901234567890],"007":"x"}');
});

test("hostile keys and values do not cause catastrophic backtracking", () => {
  // An ambiguous pattern would double the running time with each line, so a regression hangs this test.
  assert.equal(yamlAsJson(`${"---\n\n\n".repeat(200)}!`), undefined);
  const longest = "_".repeat(1_500_000);
  assert.deepEqual(useOf({ servicePrefix: "services/" }, longest, 1n, "").use, "key");
});
