// Checks that all languages have the same codes and placeholders.
import assert from "node:assert/strict";
import { test } from "node:test";
import { finding, translate } from "../../../tools/diagnostics/finding.ts";
import { texts } from "../../../tools/diagnostics/messages.ts";
import { messagesZh } from "../../../tools/diagnostics/messages-zh.ts";

const placeholders = (text: string): readonly string[] =>
  [...new Set([...text.matchAll(/\{(\w+)\}/g)].map(([, name]) => name!))].sort();

test("both tables have the same codes and placeholders", () => {
  const shape = (table: { readonly [code: string]: string }) =>
    Object.entries(table).map(([code, text]) => [code, placeholders(text)]);
  assert.deepEqual(shape(messagesZh), shape(texts));
});

test("formats durations and sizes with units", () => {
  const { text } = finding("note", "space.low", { member: "m1", usedBytes: 1_900_000_000, quotaBytes: 2 ** 31 });
  assert.equal(text.split(".").slice(0, 2).join("."), "The store of m1 uses 1.8 GiB of its 2 GiB quota");
  const waited = (waitedSeconds: number) => finding("note", "lock.waitingSince", { who: "a", place: 1, waitedSeconds });
  const shown = [0.0123, 2.34, 59.7, 200, 7200, 200_000].map(
    (seconds) => / for (.*)\.$/.exec(waited(seconds).text)?.[1],
  );
  assert.deepEqual(shown, ["12 ms", "2.3 s", "1 min", "3 min 20 s", "2 h", "2 d 7 h"]);
  assert.equal(translate(waited(200), "zh"), "a 排在第 1 位，已等待 3 分钟 20 秒。");
});
