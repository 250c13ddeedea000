// The disaster drill on one member, and the mutants that its checker must catch. s3-drill.nightly-test.ts has the full cluster.
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { iterations } from "../../support/iterations.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { mutateEach } from "../mutation/mutate.ts";
import { type DrillOptions, runDrill } from "./drill.ts";
import { startLocalSite } from "./local-site.ts";

const allMutants: readonly (readonly [name: string, options: DrillOptions, violation: RegExp])[] = [
  ["restore/fixed-bump", { backups: ["new", "same"], sessionTtlSeconds: 4 }, /fencing token of .* fell/],
  // The mutant does not wait, so a long session costs no time and is still valid however slow the machine is.
  ["restore/serves-at-once", { backups: ["new"], sessionTtlSeconds: 3600 }, /locks\/partitioned has two holders/],
];
const mutants = allMutants.slice(0, iterations(1, allMutants.length));
const builds = mutateEach(mutants.map(([name]) => name));

describe("disaster drill", () => {
  test("services survive a restore, the same restore again, and a restore of a restore", async (t) => {
    await using site = await startLocalSite(tempDir(t));
    await runDrill(site, { backups: ["new", "same", "new"], sessionTtlSeconds: 4 });
  });

  for (const [name, options, message] of mutants) {
    test(`${name} is killed`, async (t) => {
      const url = new URL("test/robustness/disaster/local-site.ts", builds.get(name));
      const mutated: typeof import("./local-site.ts") = await import(url.href);
      await using site = await mutated.startLocalSite(tempDir(t));
      await assert.rejects(runDrill(site, options), { name: "LockViolation", message });
    });
  }
});
