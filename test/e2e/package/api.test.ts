// Checks the rules of the public API on the packed declarations. docs/reference/api-report pins the API itself.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { distDir } from "../../support/built.ts";

const maxExports = 261;

const declarationFiles = {
  "quorate-client": "quorate-client/index.d.ts",
  "quorate-client/nestjs": "quorate-client/nestjs.d.ts",
  "quorate-client/fastify": "quorate-client/fastify.d.ts",
  "quorate/testing": "server/testing.d.ts",
  "quorate/server": "server/index.d.ts",
};

const entryPoints = Object.entries(declarationFiles).map(([name, file]) => {
  const text = readFileSync(join(distDir, file), "utf8");
  const exportedName = /^export (?:declare (?:abstract )?\w+|type \{) (\w+)/gm;
  const exports = new Set([...text.matchAll(exportedName)].map(([, exported]) => exported));
  return { name, text, exports: [...exports] };
});

test("the packed declarations contain no internal member", () => {
  const leaking = entryPoints.filter(({ text }) => /@internal|@hidden/.test(text)).map(({ name }) => name);
  assert.deepEqual(leaking, []);
});

test("each name has one import path", () => {
  const names = entryPoints.flatMap(({ exports }) => exports);
  const repeated = names.filter((name, index) => names.indexOf(name) !== index);
  assert.deepEqual(repeated, []);
});

test(`the entry points have at most ${maxExports} exports in all`, () => {
  for (const { name, exports } of entryPoints) assert(exports.length > 0, `found no export of ${name}`);
  const count = entryPoints.reduce((sum, { exports }) => sum + exports.length, 0);
  assert(count <= maxExports, `${count} exports`);
});
