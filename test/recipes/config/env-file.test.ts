// The values of `.env` files, beside those of Node.js and Docker Compose.
// biome-ignore-all lint/suspicious/noTemplateCurlyInString: these are references in `.env` files
import assert from "node:assert/strict";
import { existsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { parseEnv } from "node:util";
import { z } from "zod";
import { parseEnvFile } from "../../../recipes/config/env-file.ts";
import { defaultsSource, fileSource, loadConfig } from "../../../recipes/index.ts";
import { fc } from "../../support/fast-check.ts";
import { iterations } from "../../support/iterations.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { waitFor } from "../../support/wait.ts";
import { silent } from "./releases/releases-support.ts";

const schema = z.object({ a: z.string(), last: z.string() });

/** Returns the value of `A`, the only one of `lines` that the schema reads. They start at line 3. */
async function read(t: TestContext, lines: string, options: Parameters<typeof fileSource>[1] = {}): Promise<string> {
  const path = join(tempDir(t), ".env");
  writeFileSync(path, `Q_SET=h\nQ_EMPTY=\n${lines}\nLAST=1\n`);
  const sources = [defaultsSource({ a: "default" }), fileSource(path, options)];
  await using config = await loadConfig({ schema, sources, logger: silent });
  assert.equal(config.current.last, "1");
  return config.current.a;
}

const isRefused =
  (code: string) =>
  (error: Error & { code: string }): boolean =>
    error.code === code && /line 3: /.test(error.message) && !error.message.includes("x7Kq");

test("a line has the value on which its readers agree", async (t) => {
  for (const [lines, value] of [
    ["A=a=b: c", "a=b: c"],
    ["A='pa$$word'", "pa$$word"],
    ["A=5$ $1 $-", "5$ $1 $-"],
    ["A=C:\\new", "C:\\new"],
    ["A='C:\\'", "C:\\"],
    ["A=' a#\\n\"${B}'", ' a#\\n"${B}'],
    ['A="a\\nb\r\nc"', "a\nb\nc"],
    ['A={"a":1}', '{"a":1}'],
    ["A='\"abc\"'", '"abc"'],
    ["A='\"8080\"'", '"8080"'],
    ["A=a\u2028B=c", "a\u2028B=c"],
    ["A=$x\nA=2", "2"],
    ["A=1\na=1", "1"],
    ["A=", "default"],
    ["A= # comment", "default"],
    ["A=1\nA=", "default"],
  ])
    assert.equal(await read(t, lines!), value, lines);
  await assert.rejects(read(t, "A=1\na=2"), /conflicts with/);
});

test("a value that has several readings is refused if the schema reads it", async (t) => {
  const dollars = ["$x7Kq", "${x7Kq}", "x7Kq$$", '"x7Kq$$1"', "x7Kq$\u212a", "$(x7Kq)", '"x7Kq\\$"', "`$x7Kq`"];
  for (const written of [...dollars, "#x7Kq", " #x7Kq", "x7Kq#1", '"x7Kq\\"b"', "'x7Kq'b", "'x7Kq\\'s'", '""', "' '"]) {
    await assert.rejects(read(t, `A=${written}`), isRefused("CONFIG_INVALID"), written);
    assert.equal(await read(t, `OTHER=${written}\nA=1`), "1", written);
  }
});

test("a line that cannot be delimited is refused, whatever its name", async (t) => {
  for (const lines of [
    "export B=x7Kq A=1",
    'B="x7Kq" A=1',
    'B="x7Kq',
    'B="x7Kq\nA="1"',
    'B="x7Kq\\"\nA="1"',
    'B="{\\"x7Kq\\":\nA=1}"',
    "x7Kq",
    "[x7Kq]",
  ])
    await assert.rejects(read(t, lines), isRefused("CONFIG_UNAVAILABLE"), lines);
});

test("every value that is accepted is the one that Node.js reads", async () => {
  const piece = fc.constantFrom(..."ab1 #$\"'`\\=:{}\n", "\\n", " #", "\nB=", "\nA=");
  const line = fc.tuple(fc.constantFrom("A=", "B=", "export A=", "A = ", " B="), fc.array(piece, { maxLength: 6 }));
  let compared = 0;
  const property = fc.property(fc.array(line, { minLength: 1, maxLength: 3 }), (lines) => {
    const text = lines.map(([start, pieces]) => `${start}${pieces.join("")}\n`).join("");
    let parsed: ReturnType<typeof parseEnvFile>;
    try {
      parsed = parseEnvFile(text);
    } catch (error) {
      return assert.match((error as Error).message, /^line \d+: /);
    }
    // Node.js takes the line after `A= ` for its value, keeps `export` in the name of an empty value, and reads
    // an indented comment after such a value as a name.
    if (/= +\n|export A=\n|=\n\s+#/.test(text)) return;
    const expected = parseEnv(text);
    const last = new Map(parsed.map((one) => [one.name, one]));
    assert.deepEqual([...last.keys()].sort(), Object.keys(expected).sort());
    for (const { name, text: value, problem } of last.values()) {
      if (problem !== undefined) continue;
      assert.equal(value, expected[name]);
      compared++;
    }
  });
  await fc.assert(property, { numRuns: iterations(5000, 500_000) });
  assert(compared > 1000);
});

const expand = { expand: true };

test("expansion gives the values of Docker Compose", async (t) => {
  for (const [written, value] of [
    ["${Q_SET}/api", "h/api"],
    ["$Q_SET.x-$Q_SET", "h.x-h"],
    ['"a\\n$Q_SET"', "a\nh"],
    ["'$Q_SET'", "$Q_SET"],
    ["a$$Q_SET$$$Q_SET", "a$Q_SET$h"],
    ['"\\$Q_SET"', "$Q_SET"],
    ["5$ $1 $& {a} \\", "5$ $1 $& {a} \\"],
    ["${Q_UNSET:-d}${Q_UNSET-e}${Q_EMPTY:-f}${Q_EMPTY-g}", "def"],
    ["${Q_SET:+d}${Q_UNSET+e}${Q_EMPTY:+f}${Q_EMPTY+g}", "dg"],
    ["${Q_UNSET:-${Q_SET}-1}}", "h-1}"],
    ["${Q_SET:-$Q_UNSET}", "h"],
    ["${Q_SET:?missing}x${Q_EMPTY?missing}", "hx"],
    ["encrypted:$Q_SET", "encrypted:h"],
  ])
    assert.equal(await read(t, `A=${written}`, expand), value, written);
});

test("the environment precedes earlier lines, and what is inserted is not expanded again", async (t) => {
  t.after(() => delete process.env["Q_SET"]);
  for (const text of ["pa$word", "$Q_SET$Q_SET", "$&$`", "\\$", "}${"]) {
    assert.equal(await read(t, `B='${text}'\nA=<$B>`, expand), `<${text}>`);
    process.env["Q_SET"] = text;
    assert.equal(await read(t, "A=<$Q_SET>", expand), `<${text}>`);
  }
  assert.equal(await read(t, "A=1\nA=$A$A", expand), "11");
});

test("a reference that cannot be resolved is refused if the schema reads it, and no command runs", async (t) => {
  const marker = join(tempDir(t), "ran");
  const unresolved = ["$x7Kq", "${x7Kq}", "$A", "$LAST", "$constructor", "${Q_EMPTY:?x7Kq}", "$Q_EMPTY"];
  const malformed = ["${x7Kq", "${x7Kq:-a", "${x7Kq:=a}", "${x7Kq.a}", "\\$Q_SET", `$(touch ${marker})`];
  for (const written of [...unresolved, ...malformed]) {
    await assert.rejects(read(t, `A=${written}`, expand), isRefused("CONFIG_INVALID"), written);
    assert.equal(await read(t, `OTHER=${written.replace("$A", "$OTHER")}\nA=1`, expand), "1", written);
  }
  await assert.rejects(read(t, "B=a#b\nA=$B", expand), /line 4: it refers to the invalid line 3/);
  assert.equal(await read(t, `B='$(touch ${marker})'\nA=$B`, expand), `$(touch ${marker})`);
  assert(!existsSync(marker));
});

test("expansion has limits of growth and references", async (t) => {
  await assert.rejects(read(t, `B=${"x".repeat(40_000)}\nA=$B$B`, expand), /limit of 65536 characters/);
  await assert.rejects(read(t, `A=x\n${"A=$A$A\n".repeat(400)}`, expand), /refers to the invalid line/);
  await assert.rejects(read(t, `A=${"$Q_SET".repeat(1001)}`, expand), /more than 1000 references/);
  assert.equal(await read(t, `A=${"${Q_UNSET:-".repeat(1000)}x${"}".repeat(1000)}`, expand), "x");
});

test("a line that another refers to is in use", async (t) => {
  const path = join(tempDir(t), ".env");
  writeFileSync(path, "Q_HOST=h\nDB__HOST=${Q_HOST}/exact\nUNUSED=1\n");
  const warnings: string[] = [];
  await using config = await loadConfig({
    schema: z.object({ db: z.object({ host: z.string() }) }),
    sources: [fileSource(path, { expand: true })],
    logger: { ...silent, warn: (...args: unknown[]) => void warnings.push(JSON.stringify(args)) },
  });
  assert.deepEqual(config.current, { db: { host: "h/exact" } });
  await waitFor("the unread line is reported", () => warnings.length > 0);
  assert.match(warnings.join(), /UNUSED/);
  assert.doesNotMatch(warnings.join(), /Q_HOST/);
});
