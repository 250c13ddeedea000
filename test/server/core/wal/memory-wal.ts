// Test helpers for a WAL on an in-memory disk.
import assert from "node:assert/strict";
import { silentLogger } from "../../../../lib/log/logger.ts";
import { noMetrics } from "../../../../lib/metrics.ts";
import type { SeededRandom } from "../../../../lib/seeded-random.ts";
import type { Save } from "../../../../server/core/raft/ready.ts";
import {
  type Entry,
  emptyHardState,
  type HardState,
  noEntryId,
  type SnapshotMeta,
} from "../../../../server/core/raft/types.ts";
import { Wal, type WalOptions } from "../../../../server/core/wal/wal.ts";
import type { WalError } from "../../../../server/core/wal/wal-error.ts";
import {
  type DiskFault,
  type DiskOperation,
  MemoryDisk,
  type MemoryDiskOptions,
} from "../../../../server/testing/memory-disk.ts";
import { microtasks, VirtualClock } from "../../../support/virtual-clock.ts";

export const walDir = "/data/log";

export interface OpenLog {
  readonly log: Wal;
  readonly clock: VirtualClock;
  /** Ids of saves that were reported as durable, in order. */
  readonly saved: number[];
  readonly failures: WalError[];
}

/** Creates a disk on which the WAL's parent directory is durable. */
export function diskWithWalDir(random: SeededRandom): MemoryDisk {
  const disk = new MemoryDisk({ random });
  disk.makeDir("/data");
  return disk.copy();
}

/** A disk whose operations are completed manually, in order. */
export class SlowDisk {
  readonly disk: MemoryDisk;
  fault: ((operation: DiskOperation) => DiskFault | undefined) | undefined;
  isFast = true;
  readonly #waiting: (() => void)[] = [];

  constructor(random: SeededRandom, from?: MemoryDisk, capacityBytes?: number) {
    const options: MemoryDiskOptions = {
      random,
      schedule: (_, complete) => {
        if (this.isFast) queueMicrotask(complete);
        else this.#waiting.push(complete);
      },
      faultOf: (operation) => this.fault?.(operation),
      ...(capacityBytes === undefined ? {} : { capacityBytes }),
    };
    this.disk = (from ?? diskWithWalDir(random)).copy(options);
  }

  async completeSome(count: number): Promise<void> {
    for (let i = 0; i < count; i++) this.#waiting.shift()?.();
    await microtasks();
  }

  async completeAll(): Promise<void> {
    while (this.#waiting.length > 0) await this.completeSome(this.#waiting.length);
  }
}

export async function openLog(
  disk: MemoryDisk,
  options: Partial<Pick<WalOptions, "segmentBytes" | "frameBytes" | "cacheBytes">> & {
    readonly random?: SeededRandom;
  } = {},
): Promise<OpenLog> {
  const saved: number[] = [];
  const failures: WalError[] = [];
  const clock = new VirtualClock();
  const log = await Wal.open({
    disk,
    dir: walDir,
    clock,
    logger: silentLogger,
    metrics: noMetrics,
    bootstrap: { base: noEntryId, hardState: emptyHardState },
    segmentBytes: 8192,
    ...options,
    onSaved: (id) => saved.push(id),
    onFailed: (error) => failures.push(error),
  });
  return { log, clock, saved, failures };
}

export function entryOf(
  index: number,
  term: number,
  data: Uint8Array | string = `entry ${index} of term ${term}`,
): Entry {
  return { index, term, kind: "normal", data: Buffer.from(data) };
}

export function saveOf(
  id: number,
  entries: readonly Entry[],
  hardState: Partial<HardState> = {},
  snapshot?: SnapshotMeta,
): Save {
  const term = entries.at(-1)?.term ?? snapshot?.term ?? 1;
  return {
    id,
    hardState: { term, vote: 7n, commit: 0, ...hardState },
    snapshot,
    entries,
    messagesAfter: [],
  };
}

/** Saves and waits until that is durable. */
export async function saveNow({ log, saved }: OpenLog, save: Save): Promise<void> {
  log.save(save);
  while (saved.at(-1) !== save.id) await microtasks();
}

export function textOfEntry({ index, term, kind, data }: Entry): string {
  return `${term}/${index} ${kind} ${Buffer.from(data).toString("base64")}`;
}

/** Formats the WAL's contents for comparison. */
export function contentOf(log: Wal): string[] {
  const { term, vote, commit } = log.hardState;
  const first = log.firstIndex();
  const last = log.lastIndex();
  const lines = [`hard state ${term} ${vote} ${commit}`, `after ${log.term(first - 1)}/${first - 1}`];
  for (let index = first; index <= last;) {
    const entries = log.entries(index, last + 1, 300);
    assert(typeof entries !== "string", `entry ${index}: ${String(entries)}`);
    assert.equal(entries[0]?.index, index);
    for (const entry of entries) {
      assert.equal(log.term(entry.index), entry.term);
      lines.push(textOfEntry(entry));
    }
    index += entries.length;
  }
  return lines;
}
