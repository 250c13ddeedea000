// Each script reproduces a behavior of other software that our code works around, or that the docs warn of. When one fails,
// that software has changed: search for the script's name, and remove or correct what cites it.
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { repositoryRoot } from "../../support/paths.ts";
import { mustRun } from "../../support/process.ts";
import { requires } from "../../support/requirements.ts";

const dir = join(repositoryRoot, "test/compat/upstream");

for (const script of readdirSync(dir).filter((name) => name.endsWith(".sh"))) {
  test(`${script} still reproduces`, requires("curl", "go", "haproxy", "openssl"), async () => {
    await mustRun("bash", [join(dir, script)], { timeoutMs: 300_000 });
  });
}
