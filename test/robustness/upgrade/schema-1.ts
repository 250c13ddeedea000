// A member on the fixture of storage schema 1, for the tests of its migration.
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { connect } from "../../../sdk/index.ts";
import { freeUrls } from "../../support/members.ts";
import {
  clientOptions,
  type FixtureMember,
  fixturePath,
  readState,
  startFixtureMember,
  unpackFixture,
} from "./fixture.ts";

export interface Schema1Member extends FixtureMember {
  readonly memberDir: string;
  readonly storeDir: string;
  /** The storage schema version in `identity.json`, which decides whether the older build starts. */
  format(): number;
  /** Starts this build, and checks that it has all the data and has deleted the old files. */
  migrateAndVerify(): Promise<void>;
}

export async function unpackSchema1(dir: string): Promise<Schema1Member> {
  const manifest = unpackFixture(fixturePath(1, 1), dir);
  const member = { ...(await freeUrls()), dir, hasManagedCertificates: false };
  const memberDir = join(dir, "data", "member");
  const storeDir = join(memberDir, "store");
  return {
    ...member,
    memberDir,
    storeDir,
    format: () => JSON.parse(readFileSync(join(memberDir, "identity.json"), "utf8")).format,
    async migrateAndVerify() {
      await using server = await startFixtureMember(member);
      await using client = await connect(clientOptions(member));
      assert.deepEqual(await readState(client), manifest.dataDir);
      assert.deepEqual(readdirSync(storeDir), ["gen-1"]);
      await server.kill();
    },
  };
}
