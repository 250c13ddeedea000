// Writes the fixture for this build's versions. Usage: npm run tool -- fixture [ARCHIVE]
import { existsSync } from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import os from "node:os";
import { resolve } from "node:path";
import { supportedFeatureVersions } from "../../../server/core/state/feature-version.ts";
import { currentFormat } from "../../../server/lifecycle/datadir/identity.ts";

const hostName = os.hostname();
// Locks, elections and registrations store the host name, which the recipes may read as they load.
os.hostname = () => "fixture";
syncBuiltinESMExports();
const { fixturePath } = await import("./fixture.ts");
const { writeFixture } = await import("./write-fixture.ts");

const archive = resolve(process.argv[2] ?? fixturePath(currentFormat, supportedFeatureVersions.max));
if (existsSync(archive))
  throw new Error(`failed to write ${archive}: it exists. Keep it, and pass another path for an additional fixture`);
await writeFixture(archive, hostName);
console.log(`wrote ${archive}`);
