// The client's manifest must declare what the tests install, which the root manifest and projects.ts decide.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { basename, join } from "node:path";
import { test } from "node:test";
import { repositoryRoot } from "../../support/paths.ts";
import { projects } from "./projects.ts";

const readManifest = (dir: string) => JSON.parse(readFileSync(join(repositoryRoot, dir, "package.json"), "utf8"));
const root = readManifest(".");
const client = readManifest("scripts/quorate-client");

test("the client has the version, license, engines and dependency versions of the root manifest", () => {
  for (const field of ["version", "license", "engines"]) assert.deepEqual(client[field], root[field]);
  const tested = Object.keys(client.dependencies).map((name) => [name, root.dependencies[name]]);
  assert.deepEqual(client.dependencies, Object.fromEntries(tested));
});

test("the root package exports the client's entry points, with their peers", () => {
  const { "./package.json": _, ...entries } = client.exports;
  for (const [path, { types, default: script }] of Object.entries<{ types: string; default: string }>(entries)) {
    const moved = {
      types: types.replace("./", "./dist/client/"),
      default: `./scripts/entries/${basename(script, ".js")}.cjs`,
    };
    assert.deepEqual(root.exports[path], moved);
  }
  assert.partialDeepStrictEqual(root.peerDependencies, client.peerDependencies);
  assert.partialDeepStrictEqual(root.peerDependenciesMeta, client.peerDependenciesMeta);
});

test("the client's peers are optional, and their ranges are the tested majors", () => {
  const installed = projects.flatMap(({ packages }) => packages);
  for (const [name, range] of Object.entries<string>(client.peerDependencies)) {
    const versions = installed.filter((spec) => spec.startsWith(`${name}@`)).map((spec) => spec.slice(name.length + 1));
    const majors = [root.devDependencies[name], ...versions].map((version) => version.split(".")[0]);
    assert.deepEqual({ [name]: new Set(range.split(" || ")) }, { [name]: new Set(majors) });
    assert.deepEqual(client.peerDependenciesMeta[name], { optional: true });
  }
});
