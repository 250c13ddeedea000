// Keeps the mutants in sync with the source: a change to a mutated line must update the mutant too.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { repositoryRoot } from "../../support/paths.ts";
import { allMutants } from "./all.ts";
import { editsOf } from "./mutant.ts";
import { mutate } from "./mutate.ts";

test("the text that a mutant replaces occurs exactly once", () => {
  const wrong: string[] = [];
  for (const mutant of allMutants) {
    for (const { file, line, broken } of editsOf(mutant)) {
      const count = readFileSync(join(repositoryRoot, file), "utf8").split(line).length - 1;
      if (count !== 1) wrong.push(`${mutant.name}: ${count} times in ${file}: ${line}`);
      if (broken === line) wrong.push(`${mutant.name} changes nothing in ${file}`);
    }
  }
  assert.deepEqual(wrong, []);
});

test("each mutant has a unique, module-prefixed name and a description", () => {
  const names = allMutants.map(({ name }) => name);
  assert.deepEqual(
    names.filter((name, at) => names.indexOf(name) !== at),
    [],
  );
  for (const { name, description } of allMutants) {
    assert.match(name, /^[a-z]+\/[a-z]+(-[a-z]+)*$/);
    assert.match(description, /^[A-Z].*\.$/);
  }
});

test("a mutant affects only its own build", async () => {
  const url = (build: URL): string => new URL("server/core/raft/inflights.ts", build).href;
  const isFull = async (build: URL): Promise<boolean> => {
    const { Inflights }: typeof import("../../../server/core/raft/inflights.ts") = await import(url(build));
    const inflights = new Inflights(1, 1000);
    inflights.add(1, 1);
    return inflights.full;
  };
  assert.equal(await isFull(mutate(["raft/inflight-limit-ignored"])), false);
  assert.equal(await isFull(mutate([])), true);
  assert.throws(() => mutate(["raft/no-such-bug"]), /unknown mutant raft\/no-such-bug/);
});
