// Describes the machine that the benchmark runs on.
import { closeSync, fdatasyncSync, mkdirSync, openSync, readFileSync, rmSync, writeSync } from "node:fs";
import { arch, cpus, loadavg, platform, release, totalmem } from "node:os";
import { join } from "node:path";
import { performance } from "node:perf_hooks";

export interface MachineFacts {
  readonly cpu: string;
  readonly cores: number;
  readonly memoryGib: number;
  readonly system: string;
  readonly node: string;
  readonly v8: string;
  /** The Quorate version. */
  readonly quorate: string;
  readonly dataRoot: string;
  /** Single-threaded 300-byte appends per second, each followed by fdatasync. */
  readonly syncsPerSecond: number;
  /** The one-minute load average before the start. Above 0.5, other work may affect the results. */
  readonly loadBefore: number;
}

/**
 * @param packageFile The path of package.json.
 * @param dataRoot The parent of the servers' data directories. Created if missing.
 */
export function readMachineFacts(packageFile: string, dataRoot: string): MachineFacts {
  const { version } = JSON.parse(readFileSync(packageFile, "utf8")) as { version: string };
  const processors = cpus();
  return {
    cpu: processors[0]?.model.trim() ?? "unknown",
    cores: processors.length,
    memoryGib: Math.round(totalmem() / 2 ** 30),
    system: `${platform()} ${release()} ${arch()}`,
    node: process.version,
    v8: process.versions.v8,
    quorate: version,
    dataRoot,
    syncsPerSecond: measureSyncRate(dataRoot),
    loadBefore: loadavg()[0] ?? Number.NaN,
  };
}

const syncMeasureMs = 500;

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

export function formatMachineFacts(facts: MachineFacts): string {
  return [
    `${facts.cpu}, ${facts.cores} cores, ${facts.memoryGib} GiB, ${facts.system}; load before the start ${facts.loadBefore.toFixed(2)}`,
    `Node ${facts.node} (V8 ${facts.v8}), quorate ${facts.quorate}`,
    `data in ${facts.dataRoot}: ${Math.round(facts.syncsPerSecond).toLocaleString("en-US")} fdatasync appends/s`,
  ].join("\n");
}
