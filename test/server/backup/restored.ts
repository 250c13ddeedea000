// Helpers that restore a snapshot and inspect the result without starting a member.
import { createHash } from "node:crypto";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { noMetrics } from "../../../lib/metrics.ts";
import { systemClock } from "../../../lib/time/system-clock.ts";
import { BboltWriter } from "../../../server/backup/bbolt/file-writer.ts";
import { exportedTables, SnapshotExporter } from "../../../server/backup/snapshot-export.ts";
import { StateMachine } from "../../../server/core/state/state-machine.ts";
import { BufferedBackend } from "../../../server/core/storage/buffered-backend.ts";
import { LmdbStore } from "../../../server/core/storage/lmdb-store.ts";
import { type RestoreOptions, restoreMember } from "../../../server/lifecycle/bootstrap/restore.ts";

const peerUrls = ["http://127.0.0.1:2380"];

/** Equivalent to `snapshot restore FILE --data-dir`, with optional overrides. */
export function restoreInto(dataDir: string, path: string, changes: Partial<RestoreOptions> = {}) {
  return restoreMember({
    path,
    member: {
      name: "a",
      dataDir,
      initialCluster: [{ name: "a", peerUrls }],
      initialClusterToken: "etcd-cluster",
      initialAdvertisePeerUrls: peerUrls,
      walDir: undefined,
    },
    bumpRevision: 0,
    takeover: undefined,
    skipsHashCheck: false,
    clock: systemClock,
    signal: new AbortController().signal,
    onProgress: () => undefined,
    ...changes,
  });
}

/** Opens the state of an unused data directory. It is closed when the test ends. */
export function openState(t: TestContext, dataDir: string): StateMachine {
  const backend = openStore(dataDir);
  t.after(() => backend.close());
  return new StateMachine(backend);
}

function openStore(dataDir: string): BufferedBackend {
  const dir = join(dataDir, "member", "store");
  return new BufferedBackend(new LmdbStore({ dir, clock: systemClock, metrics: noMetrics }));
}

/** Exports a snapshot from an unused data directory. */
export async function exportState(dataDir: string): Promise<Buffer> {
  const backend = openStore(dataDir);
  const pages: Buffer[] = [];
  const file = new BboltWriter((written) => pages.push(Buffer.from(written)));
  const exporter = new SnapshotExporter(file);
  const dump = await backend.dump(() => undefined, undefined, exportedTables);
  for await (const chunk of dump.chunks()) exporter.add(Buffer.from(chunk));
  await dump.close();
  await backend.close();
  exporter.finish();
  return withDigest(Buffer.concat([file.finish().head, ...pages]));
}

/** Returns the snapshot of an empty store. */
export function emptySnapshot(): Buffer {
  const pages: Buffer[] = [];
  const file = new BboltWriter((written) => pages.push(Buffer.from(written)));
  new SnapshotExporter(file).finish();
  return withDigest(Buffer.concat([file.finish().head, ...pages]));
}

export const withDigest = (database: Buffer): Buffer =>
  Buffer.concat([database, createHash("sha256").update(database).digest()]);
