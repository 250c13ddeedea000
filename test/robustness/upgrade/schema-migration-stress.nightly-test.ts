// Whichever file system call of the migration fails, the next start has all the data.
import assert from "node:assert/strict";
import { existsSync, mkdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { requires } from "../../support/requirements.ts";
import { sweepFaults } from "../crash/fs-faults/sweep.ts";
import { startFixtureMember } from "./fixture.ts";
import { unpackSchema1 } from "./schema-1.ts";

test("the migration from storage schema 1 survives file system faults", requires("cc"), (t) =>
  sweepFaults(t, async (dir) => {
    mkdirSync(dir);
    const member = await unpackSchema1(dir);
    const oldFile = join(member.storeDir, "data.mdb");
    const oldBytes = readFileSync(oldFile);
    return {
      faultDir: member.memberDir,
      first: /^readdir .*\/store$/,
      last: /^unlink .*\/store\/lock\.mdb$/,
      async run({ env, attempt }) {
        await attempt(async () => (await startFixtureMember(member, { env })).kill());
        // The older build starts only at version 1, and must then have the only store.
        if (existsSync(join(member.storeDir, "gen-1"))) assert.equal(member.format(), 2);
        else assert(readFileSync(oldFile).equals(oldBytes), "the old store was changed");
        await member.migrateAndVerify();
      },
    };
  }),
);
