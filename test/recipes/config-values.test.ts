// Tests of lossless parsing of configuration values.
import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { z } from "zod";
import { cluster, defaults, env, file, loadConfig } from "../../recipes/index.ts";
import { waitFor } from "../support/wait.ts";
import { eachTarget } from "./support.ts";

const anything = z.record(z.string(), z.unknown());

/** Input strings and their parsed values. */
const meanings: readonly (readonly [text: string, value: unknown])[] = [
  ["8080", 8080],
  ["8080\n", 8080],
  ["-1.5", -1.5],
  ["0", 0],
  ['"8080"', "8080"],
  ["true", true],
  ["null", null],
  ["1.10", "1.10"],
  ["1.0", "1.0"],
  ["007", "007"],
  ["-0", "-0"],
  ["1e5", "1e5"],
  ["12345678901234567890", "12345678901234567890"],
  ["9007199254740993", "9007199254740993"],
  ["1e999", "1e999"],
  ["[1.10, 9007199254740993]", [1.1, "9007199254740993"]],
  [
    '{"id": -12345678901234567890, "text": "id \\" 12345678901234567890 \\\\", "far": 1e999, "pi": 3.14159265358979323846}',
    { id: "-12345678901234567890", text: 'id " 12345678901234567890 \\', far: "1e999", pi: Math.PI },
  ],
];

test("env: only numbers that round-trip are parsed, without loss of digits", async () => {
  const variables = Object.fromEntries(meanings.map(([text], index) => [`APP_V${index}`, text]));
  await using config = await loadConfig({ schema: anything, sources: [env({ prefix: "APP_", variables })] });
  for (const [index, [text, value]] of meanings.entries()) {
    assert.deepEqual(config.current[`v${index}`], value, text);
  }
});

test("file: a byte order mark is ignored and long numbers keep their digits", async () => {
  const folder = mkdtempSync(join(tmpdir(), "quorate-config-"));
  try {
    const path = join(folder, "app.json");
    writeFileSync(path, '\uFEFF{"id": 12345678901234567890, "port": 80}');
    await using config = await loadConfig({ schema: anything, sources: [file(path)] });
    assert.deepEqual(config.current, { id: "12345678901234567890", port: 80 });
    const parse = (text: string): unknown => Object.fromEntries([text.split("=")]);
    writeFileSync(path, "\uFEFFport=80");
    await using other = await loadConfig({ schema: anything, sources: [file(path, { parse })] });
    assert.deepEqual(other.current, { port: "80" });
  } finally {
    rmSync(folder, { recursive: true });
  }
});

eachTarget((world) => {
  test("cluster: values parse the same in separate keys and in one document", async () => {
    const client = await world.connect();
    const prefix = world.prefix();
    for (const [index, [text]] of meanings.entries()) await client.kv.put(`${prefix}v${index}`, text);
    await using config = await loadConfig({ schema: anything, sources: [cluster(client, { prefix })] });
    for (const [index, [text, value]] of meanings.entries()) {
      assert.deepEqual(config.current[`v${index}`], value, text);
    }
    const key = `${world.prefix()}document`;
    await client.kv.put(key, '{"id": 12345678901234567890}');
    await using document = await loadConfig({ schema: anything, sources: [cluster(client, { key })] });
    assert.deepEqual(document.current, { id: "12345678901234567890" });
  });

  test("a prefix without a trailing slash is rejected", async () => {
    const client = await world.connect();
    assert.throws(() => cluster(client, { prefix: "config/app" }), /expected a trailing slash, as in "config\/app\/"/);
    const own = await world.connect({ namespace: world.prefix() });
    await own.kv.put("port", "80");
    await using all = await loadConfig({ schema: anything, sources: [cluster(own, { prefix: "" })] });
    assert.deepEqual(all.current, { port: 80 });
  });

  test("directory markers are ignored, but a value with an empty path segment is rejected", async () => {
    const client = await world.connect();
    const prefix = world.prefix();
    await client.kv.put(prefix, "");
    await client.kv.put(`${prefix}http/`, "");
    await client.kv.put(`${prefix}http/port`, "80");
    await using config = await loadConfig({
      schema: anything,
      sources: [defaults({ mode: "safe" }), cluster(client, { prefix })],
    });
    assert.deepEqual(config.current, { mode: "safe", http: { port: 80 } });
    const refused: string[] = [];
    config.on("rejected", ({ error }) => refused.push(error.message));
    await client.kv.put(`${prefix}http/`, "something");
    await waitFor("it is refused", () => refused.length > 0);
    assert.match(refused[0]!, /empty path segment/);
  });
});
