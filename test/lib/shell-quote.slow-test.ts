import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { test } from "node:test";
import { shellQuote, shellQuotePositional } from "../../lib/text/shell-quote.ts";

const names = [
  "orders/42",
  "a b",
  "it's \\ here",
  "~/x",
  "#x",
  "=ls",
  "$(echo no)",
  "`echo no`",
  "a\nb\\n",
  "\u0003echo no\n",
  "\u001b[201~echo 'no'\n",
  "\u202egnp.exe",
  "\u0085锁",
];

test("a quoted name is one shell word and contains no control characters", () => {
  const shown = names.map(shellQuote);
  for (const word of shown) assert.doesNotMatch(word, /[\p{Cc}\p{Cf}]/u);
  const { stdout } = spawnSync("bash", ["-c", `printf '%s\\0' ${shown.join(" ")}`], { encoding: "utf8" });
  assert.deepEqual(stdout.split("\0").slice(0, -1), names);
  assert.equal(shellQuote("orders/42"), "orders/42");
});

test("a positional argument is not parsed as a flag", () => {
  assert.equal(shellQuotePositional("--endpoints=http://elsewhere"), "-- '--endpoints=http://elsewhere'");
  assert.equal(shellQuotePositional("a-b"), "a-b");
});
