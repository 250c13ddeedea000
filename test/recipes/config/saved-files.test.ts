// `fileSource` reads files as people save them, and YAML that we write reads back exactly.
import assert from "node:assert/strict";
import { mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { z } from "zod";
import { byteStringFrom } from "../../../lib/bytes/byte-string.ts";
import { parseConfigDocument } from "../../../recipes/config/config-value.ts";
import { formatYaml } from "../../../recipes/config/yaml.ts";
import { type ConfigSource, envSource, fileSource, loadConfig } from "../../../recipes/index.ts";
import { readEntries, writeEntry } from "../../../tools/console/transfer/entries.ts";
import { fc } from "../../support/fast-check.ts";
import { iterations } from "../../support/iterations.ts";
import { notText, savedForms, withCr } from "../../support/saved-forms.ts";
import { tempDir } from "../../support/temp-dir.ts";

const schema = z.object({ db: z.object({ password: z.string(), poolSize: z.number() }), debug: z.boolean() });
const expected = { db: { password: "pä ss#1", poolSize: 5 }, debug: false };

async function valuesOf(source: ConfigSource) {
  await using config = await loadConfig({ schema, sources: [source] });
  return config.current;
}

function fileWith(t: TestContext, content: string | Uint8Array): string {
  const path = join(tempDir(t), "settings");
  writeFileSync(path, content);
  return path;
}

const samples = {
  JSON: `${JSON.stringify(expected, null, 2)}\n`,
  YAML: '# Comment\ndb:\n  password: "pä ss#1"\n  poolSize: 5 # Comment\ndebug: no\n',
  ".env": '# Comment\n\nexport DB__PASSWORD="pä ss#1" # Comment\n  DB__POOL_SIZE = 5 # Comment\nUNSET=\nDEBUG=no\n',
};

for (const [format, text] of Object.entries(samples)) {
  test(`a ${format} file has the same values in each form, and other bytes are refused`, async (t) => {
    for (const [form, bytes] of savedForms(text))
      assert.deepEqual(await valuesOf(fileSource(fileWith(t, bytes))), expected, form);
    assert.deepEqual(await valuesOf(fileSource(fileWith(t, withCr(text)))), expected);
    for (const [form, bytes] of notText(text))
      await assert.rejects(valuesOf(fileSource(fileWith(t, bytes))), /settings.*not UTF-8 text/, form);
  });
}

test("variables from a file with CRLF have their clean values", async () => {
  const variables = { A_DB__PASSWORD: "pä ss#1\r", A_DB__POOL_SIZE: "5\r", A_DEBUG: "no\r" };
  assert.deepEqual(await valuesOf(envSource({ prefix: "A_", variables })), expected);
});

test("a file is refused for the mistakes that publishing refuses", async (t) => {
  for (const text of ['{"debug": true,\n"debug": false}', "db:\n  password: #x7Kq\n", "db:\n  password: &x7Kq\n"]) {
    const { message } = await parseConfigDocument(text).then(
      () => assert.fail(text),
      (error: Error) => error,
    );
    assert.match(message, /line 2/);
    await assert.rejects(valuesOf(fileSource(fileWith(t, text))), (error: Error) => error.message.includes(message));
  }
});

test("a directory has one file for each setting, also as Kubernetes mounts it", async (t) => {
  const [mount, version] = [tempDir(t), "..2027_01_01"];
  const files = { app_db__password: "pä ss#1\r\n \r\n", "app_db__pool-size": "5\n", app_debug: "no", keystore: "\0" };
  mkdirSync(join(mount, version, "app_nested"), { recursive: true });
  symlinkSync(version, join(mount, "..data"));
  for (const [name, text] of Object.entries(files)) {
    writeFileSync(join(mount, version, name), text);
    symlinkSync(join("..data", name), join(mount, name));
  }
  const warnings = t.mock.method(process, "emitWarning", () => {});
  for (const dir of [mount, join(mount, version)])
    assert.deepEqual(await valuesOf(fileSource(dir, { prefix: "app_" })), expected);
  assert.match(String(warnings.mock.calls[0]?.arguments[0]), /ignoring "app_nested"/);
  const keystore = z.object({ keystore: z.string() });
  await assert.rejects(loadConfig({ schema: keystore, sources: [fileSource(mount)] }), /not UTF-8 text.*keystore/);
  await assert.rejects(valuesOf(fileSource(tempDir(t))), /has no settings/);
});

const pieces = [
  ..." \t\r\n\"'\\#:-|>&*!%@`,[]{}?=~a0é\0\x7f\x85\xa0\u2028\uFEFF\uFFFD\uFFFE😀",
  "\n \n",
  "---",
  "...",
  "<<",
  "no",
  "null",
  "1.10",
  "0x1",
  "x".repeat(90),
];
const awkward = fc.array(fc.constantFrom(...pieces), { maxLength: 8 }).map((parts) => parts.join(""));
const numRuns = iterations(1500, 100_000);

test("a configuration that is printed as YAML reads back exactly", async () => {
  const scalar = fc.oneof({ arbitrary: awkward, weight: 5 }, fc.constantFrom(null, true, 0, -1.5, 1e21, 1e-7));
  const tree = fc.dictionary(
    awkward,
    fc.oneof(scalar, fc.array(scalar), fc.dictionary(awkward, scalar, { maxKeys: 2 })),
    { minKeys: 1, maxKeys: 2 },
  );
  await fc.assert(
    fc.property(tree, async (values) => {
      assert.equal(JSON.stringify(await parseConfigDocument(formatYaml(values))), JSON.stringify(values));
    }),
    { numRuns, examples: [[{ a: "a\r\nb\n \nc" }], [{ "no=": "", "": "" }]] },
  );
});

for (const format of ["jsonl", "yaml"] as const) {
  test(`an export as ${format} reads back exactly`, async () => {
    const bytes = fc.oneof({ arbitrary: awkward, weight: 9 }, fc.uint8Array()).map((content) => Buffer.from(content));
    await fc.assert(
      fc.property(
        bytes.filter(({ length }) => length > 0),
        bytes,
        (key, value) => {
          const entry = { key: byteStringFrom(key), value, isLeased: false };
          assert.deepEqual(readEntries(`${writeEntry(entry, format)}`, format).entries, [entry]);
        },
      ),
      { numRuns, examples: [[Buffer.from("k"), Buffer.from("a\r\nb\n \nc")]] },
    );
  });
}
