// The plan of an undo, saved before its first write. A compaction during the undo, which its own writes can cause, then
// loses nothing, and an interrupted undo continues after its last batch.
//
// The file has JSON lines: the progress (padded, because it is overwritten in place), the header, then one per change.

import { createReadStream, createWriteStream } from "node:fs";
import { type FileHandle, open, rm } from "node:fs/promises";
import { createInterface } from "node:readline";
import { pipeline } from "node:stream/promises";
import { systemDisk } from "../../../lib/files/system-disk.ts";
import { CommandError, exitStatus } from "../client/command-error.ts";
import type { Change, Outcome } from "./changes.ts";

export type Progress = { total: number } & { [O in Outcome]: number };

const progressBytes = 160;
const encodeProgress = (progress: Progress): string => JSON.stringify(progress).padEnd(progressBytes);
const base64 = (data: Uint8Array): string => Buffer.from(data).toString("base64");

export class PlanFile implements AsyncDisposable {
  readonly path: string;
  readonly progress: Progress;
  readonly #handle: FileHandle;

  private constructor(path: string, handle: FileHandle, progress: Progress) {
    this.path = path;
    this.#handle = handle;
    this.progress = progress;
  }

  /**
   * Opens the plan at `path`. If there is none, saves `changes` there first.
   * @param header A line that identifies the cluster and the arguments of the undo.
   * @throws CommandError if the file cannot be written, or is not a plan with this `header`.
   */
  static async open(path: string, header: string, changes: AsyncIterable<Change>): Promise<PlanFile> {
    try {
      const handle = await open(path, "r+").catch(async (error: NodeJS.ErrnoException) => {
        if (error.code !== "ENOENT") throw error;
        await save(path, header, changes);
        return open(path, "r+");
      });
      const expected = Buffer.from(`\n${header}\n`);
      const { buffer } = await handle.read({ buffer: Buffer.alloc(progressBytes + expected.length), position: 0 });
      if (buffer.subarray(progressBytes).equals(expected))
        return new PlanFile(path, handle, JSON.parse(buffer.toString("utf8", 0, progressBytes)));
      await handle.close();
      throw new CommandError(`failed to open ${path}: it is not the plan of this undo. Pass another --plan-file.`);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).syscall === undefined) throw error;
      const message = `failed to save the plan: ${(error as Error).message}. Pass a writable path as --plan-file.`;
      throw new CommandError(message, exitStatus.io, { cause: error });
    }
  }

  /** The number of changes that have an outcome. */
  get processed(): number {
    const { undone, conflict, expired, tooLarge } = this.progress;
    return undone + conflict + expired + tooLarge;
  }

  /** Yields the changes that have no outcome yet. */
  async *remaining(): AsyncGenerator<Change, void, undefined> {
    let skipped = 2 + this.processed;
    const input = createReadStream(this.path);
    try {
      for await (const line of createInterface({ input })) {
        if (skipped-- > 0) continue;
        const { key, value, leaseId, modRevision } = JSON.parse(line);
        yield {
          key: Buffer.from(key, "base64"),
          value: value === undefined ? undefined : Buffer.from(value, "base64"),
          leaseId: BigInt(leaseId),
          modRevision: BigInt(modRevision),
        };
      }
    } finally {
      input.destroy();
    }
  }

  /** Records the outcomes of the next changes. It needs no fsync, because changes can be repeated. */
  async record(outcomes: readonly Outcome[]): Promise<void> {
    for (const outcome of outcomes) this.progress[outcome]++;
    await this.#handle.write(encodeProgress(this.progress), 0);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#handle.close();
  }
}

async function save(path: string, header: string, changes: AsyncIterable<Change>): Promise<void> {
  const progress: Progress = { total: 0, undone: 0, conflict: 0, expired: 0, tooLarge: 0 };
  async function* lines(): AsyncGenerator<string> {
    yield `${encodeProgress(progress)}\n${header}\n`;
    for await (const { key, value, leaseId, modRevision } of changes) {
      progress.total++;
      const row = { key: base64(key), value: value && base64(value), leaseId: `${leaseId}` };
      yield `${JSON.stringify({ ...row, modRevision: `${modRevision}` })}\n`;
    }
  }
  const partial = `${path}.${process.pid}.part`;
  try {
    // The values may be secrets.
    await pipeline(lines, createWriteStream(partial, { flags: "wx", mode: 0o600 }));
    await using handle = await open(partial, "r+");
    await handle.write(encodeProgress(progress), 0);
    await handle.sync();
    systemDisk.rename(partial, path);
  } finally {
    await rm(partial, { force: true });
  }
}
