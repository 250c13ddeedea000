// etcd configuration files start a member unchanged.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { resolveConfig } from "../../../../tools/cli/serve/resolve-config.ts";
import { formatProblems } from "../../../../tools/cli/serve/setting.ts";
import { tempDir } from "../../../support/temp-dir.ts";
import { everyKeyFile, sampleFile } from "./sample-file.ts";

test("a member starts with every key of etcd's sample configuration", async (t) => {
  const path = join(tempDir(t), "etcd.conf.yml");
  for (const content of [sampleFile, everyKeyFile()]) {
    writeFileSync(path, content);
    const resolved = await resolveConfig(["--config-file", path], {});
    assert(
      resolved.kind === "config",
      resolved.kind === "problems" ? formatProblems(resolved.problems) : resolved.kind,
    );
    assert.equal(resolved.config.member.name, "default");
    assert.equal(resolved.config.member.strictReconfigCheck, false);
  }
});
