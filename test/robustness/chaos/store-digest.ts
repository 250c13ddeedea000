// Compares the stores of stopped members table by table, including data that no request exposes.
import { createHash } from "node:crypto";
import { join } from "node:path";
import { noMetrics } from "../../../lib/metrics.ts";
import { systemClock } from "../../../lib/time/system-clock.ts";
import { LmdbStore } from "../../../server/core/storage/lmdb-store.ts";
import { type TableName, tableNames } from "../../../server/core/storage/tables.ts";
import type { Cluster } from "./cluster/cluster.ts";

/** Tables with member-specific rows, which may differ. */
const ownTables: readonly TableName[] = ["meta"];
const revisionBytes = 6;
const attempts = 4;

interface Digest {
  /** The latest revision on disk. */
  readonly revision: number;
  readonly tables: ReadonlyMap<TableName, { readonly rows: number; readonly hash: string }>;
}

/**
 * Stops all members and compares their stores. Compacted rows are ignored, because each member deletes them
 * asynchronously.
 */
export async function compareStores(
  cluster: Cluster,
  revision: number,
  compactRevision: number,
): Promise<readonly string[]> {
  for (let attempt = 1; ; attempt++) {
    for (const { process } of cluster.members) await process.stop();
    const digests = await Promise.all(
      cluster.members.map(async ({ name, volume }) => ({ name, ...(await digestOf(volume.folder, compactRevision)) })),
    );
    const behind = digests.filter((digest) => digest.revision < revision);
    // A member that stopped before its last flush has the remaining entries in its WAL and flushes them after a
    // restart.
    if (behind.length > 0 && attempt < attempts) {
      await cluster.heal();
      continue;
    }
    const problems = behind.map(({ name, revision: found }) => `${name} has ${found} of ${revision} on disk`);
    const [first, ...others] = digests;
    for (const other of others) {
      for (const [table, found] of other.tables) {
        const expected = first!.tables.get(table);
        if (expected?.hash === found.hash) continue;
        problems.push(
          `${table} of ${first!.name} (${expected?.rows} rows) and ${other.name} (${found.rows}) differ on disk`,
        );
      }
    }
    return problems;
  }
}

async function digestOf(dataDir: string, compactRevision: number): Promise<Digest> {
  const folder = join(dataDir, "member", "store");
  const store = new LmdbStore({ dir: folder, clock: systemClock, metrics: noMetrics });
  try {
    let revision = 1;
    const tables: [TableName, { rows: number; hash: string }][] = [];
    for (const table of tableNames.filter((name) => !ownTables.includes(name))) {
      const hash = createHash("sha256");
      let rows = 0;
      for (const { key, value } of store.scan(table, "", undefined)) {
        const at = revisionOf(table, key);
        if (table === "events") revision = Math.max(revision, at ?? 0);
        if (at !== undefined && at <= compactRevision) continue;
        rows += 1;
        hash.update(`${key.length} ${value.length} `).update(Buffer.from(key, "latin1")).update(value);
      }
      tables.push([table, { rows, hash: hash.digest("hex") }]);
    }
    return { revision, tables: new Map(tables) };
  } finally {
    await store.close();
  }
}

/** Returns the revision of a row in a table that is subject to compaction. */
function revisionOf(table: TableName, key: string): number | undefined {
  if (table === "events") return Buffer.from(key, "latin1").readUIntBE(0, revisionBytes);
  if (table !== "history" && table !== "longHistory") return undefined;
  return Buffer.from(key.slice(-revisionBytes), "latin1").readUIntBE(0, revisionBytes);
}
