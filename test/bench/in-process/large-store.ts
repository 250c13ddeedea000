// Builds a data directory with many keys and caches it. The cache key is a hash of the code that writes the data.
import { createHash } from "node:crypto";
import { existsSync, readdirSync, readFileSync, renameSync, rmSync } from "node:fs";
import { join } from "node:path";
import { ProgressBar } from "../../../server/cli/client/progress-bar.ts";
import { repositoryRoot } from "../../support/paths.ts";
import { formatCount } from "../lib/text-table.ts";
import { fill } from "../measure.ts";
import { quorateTarget, RunningTarget } from "../target.ts";

/** Source directories that can affect the on-disk format. */
const formatFolders = ["wal", "state", "storage", "raft"];

/** Returns the cached data directory. Builds it if it is missing or `isFresh` is set. */
export async function findLargeStore(dataRoot: string, keys: number, isFresh: boolean): Promise<string> {
  const folder = join(dataRoot, `store-${keys}-${codeDigest()}`);
  if (isFresh) rmSync(folder, { recursive: true, force: true });
  if (existsSync(folder)) return folder;
  removeOthers(dataRoot, keys);
  const progress = new ProgressBar(`building a store of ${formatCount(keys)} keys`);
  await using running = await RunningTarget.start(quorateTarget(), { members: 1, dataRoot });
  const startMs = Date.now();
  await fill(running, keys, (done) => {
    const seconds = (Date.now() - startMs) / 1000;
    progress.update(done / keys, `${formatCount(done)} keys, ${formatCount(done / seconds)}/s`);
  });
  progress.clear();
  await running.stop();
  renameSync(running.dataDirs[0]!, folder);
  return folder;
}

/** Removes stores built by other versions, which are large and no longer usable. */
function removeOthers(dataRoot: string, keys: number): void {
  for (const name of readdirSync(dataRoot)) {
    if (name.startsWith(`store-${keys}-`)) rmSync(join(dataRoot, name), { recursive: true, force: true });
  }
}

function codeDigest(): string {
  const hash = createHash("sha256");
  for (const folder of formatFolders) {
    const root = join(repositoryRoot, "dist", "server", folder);
    const files = readdirSync(root, { recursive: true, encoding: "utf8" }).filter((name) => name.endsWith(".js"));
    for (const file of files.sort()) hash.update(readFileSync(join(root, file)));
  }
  return hash.digest("hex").slice(0, 12);
}
