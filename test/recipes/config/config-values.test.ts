// Tests of lossless parsing of configuration values.
import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { inspect } from "node:util";
import { parse as parseYaml } from "yaml";
import { z } from "zod";
import { ConfigError } from "../../../recipes/config/config-error.ts";
import { parseConfigDocument, parseSetting } from "../../../recipes/for-tools.ts";
import { clusterSource, defaultsSource, envSource, fileSource, loadConfig } from "../../../recipes/index.ts";
import { rejection } from "../../sdk/harness.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { waitFor } from "../../support/wait.ts";
import { eachTarget } from "../support.ts";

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
  ["[9223372036854775808, 1e-999]", ["9223372036854775808", "1e-999"]],
  ["[1.10, 9007199254740993]", [1.1, "9007199254740993"]],
  [
    '{"id": -12345678901234567890, "text": "id \\" 12345678901234567890 \\\\", "far": 1e999, "pi": 3.14159265358979323846}',
    { id: "-12345678901234567890", text: 'id " 12345678901234567890 \\', far: "1e999", pi: Math.PI },
  ],
];

test("env: only numbers that round-trip are parsed, without loss of digits", async () => {
  const variables = Object.fromEntries(meanings.map(([text], index) => [`APP_V${index}`, text]));
  await using config = await loadConfig({ schema: anything, sources: [envSource({ prefix: "APP_", variables })] });
  for (const [index, [text, value]] of meanings.entries()) {
    assert.deepEqual(config.current[`v${index}`], value, text);
  }
});

test("file: a byte order mark is ignored and long numbers keep their digits", async () => {
  const folder = mkdtempSync(join(tmpdir(), "quorate-config-"));
  try {
    const path = join(folder, "app.json");
    writeFileSync(path, '\uFEFF{"id": 12345678901234567890, "port": 80}');
    await using config = await loadConfig({ schema: anything, sources: [fileSource(path)] });
    assert.deepEqual(config.current, { id: "12345678901234567890", port: 80 });
    const parse = (text: string): unknown => Object.fromEntries([text.split("=")]);
    writeFileSync(path, "\uFEFFport=80");
    await using other = await loadConfig({ schema: anything, sources: [fileSource(path, { parse })] });
    assert.deepEqual(other.current, { port: "80" });
  } finally {
    rmSync(folder, { recursive: true });
  }
});

const lossyNumbers = ["000415", "1.10", "1234e56", "0x1F", "0o17", "+4930", ".5", "1.", "-0", ".inf", "-.Inf", ".nan"];

test("a document to publish is rejected if a value would lose its text", async () => {
  const documents = [
    ...[...lossyNumbers, "1.0"].map((text) => `a:\n  - ${text}`),
    ...["1.10", "1234e56", "3.14159265358979323846"].map((text) => `{"a": [${text}]}`),
  ];
  for (const text of documents) {
    // The value may be a secret, so the only digits are those of the example.
    const message = /^a\.0: the unquoted value would be read as a number and change, as 007 becomes 7; quote it\D*$/;
    await assert.rejects(parseConfigDocument(text), { message }, text);
  }
  assert.deepEqual(await parseConfigDocument("a: [True, FALSE, Null, 'True', yes]"), {
    a: [true, false, null, "True", "yes"],
  });
  const id = "9223372036854775808";
  const yaml = `base: &base { id: &id ${id} }\n007: { <<: *base, 1.10: *id }\nrest: [1.5, -3, "1.10", !!float 1.10, ~, true]`;
  assert.deepEqual(await parseConfigDocument(yaml), {
    base: { id },
    "007": { id, "1.10": id },
    rest: [1.5, -3, "1.10", 1.1, null, true],
  });
  const comments = "a: # unset\nb: #section\n  c: [/*, //host]\nd: &d\n  e:\n#f: 1\n";
  assert.deepEqual(await parseConfigDocument(comments), { a: null, b: { c: ["/*", "//host"] }, d: { e: null } });
  assert.deepEqual(await parseConfigDocument(`{"a": [1.0, 1e-07, 2.5E10, ${id}]}`), { a: [1, 1e-7, 2.5e10, id] });
});

