// The templates of `quorate config render` and the variables of `quorate config exec`.
import assert from "node:assert/strict";
import { Readable } from "node:stream";
import { test } from "node:test";
import type { ConfigSource, StaticConfigSource } from "../../../../recipes/config/config-sources.ts";
import { envSource } from "../../../../recipes/index.ts";
import { LineReader } from "../../../../tools/cli/client/line-reader.ts";
import { toBytes } from "../../../../tools/cli/client/raw-text.ts";
import { toVariables } from "../../../../tools/cli/config/environment.ts";
import { parseTemplate } from "../../../../tools/cli/config/template.ts";

const values = {
  url: 'a&b<"c">',
  off: false,
  zero: 0,
  none: null,
  servers: [{ host: "a" }, { host: "b" }],
  ids: [1, 2],
};

test("templates insert values unescaped, or as JSON", () => {
  for (const [template, expected] of [
    ["{{url}} {{{url}}}", 'a&b<"c"> a&b<"c">'],
    ["{{json url}} {{json none}}", '"a&b<\\"c\\">" null'],
    ["{{off}} {{zero}} {{ids}} {{servers.0}}", 'false 0 [1,2] {"host":"a"}'],
    ["{{#servers}}\n{{host}}:{{zero}}\n{{/servers}}\n", "a:0\nb:0\n"],
    ["{{#off}}{{absent}}{{/off}}{{#none}}x{{/none}}", ""],
    ["{{#absent}}{{.}}{{/absent}}{{^absent}}default{{/absent}}", "default"],
  ] as const) {
    assert.equal(parseTemplate(template)(values), expected);
  }
});

test("a default keeps 0 and false, and a section prints a value as written", () => {
  const withDefault = parseTemplate("{{#a}}{{.}}{{/a}}{{^a}}80{{/a}}");
  assert.deepEqual(
    [0, false, "no", 1, null, undefined].map((a) => withDefault({ a })),
    ["0", "false", "no", "1", "80", "80"],
  );
  for (const value of [".", "a", "json .", "json a"]) {
    const sections = [`{{#a}}{{${value}}}{{/a}}`, "{{^a}}80{{/a}}"];
    for (const template of [sections.join(""), sections.toReversed().join("")])
      assert.deepEqual(
        [0, false, null].map((a) => parseTemplate(template)({ a })),
        ["0", "false", "80"],
        template,
      );
  }
  const line = parseTemplate("{{#a}}set {{.}}{{/a}}{{^a}}unset{{/a}}");
  assert.deepEqual(
    [0, "off", false].map((a) => line({ a })),
    ["set 0", "set off", "unset"],
  );
});

test("a condition that spells false is refused", () => {
  for (const template of ["{{#debug}}x{{/debug}}", "{{^debug}}x{{/debug}}"]) {
    for (const debug of ["no", "False", "off", "0"])
      assert.throws(() => parseTemplate(template)({ debug }), /condition debug is text/);
  }
  assert.equal(parseTemplate("{{#debug}}x{{/debug}}")({ debug: "yes" }), "x");
});

test("a template loops over the keys of a mapping", () => {
  const hosts = { a: { port: 1 }, "b.c": { port: 0 } };
  assert.equal(parseTemplate("{{#entries hosts}}{{key}}:{{value.port}} {{/entries hosts}}")({ hosts }), "a:1 b.c:0 ");
  assert.throws(() => parseTemplate("{{#hosts}}{{.}}{{/hosts}}")({ hosts }), /write \{\{#entries hosts\}\}/);
  assert.throws(() => parseTemplate("{{#entries ids}}{{/entries ids}}")(values), /requires a mapping/);
  assert.throws(() => parseTemplate("{{#entries typo}}{{/entries typo}}")(values), /no value for entries typo/);
});

test("templates accept quoted names", () => {
  const template = parseTemplate('{{limits."a.b"}} {{#limits}}{{"a.b"}} {{json "c.d"}}{{/limits}}');
  assert.equal(template({ limits: { "a.b": 1 }, "c.d": "x" }), '1 1 "x"');
});

test("the lines of stdin keep bytes that are not UTF-8, and characters that span chunks", async () => {
  const line = Buffer.concat([Buffer.from("é"), Buffer.from([0xff])]);
  const lines = new LineReader(Readable.from([line.subarray(0, 1), line.subarray(1), Buffer.from("\n")]));
  assert.deepEqual(toBytes((await lines.next())!), line);
});

test("templates reject missing values, missing sections and partials", () => {
  const template = parseTemplate("{{typo}}{{{none}}}{{#servers}}{{port}}{{/servers}}{{#list}}x{{/list}}{{url.part}}");
  assert.throws(() => template(values), { message: "no value for typo, none, port, list, url.part" });
  assert.throws(() => parseTemplate("{{#a}}{{>other}}{{/a}}"), /partials are not supported/);
  assert.throws(() => parseTemplate("{{#a}}"), /Unclosed section/);
});

test("variables have the names and values that env() reads", async () => {
  const tree = { http: { timeoutMs: 250, tls: false }, hosts: ["a", "b"], name: "x y" };
  const variables = toVariables({ ...tree, none: null }, "APP_");
  assert.deepEqual(variables, {
    APP_HTTP__TIMEOUT_MS: "250",
    APP_HTTP__TLS: "false",
    APP_HOSTS: '["a","b"]',
    APP_NAME: "x y",
  });
  const source = envSource({ prefix: "APP_", variables }) as ConfigSource & StaticConfigSource;
  assert.deepEqual((await source.read()).tree, tree);
  assert.deepEqual(toVariables({ "a=b-c": 1 }, ""), { A_B_C: "1" });
});

test("values that cannot be variables are rejected without being quoted", () => {
  assert.throws(
    () => toVariables({ maxIdle: 1, max_idle: 2 }, ""),
    /maxIdle and max_idle both map to the variable MAX_IDLE/,
  );
  assert.throws(() => toVariables({ a: "secret\0" }, ""), /^CommandError: a contains a NUL character/);
  assert.throws(() => toVariables({ a: "x".repeat(128 * 1024) }, ""), /^CommandError: a exceeds the size limit/);
});
