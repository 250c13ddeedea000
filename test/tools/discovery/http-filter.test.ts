import assert from "node:assert/strict";
import { test } from "node:test";
import { parseIndex, parseWaitMs } from "../../../tools/discovery/http/consul/blocking.ts";
import { parseFilter } from "../../../tools/discovery/http/consul/filter.ts";
import { HttpError } from "../../../tools/discovery/http/response.ts";
import { fc } from "../../support/fast-check.ts";

const sample = { Node: { Node: "", Meta: {} }, Service: { ID: "", Tags: [], Port: 0, Meta: {} } };
const record = {
  Node: { Node: "n1", Meta: { zone: "eu-1" } },
  Service: { ID: "web-1", Tags: ["v1", "prod"], Port: 8080, Meta: { team: "money", "a-b": "", empty: "" } },
};

test("filters match as in Consul", () => {
  for (const [expression, expected] of [
    ['Service.ID == "web-1"', true],
    ["Service.ID==`web-1`", true],
    ['Service.ID != "web-1"', false],
    ["Service.Port == 8080", true],
    ["Service.Port != 80", true],
    ['Service.Tags contains "v1"', true],
    ["Service.Tags contains v1", true],
    ['"v1" in Service.Tags', true],
    ["v2 in Service.Tags", false],
    ['"v1" not in Service.Tags', false],
    ["Service.Tags not contains v2", true],
    ['Service.ID contains "eb"', true],
    ["Service.Tags is empty", false],
    ["Service.Tags is not empty", true],
    ["Service.Meta.team == money", true],
    ['Service.Meta["a-b"] is empty', true],
    ['Service.Meta contains "team"', true],
    // A missing field is not equal to anything, contains nothing, and is empty.
    ["Service.Meta.nobody == money", false],
    ["Service.Meta.nobody != money", true],
    ["Service.Meta.nobody is empty", true],
    ["Service.Meta.nobody is not empty", false],
    ["Service.Meta.constructor is empty", true],
    ["Node.Meta.zone == `eu-1` and Service.Port == 1", false],
    // Precedence: `not`, then `and`, then `or`.
    ["Service.Port == 8080 or Service.Port == 1 and Service.Port == 2", true],
    ["(Service.Port == 8080 or Service.Port == 1) and Service.Port == 2", false],
    ["not Service.Port == 1 and Service.Port == 8080", true],
    ["not (Service.Port == 8080 and Service.Tags contains v1)", false],
    ["not not Service.Port == 8080", true],
    ["Service.ID matches `^web-\\d{1,3}$`", true],
    ["Service.ID matches `^eb`", false],
    ["Service.ID matches `^(?P<name>web|api)(?:-)(\\d)$`", true],
    ["Service.ID matches `[(]`", false],
    ["Service.ID not matches `^eb`", true],
    ["Service.ID matches `(?i)^WEB\\W`", true],
    ["Service.Meta.nobody matches `.*`", false],
  ] as const) {
    assert.equal(parseFilter(expression, sample)(record), expected, expression);
  }
});

test("a regular expression does not backtrack", () => {
  const filter = parseFilter("Service.ID matches `^(a+)+$`", sample);
  assert(!filter({ Service: { ID: `${"a".repeat(1000)}b` } }));
});

test("the work of regular expressions is bounded for a request, and a repeated text costs nothing", () => {
  const filter = parseFilter(`Service.ID matches "b${"a?".repeat(500)}"`, sample);
  const passes = (index: number): boolean => filter({ Service: { ID: `${index}`.padEnd(500, "c") } });
  for (let count = 0; count < 1000; count++) assert(!passes(0));
  assert.throws(() => Array.from({ length: 200 }, (_, index) => passes(index)), /too long for this many values/);
  assert(!parseFilter("Service.ID matches `[(]`", sample)({ Service: { ID: "?:" } }));
});