// JSON with comments and `.env` files are not accepted, because a release could not return them.
test("a malformed document is rejected with the line and the reason, and is not quoted", async () => {
  for (const [text, expected] of [
    ["# app\nexport PASSWORD=hunter2\nB=1", /line 2: .*\.env file/],
    ["PASSWORD=hunter2: x", /line 1: .*\.env file/],
    ['{\n"a": "//",\n// hunter2\n"b": 1}', /line 3: JSON has no comments/],
    ['/* hunter2 */\n{"a": 1}', /line 1: JSON has no comments/],
    ['{\n"a": ["hunter2",\n]}', /line 2: .*trailing comma/],
    ['{\n"a": hunter2}', /line 2: .*double quotes/],
    ['{"a": "hunter2"\n"b": 1}', /line 2: invalid JSON/],
    ['{"a": {"a": 1, "b": 1}, "b": "hunter2",\n"\\u0061": 2}', /line 2: duplicate key/],
    ["a: hunter2\na: 2", /line 2: duplicate key/],
    ["a: 1\nb: *hunter2", /line 2: invalid alias/],
    ["a: 1\nb: !hunter2", /line 2: unknown tag/],
    ["a: 1\nb: &hunter2", /line 2: .*starts with &/],
    ["a: 1\nb: #hunter2", /line 2: .*starts with #/],
    ["a:\n  - #hunter2\n  - 1", /line 2: .*starts with #/],
    ['# header\n{"a": 1,\n// hunter2\n"b": 2}', /line 3: JSON has no comments/],
    ['# header\n{"a": false // hunter2\n}', /line 2: JSON has no comments/],
  ] as const) {
    const error = await rejection(parseConfigDocument(text));
    assert.match(error.message, expected);
    assert.doesNotMatch(inspect(error), /hunter2/);
  }
});

test("file: bytes that are not UTF-8 are rejected, and an error of `parse` is not quoted", async (t) => {
  const path = join(tempDir(t), "app");
  writeFileSync(path, Buffer.from("a: gr\xfcn", "latin1"));
  await assert.rejects(loadConfig({ schema: anything, sources: [fileSource(path)] }), /not UTF-8/);
  writeFileSync(path, '{"a": hunter2}');
  const error = await rejection(loadConfig({ schema: anything, sources: [fileSource(path, { parse: JSON.parse })] }));
  assert.match(error.message, /threw SyntaxError/);
  assert.doesNotMatch(inspect(error), /hunter2/);
});

test("required and allowBlank must be booleans", () => {
  assert.throws(() => fileSource("app.yaml", { required: "false" as never }), /invalid required: expected a boolean/);
  assert.throws(() => envSource({ prefix: "A_", allowBlank: "false" as never }), /invalid allowBlank/);
});

test("file: one that is blank or has only comments is an empty source, with any parser", async (t) => {
  const path = join(tempDir(t), "app");
  const texts = [
    "",
    " \r\n",
    "\uFEFF",
    "\uFEFF# a: 1\r\n  # b",
    "---\n# a\n...\n",
    "%YAML 1.2\n---",
    "// a: 1\n/* {\n} */",
  ];
  for (const [parse, text] of [undefined, JSON.parse].flatMap((parse) => texts.map((text) => [parse, text] as const))) {
    const load = (required: boolean) =>
      loadConfig({ schema: anything, sources: [fileSource(path, { parse, required })] });
    writeFileSync(path, '{"a": 1}');
    await using plain = await load(false);
    await using required = await load(true);
    writeFileSync(path, text);
    await using started = await load(false);
    await assert.rejects(load(true), { code: "CONFIG_INVALID", message: /the source is required/ });
    required.on("warning", () => undefined);
    await Promise.all([plain.reload(), required.reload()]);
    assert.deepEqual([started.current, plain.current, required.current], [{}, {}, { a: 1 }], JSON.stringify(text));
    assert.match(required.rejection!.error.message, /the source is required/);
  }
});

test("file: other text without keys is an error, and `parse` decides what a comment is", async (t) => {
  const path = join(tempDir(t), "app");
  const load = async (text: string, parse?: (text: string) => unknown): Promise<unknown> => {
    writeFileSync(path, text);
    await using config = await loadConfig({
      schema: anything,
      sources: [fileSource(path, { parse, required: false })],
    });
    return config.current;
  };
  for (const text of ["null", "# a\nb", "/* a", "----", "[]"]) {
    for (const parse of [undefined, parseYaml]) await assert.rejects(load(text, parse), { code: "CONFIG_UNAVAILABLE" });
  }
  assert.deepEqual(await load("# a\n", parseYaml), {});
  assert.deepEqual(await load("#a", (password) => ({ password })), { password: "#a" });
  assert.deepEqual(await load("\n", (password) => ({ password })), {});
});

test("environment: a blank variable is unset, unless `allowBlank` is set", async () => {
  const schema = z.object({ ttl: z.coerce.number(), name: z.string(), hosts: z.array(z.string()) });
  const defaults = { ttl: 5, name: "a", hosts: ["b"] };
  for (const blank of ["", " ", "\r"]) {
    const variables = { X_TTL: blank, X_NAME: blank, X_HOSTS: blank };
    const load = async (options: { allowBlank?: boolean; required?: boolean }): Promise<unknown> => {
      const sources = [defaultsSource(defaults), envSource({ prefix: "X_", variables, ...options })];
      await using config = await loadConfig({ schema, sources });
      return config.current;
    };
    assert.deepEqual(await load({}), defaults);
    assert.deepEqual(await load({ allowBlank: true }), { ttl: 0, name: blank.replace("\r", ""), hosts: [] });
    await assert.rejects(load({ required: true }), /environment: the source is required/);
  }
});

test("environment: a blank variable hides no other, and those of Kubernetes do not satisfy `required`", async () => {
  const schema = z.object({ httpProxy: z.string().optional() });
  const variables = { HTTP_PROXY: "", http_proxy: "a", HTTP_PROXY__PORT: "" };
  await using config = await loadConfig({ schema, sources: [envSource({ prefix: "", variables })] });
  assert.deepEqual(config.current, { httpProxy: "a" });
  const injected = { X_PORT: "tcp://10.0.0.1:80", X_SERVICE_HOST: "10.0.0.1" };
  const sources = [envSource({ prefix: "X_", variables: injected, required: true })];
  await assert.rejects(loadConfig({ schema, sources }), /the source is required/);
});

test("file: a number keeps its text, unless the schema requires a number", async (t) => {
  const path = join(tempDir(t), "app");
  const load = async (text: string, value: z.ZodType): Promise<unknown> => {
    writeFileSync(path, text);
    await using config = await loadConfig({ schema: z.object({ a: value }), sources: [fileSource(path)] });
    return config.current.a;
  };
  for (const text of lossyNumbers) assert.equal(await load(`b: &b ${text}\na: *b`, z.unknown()), text);
  assert.equal(await load('{"a": 1.10}', z.coerce.string()), "1.10");
  assert.equal(await load('{"a": 1.10}', z.number()), 1.1);
  assert.deepEqual(await load("a: [0x1F, 0.50, 1e3]", z.array(z.number())), [31, 0.5, 1000]);
  await assert.rejects(load("a: 0.50", z.number().min(1)), /a: Too small/);
  // A union's issue does not name the value, and there are too many values to try each combination.
  const union = z.union([z.array(z.number()), z.array(z.boolean())]);
  assert.deepEqual(await load("a: [0.50, 1.0, 2, 3, 4, 5, 6, 7]", union), [0.5, 1, 2, 3, 4, 5, 6, 7]);
});

eachTarget((world) => {
  test("cluster: values parse the same in separate keys and in one document", async () => {
    const client = await world.connect();
    const prefix = world.prefix();
    for (const [index, [text]] of meanings.entries()) await client.kv.put(`${prefix}v${index}`, text);
    await using config = await loadConfig({ schema: anything, sources: [clusterSource(client, { prefix })] });
    for (const [index, [text, value]] of meanings.entries()) {
      assert.deepEqual(config.current[`v${index}`], value, text);
    }
    const key = `${world.prefix()}document`;
    await client.kv.put(key, '{"id": 12345678901234567890}');
    await using document = await loadConfig({ schema: anything, sources: [clusterSource(client, { key })] });
    assert.deepEqual(document.current, { id: "12345678901234567890" });
  });

  test("a prefix without a trailing slash is rejected", async () => {
    const client = await world.connect();
    assert.throws(
      () => clusterSource(client, { prefix: "config/app" }),
      /expected a trailing slash, as in "config\/app\/"/,
    );
    const own = await world.connect({ namespace: world.prefix() });
    await own.kv.put("port", "80");
    await using all = await loadConfig({ schema: anything, sources: [clusterSource(own, { prefix: "" })] });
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
      sources: [defaultsSource({ mode: "safe" }), clusterSource(client, { prefix })],
    });
    assert.deepEqual(config.current, { mode: "safe", http: { port: 80 } });
    const refused: string[] = [];
    config.on("rejected", ({ error }) => refused.push(error.message));
    await client.kv.put(`${prefix}http/`, "something");
    await waitFor("it is refused", () => refused.length > 0);
    assert.match(refused[0]!, /empty path segment/);
  });
});

test("an issue names the release that it comes from", () => {
  const { message } = ConfigError.of([{ path: "a", message: "must be odd", source: "releases releases/shop" }]);
  assert.equal(message, "a: must be odd (in the release of releases/shop)");
});

test("a setting keeps the white space around it", async () => {
  for (const text of [" 5", "true\n", ' "a"']) assert.equal(await parseSetting(["x"], text), text);
});
