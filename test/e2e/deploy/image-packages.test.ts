// Runs the Dockerfile's installation of the production packages as a dry run.
import assert from "node:assert/strict";
import { copyFileSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { repositoryRoot } from "../../support/paths.ts";
import { mustRun } from "../../support/process.ts";
import { tempDir } from "../../support/temp-dir.ts";

test("the image gets the AWS SDK and no development package, all at the versions of the lockfile", async (t) => {
  const dir = tempDir(t);
  for (const name of ["package.json", "package-lock.json"]) copyFileSync(join(repositoryRoot, name), join(dir, name));
  const dockerfile = readFileSync(join(repositoryRoot, "server/deploy/Dockerfile"), "utf8").replaceAll("\\\n", "");
  const script = /^RUN --mount=\S+ (.*--omit=dev.*)$/m.exec(dockerfile)![1]!;
  // Without a registry and a cache, any version that npm tries to choose by itself fails the command.
  const env = { ...process.env, npm_config_cache: join(dir, "cache"), npm_config_offline: "true" };
  const { stdout } = await mustRun("sh", ["-c", `${script} --dry-run --json --loglevel=error`], { cwd: dir, env });
  const added: { name: string; version: string; path: string }[] = JSON.parse(stdout.slice(stdout.indexOf("{"))).add;
  const { packages } = JSON.parse(readFileSync(join(repositoryRoot, "package-lock.json"), "utf8"));
  for (const { version, path } of added)
    assert.equal(version, packages[path.slice(path.indexOf("node_modules/"))]?.version, path);
  const names = added.map(({ name }) => name);
  for (const name of ["@aws-sdk/client-s3", "@aws-sdk/lib-storage", "lmdb"]) assert(names.includes(name), name);
  assert(!names.includes("typescript"));
});
