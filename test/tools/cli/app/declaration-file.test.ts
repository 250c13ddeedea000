// The syntax of the file of `app apply`.
import assert from "node:assert/strict";
import { test } from "node:test";
import { formatDeclarations, parseDeclarations } from "../../../../tools/cli/app/declaration-file.ts";

const parse = (text: string) => Object.fromEntries(parseDeclarations(text, "apps.yaml"));

test("the ways to write a declaration give the same result", () => {
  const expected = { api: { calls: ["a", "b"] }, idle: {} };
  for (const text of [
    JSON.stringify({ applications: expected }, null, "\t"),
    "---\r\napplications:\r\n  api:\r\n    calls:\r\n    - b # billing\r\n    - a\r\n    - b\r\n    locks:\r\n  idle:\r\n",
    "applications:\n  api:\n    <<: { calls: [a, b] }\n  idle: { locks: [] }\n",
    "x-common: &common\n  calls: [a, b]\napplications:\n  api:\n    <<: *common\n  idle: { x-owner: ann }\n",
    "x-calls: &calls [b]\napplications:\n  api:\n    calls: [*calls, a]\n  idle:\n",
  ])
    assert.deepEqual(parse(text), expected);
  assert.deepEqual(parse("applications: { a: &both { locks: [x] }, b: *both }").b, { locks: ["x"] });
});

test("a prefix may have its final slash", () => {
  const { api } = parse("applications: { api: { plain-config: [config/shop/], keys: [data/, data] } }");
  assert.deepEqual(api, { "plain-config": ["config/shop"], keys: ["data"] });
});

test("an export reads back exactly, whatever its names look like", () => {
  const names = ["no", "007", "null", "a: b", "__proto__", "<<", "#a", " a", "名"];
  const ranges = [{ access: "read", from: "\0", to: "a\n", absolute: true }] as const;
  const declarations = new Map(names.map((name) => [name, { catalog: ["*"], locks: [name], ranges }]));
  assert.deepEqual(parseDeclarations(formatDeclarations(declarations), "export"), declarations);
});

test("a mistake is rejected with its place and its cause", () => {
  const app = (fields: string): string => `applications: { api: { ${fields} } }`;
  for (const [text, message] of [
    ["", /apps.yaml: it declares no applications/],
    ["applications:", /it declares no applications/],
    ["api: {}", /unknown field "api"; expected applications/],
    ["applications: [api]", /applications: expected a mapping/],
    ["applications:\n  api:\n  api:", /line 3/],
    ["applications: {}\n---\napplications: {}", /line 2/],
    ["applications: { api/: {} }", /invalid name "api\/"/],
    [app("queue: [a]"), /applications.api: unknown field "queue"; did you mean queues\?/],
    [app("calls: a b"), /api.calls: expected a list/],
    [app("calls: [a, 007]"), /api.calls\[1\]: expected text; quote/],
    [app("locks: [data/]"), /neither starts nor ends with a slash/],
    [app("keys: [data//]"), /neither starts nor ends with a slash/],
    [app("plain-config: [/]"), /neither starts nor ends with a slash/],
    ["x-common: { applications: { api: {} } }", /it declares no applications/],
    [app("keys: [data/*]"), /not a wildcard/],
    [app("catalog: [shop]"), /followed by \*/],
    [app("ranges: [{ prefix: a }]"), /ranges\[0\]: expected access/],
    [app("ranges: [{ access: read, key: a, prefix: a }]"), /expected one of/],
    [app("ranges: [{ access: read, prefix: }]"), /prefix: expected text/],
    [app("ranges: [{ access: read, from: b, to: a }]"), /the range is empty/],
  ] as const)
    assert.throws(() => parse(text), { status: 3, message }, text);
});
