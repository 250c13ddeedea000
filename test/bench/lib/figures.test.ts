// Tests the benchmark's statistics and parsers.
import assert from "node:assert/strict";
import { test } from "node:test";
import { parseCpuTime, parseMachineCpu, parsePeakMemory } from "./process-usage.ts";
import { median, spreadOf } from "./statistics.ts";
import { formatRatio, formatShort, formatTable } from "./text-table.ts";

test("medians and spreads ignore NaN", () => {
  assert.equal(median([3, 1, 2]), 2);
  assert.equal(median([4, 1, 3, 2]), 2.5);
  assert.equal(median([Number.NaN, 7]), 7);
  assert(Number.isNaN(median([])));
  assert.deepEqual(spreadOf([5, Number.NaN, 1, 3]), { median: 3, min: 1, max: 5 });
  assert(Number.isNaN(spreadOf([]).max));
});

test("tables are aligned and numbers have a consistent precision", () => {
  const table = formatTable(
    [{ title: "a", align: "left" }, { title: "number" }],
    [
      ["x", "1"],
      ["long one", "12,345,678"],
    ],
  );
  assert.equal(table, "a             number\n--------  ----------\nx                  1\nlong one  12,345,678");
  assert.deepEqual([0.1234, 1.234, 12.34, 123.4, 12345.6, Number.NaN].map(formatShort), [
    "0.123",
    "1.23",
    "12.3",
    "123",
    "12,346",
    "-",
  ]);
  assert.equal(formatRatio(1.234), "1.23x");
  assert.equal(formatRatio(0 / 0), "-");
});

test("CPU time is parsed when the process name contains spaces and parentheses", () => {
  const stat = "4242 (a (strange) name) S 1 2 3 4 5 6 7 8 9 10 250 50 0 0 20 0 11 0 123 456";
  assert.deepEqual(parseCpuTime(stat), { user: 2.5, system: 0.5 });
});

test("machine CPU time excludes idle and guest time", () => {
  assert.equal(parseMachineCpu("cpu  100 10 50 9000 900 5 15 20 77 7\ncpu0 1 1 1 1 1 1 1 1 1 1\n").busy, 2);
});

test("stolen CPU time is the steal field of all cores", () => {
  assert.equal(parseMachineCpu("cpu  100 10 50 9000 900 5 15 20 77 7\ncpu0 1 1 1 1 1 1 1 1 1 1\n").stolen, 0.2);
});

test("peak memory is in bytes, or NaN if not reported", () => {
  assert.equal(parsePeakMemory("Name:\tnode\nVmPeak:\t 9 kB\nVmHWM:\t  1024 kB\nVmRSS:\t 5 kB\n"), 1_048_576);
  assert(Number.isNaN(parsePeakMemory("Name:\tnode\n")));
});
