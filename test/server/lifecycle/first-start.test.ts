// An interrupted first start and an incomplete copy leave the same files. Only the identity tells them apart.
import assert from "node:assert/strict";
import { readdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { systemDisk } from "../../../lib/files/system-disk.ts";
import { silentLogger } from "../../../lib/log/logger.ts";
import { openDataDir } from "../../../server/lifecycle/datadir/data-dir.ts";
import { createIdentity } from "../../../server/lifecycle/datadir/identity.ts";
import { startMember } from "../../../server/server.ts";
import { resolveConfig } from "../../../tools/cli/serve/resolve-config.ts";
import { freeUrls, memberFlags } from "../../support/members.ts";
import { tempDir } from "../../support/temp-dir.ts";

test("an identity alone is completed by a first start, and refused after one", async (t) => {
  const dataDir = tempDir(t);
  const resolved = await resolveConfig(
    [...memberFlags({ dataDir, ...(await freeUrls()) }), "--backup-location=none"],
    {},
  );
  assert(resolved.kind === "config");
  const config = resolved.config.member;
  const startAndStop = async () =>
    (await startMember(config, { logger: silentLogger, onFailed: assert.ifError })).close();
  const dir = await openDataDir(dataDir);
  await createIdentity(systemDisk, dir, config, undefined);
  await startAndStop();

  for (const name of readdirSync(dir)) if (name !== "identity.json") rmSync(join(dir, name), { recursive: true });
  await assert.rejects(startAndStop(), /directories.json and the WAL are missing/);
});