test("a filter may have a term for each of hundreds of services, as Dapr's has", () => {
  for (let others = 0; others <= 500; others++) {
    const chain = 'Service.ID=="other" or '.repeat(others);
    assert(parseFilter(`${chain}Service.ID=="web-1"`, sample)(record));
    assert(!parseFilter(`${chain}Service.ID=="web-2"`, sample)(record));
  }
});

test("rejects invalid filters with the cause", () => {
  for (const [expression, words] of [
    ["Service.Tag contains v1", /`Service.Tag`: valid fields are ID, Tags, Port, Meta/],
    ["Servise.Tags contains v1", /valid fields are Node, Service/],
    ["Service.ID.x == 1", /the value has no fields/],
    ["Service.Tags == v1", /supports only `contains` and `is empty`/],
    ["Service.Port is empty", /supports only `==` and `!=`/],
    ["Service.Port matches `8`", /supports only `==` and `!=`/],
    ["Service.ID matches `(`", /Invalid regular expression/],
    ["Service.ID matches `(?=a)*\\1`", /\\1 is not supported/],
    ["Service.ID matches `\\pL`", /\\p is not supported/],
    ["Service.ID matches `[[:alpha:]]`", /\[: is not supported/],
    [`Service.ID matches "${"a".repeat(1025)}"`, /too long/],
    ["Service.ID", /expected `==`.*found end of input/],
    ["Service.ID ==", /expected a value, found end of input/],
    ["Service.ID == a b", /expected `and`, `or` or end of input, found b/],
    ["(Service.ID == a", /expected `\)`/],
    ["Service.ID = a", /syntax error at = a/],
    ['Service.ID == "a', /syntax error at "a/],
    ['Service.Meta["a" == b', /expected `\]`/],
    ["__proto__.x == b", /syntax error at __proto__/],
    ["not ".repeat(2000), /more than 500 operators/],
    ["(".repeat(5000), /more than 500 operators/],
  ] as const) {
    assert.throws(() => parseFilter(expression, sample), { status: 400, message: words }, expression);
  }
});

test("parses wait times as Go durations, with a limit and jitter", () => {
  for (const [text, expected] of [
    [null, 300_000],
    ["", 300_000],
    ["0s", 300_000],
    ["10s", 10_000],
    ["60000ms", 60_000],
    ["1m30s", 90_000],
    ["1.5s", 1500],
    ["100h", 600_000],
  ] as const) {
    assert.equal(parseWaitMs(text, 0), expected, String(text));
    assert.equal(parseWaitMs(text, 1), (expected * 17) / 16, String(text));
  }
  for (const text of ["1", "s", "-5s", "5 s", "1d", "1e3s", "9".repeat(400)]) {
    assert.throws(() => parseWaitMs(text, 0), { status: 400 }, text);
  }
  assert.equal(parseWaitMs(`${"9".repeat(400)}h`, 0), 600_000);
  assert.equal(parseIndex(null), 0n);
  assert.equal(parseIndex("18446744073709551615"), 2n ** 64n - 1n);
  for (const text of ["-1", "1.5", "x", " 1", "1e3"]) assert.throws(() => parseIndex(text), { status: 400 }, text);
});

test("any input yields a filter or an HttpError", async () => {
  const words = [
    "Service",
    "Node",
    "Meta",
    "Tags",
    "Port",
    "ID",
    ".",
    "[",
    "]",
    "(",
    ")",
    "==",
    "!=",
    "and",
    "or",
    "not",
    "in",
  ];
  const part = fc.oneof(
    fc.constantFrom(...words, "contains", "is", "empty", "matches", '"a"', "`b`", "8080", "-1"),
    fc.string(),
  );
  await fc.assert(
    fc.property(fc.array(part, { maxLength: 12 }), fc.constantFrom("", " "), (parts, space) => {
      let filter: (record: object) => boolean;
      try {
        filter = parseFilter(parts.join(space), sample);
      } catch (error) {
        return error instanceof HttpError;
      }
      return typeof filter(record) === "boolean";
    }),
    { numRuns: 5000 },
  );
});
