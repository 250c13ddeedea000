// Describes the machine that the benchmark runs on.
import { closeSync, fdatasyncSync, mkdirSync, openSync, rmSync, writeSync } from "node:fs";
import { cpus, totalmem } from "node:os";
import { join } from "node:path";
import { formatCount } from "./text-table.ts";

/** @param dataRoot The parent of the servers' data directories. Created if missing. */
export function describeMachine(dataRoot: string): string {
  const processors = cpus();
  const cpu = `${processors[0]?.model.trim() ?? "unknown"}, ${processors.length} cores`;
  const disk = `${formatCount(measureSyncRate(dataRoot))} fdatasync calls per second`;
  return `${cpu}, ${Math.round(totalmem() / 2 ** 30)} GiB, ${disk}, Node ${process.version}`;
}

const syncMeasureMs = 500;

/** Returns the number of 300-byte appends per second, each followed by fdatasync. */
function measureSyncRate(folder: string): number {
  mkdirSync(folder, { recursive: true });
  const path = join(folder, `sync-rate-${process.pid}`);
  const descriptor = openSync(path, "w");
  const record = Buffer.alloc(300, 1);
  let syncs = 0;
  const startMs = performance.now();
  try {
    while (performance.now() - startMs < syncMeasureMs) {
      writeSync(descriptor, record);
      fdatasyncSync(descriptor);
      syncs++;
    }
    return (syncs / (performance.now() - startMs)) * 1000;
  } finally {
    closeSync(descriptor);
    rmSync(path);
  }
}
