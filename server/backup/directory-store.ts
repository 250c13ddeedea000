// Stores backups in a directory. A file is written as `<name>.part` and renamed once it has been verified.
import { createReadStream } from "node:fs";
import { mkdir, readdir, rm, stat, writeFile } from "node:fs/promises";
import { join, resolve } from "node:path";
import { fsyncParents, parentsToSync, renameAsync, systemDisk } from "../../lib/files/system-disk.ts";
import { type ByteRange, type Chunks, type ObjectStore, partSuffix, type Verify } from "./object-store.ts";

export class DirectoryStore implements ObjectStore {
  readonly #dir: string;

  constructor(dir: string) {
    this.#dir = resolve(dir);
  }

  urlOf(name: string): string {
    return join(this.#dir, name);
  }

  async *list(prefix: string): ReturnType<ObjectStore["list"]> {
    for (const name of await readdir(this.#dir)) {
      if (!name.startsWith(prefix)) continue;
      const stats = await stat(this.urlOf(name)).catch((error: NodeJS.ErrnoException) => {
        // The file was pruned after the directory was read.
        if (error.code !== "ENOENT") throw error;
      });
      if (stats?.isFile()) yield { name, sizeBytes: stats.size, modifiedAtMs: stats.mtimeMs };
    }
  }

  async *read(name: string, signal: AbortSignal, range?: ByteRange): Chunks {
    yield* createReadStream(this.urlOf(name), { signal, ...range });
  }

  async write(name: string, chunks: Chunks, verify: Verify, signal: AbortSignal): Promise<void> {
    const parents = parentsToSync(this.#dir);
    await mkdir(this.#dir, { recursive: true, mode: 0o700 });
    await fsyncParents(parents);
    const partPath = this.urlOf(name + partSuffix);
    try {
      await writeFile(partPath, chunks, { mode: 0o600, flush: true, signal });
      await verify(this.read(name + partSuffix, signal));
      await renameAsync(partPath, this.urlOf(name));
    } finally {
      await rm(partPath, { force: true });
    }
    await systemDisk.syncDir(this.#dir);
  }

  async remove(name: string): Promise<void> {
    await rm(this.urlOf(name), { force: true });
  }

  async removeIncomplete(isStale: (name: string) => boolean): Promise<void> {
    for (const name of await readdir(this.#dir))
      if (name.endsWith(partSuffix) && isStale(name.slice(0, -partSuffix.length))) await this.remove(name);
  }

  close(): void {}
}
