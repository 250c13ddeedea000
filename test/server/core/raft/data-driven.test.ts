// Runs the data-driven tests in testdata/. REWRITE=1 updates their expected output; review the diff before committing.
import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { runDataDriven } from "../../../support/datadriven.ts";
import { repositoryRoot } from "../../../support/paths.ts";
import { Story } from "./data-driven.ts";

const folder = join(repositoryRoot, "test/server/core/raft/testdata");
const files = readdirSync(folder).filter((file) => file.endsWith(".txt"));
assert(files.length > 0, folder);

for (const file of files)
  test(`story: ${file.replace(".txt", "").replaceAll("-", " ")}`, () => {
    const story = new Story();
    runDataDriven(join(folder, file), (command) => story.run(command));
  });
