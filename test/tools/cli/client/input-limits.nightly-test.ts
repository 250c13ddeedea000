// Commands and HTTP APIs stop reading at their limit, and name it.
import assert from "node:assert/strict";
import { truncateSync, writeFileSync } from "node:fs";
import type { IncomingMessage } from "node:http";
import { join } from "node:path";
import { Readable } from "node:stream";
import { test } from "node:test";
import { parseTemplate } from "../../../../tools/cli/config/template.ts";
import { parseConfig } from "../../../../tools/cli/serve/config-file.ts";
import { yamlAsJson } from "../../../../tools/console/keys/yaml-value.ts";
import { readEntries } from "../../../../tools/console/transfer/entries.ts";
import { readJson } from "../../../../tools/discovery/http/request.ts";
import { tempDir } from "../../../support/temp-dir.ts";
import { runInProcess } from "../run-program.ts";

/** No command gets as far as connecting. */
const env = { QUORATECTL_ENDPOINTS: "127.0.0.1:1" };
const brackets = (depth: number): string => "[".repeat(depth) + "]".repeat(depth);

test("100 MB on stdin is refused before it is parsed, whatever its lines look like", async () => {
  const inputs = { "one line": "x", "many requests": "put a b\n", "long lines": `put a ${"b".repeat(5000)}\n` };
  for (const [name, text] of Object.entries(inputs)) {
    const stdin = Buffer.alloc(100_000_000, text).fill("\n", 0, 1);
    for (const args of [["txn"], ["put", "key"], ["config", "publish", "shop", "-"], ["quota", "import"]]) {
      const { status, stderr } = await runInProcess(args, { env, input: stdin });
      assert.equal(status, 3, `${args} with ${name}: ${stderr.slice(0, 200)}`);
      assert.match(stderr, /exceeds the limit of \d+ (bytes|lines)/);
    }
  }
});

test("a request of a txn with millions of words is refused", async () => {
  const input = Buffer.from(`\nput a ${"b ".repeat(5_000_000)}\n\n\n`);
  assert.match((await runInProcess(["txn"], { env, input })).stderr, /exceeds the limit of 1000 words/);
});

test("a file that is too large or too deep is refused", async (t) => {
  const path = join(tempDir(t), "input");
  const commands = [
    ["config", "publish", "shop", path],
    ["quota", "import", path],
  ];
  writeFileSync(path, `{"a":${brackets(5000)}}`);
  for (const args of commands) assert.match((await runInProcess(args, { env })).stderr, /nested more than \d+ levels/);
  truncateSync(path, 100_000_000);
  for (const args of commands) assert.match((await runInProcess(args, { env })).stderr, /exceeds the limit/);
});

test("the other readers of nested input name their limit", async () => {
  const tooDeep = /nested more than \d+ levels/;
  const yaml = `- key: ${brackets(2000)}`;
  assert.match(parseConfig(yaml, "quorate.yaml").problems[0]!.found, tooDeep);
  assert.throws(() => readEntries(yaml, "yaml"), tooDeep);
  assert.throws(() => readEntries(brackets(20_000), "jsonl"), tooDeep);
  assert.equal(yamlAsJson(`a: ${brackets(101)}`), undefined);
  assert.throws(() => parseTemplate("{{#a}}".repeat(5000) + "{{/a}}".repeat(5000)), tooDeep);
  await assert.rejects(readJson(Readable.from([Buffer.from(brackets(20_000))]) as IncomingMessage), tooDeep);
});
