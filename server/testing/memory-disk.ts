// An in-memory `Disk` for tests and the simulator. It gives only the guarantees of a real file system: a crash may lose
// any unsynced sector. It has no clock or randomness of its own. The caller decides when operations complete and which
// ones fail, and supplies the random source for crashes.
//
// Semantics:
// - An asynchronous operation has no effect until `schedule` completes it, and operations on one file may complete in
//   any order. A write reads its buffer on completion, as Node's thread pool does, so modifying the buffer earlier
//   changes what is written.
// - `writeDurably` survives every crash once it has completed.
// - `write` is visible once it has completed, and durable once a `sync` that started later has completed. Until then a
//   crash keeps a random subset of its sectors (512 bytes, aligned in the file). The same applies to in-flight writes
//   of both kinds. Sector writes are atomic.
// - After a crash, a file extends at least to its last surviving sector.
// - `open` with "create", `makeDir`, `rename` and `remove` are durable once a `syncDir` of the parent directory that
//   started later has completed. Until then a crash keeps a random subset of them, each atomically.
// - A failed `sync` discards the file's dirty state, as on Linux: reads still see the data, but no later sync persists
//   it. A failed write leaves a random subset of its sectors.
// - `capacityBytes` limits the total size of all files. A write beyond it fails with ENOSPC and changes nothing.
import { dirname } from "node:path/posix";
import { queueMicrotask } from "../../lib/async/microtask.ts";
import type { Disk, DiskFile } from "../../lib/files/disk.ts";
import type { SeededRandom } from "../../lib/seeded-random.ts";

const sectorBytes = 512;

/** Paths are stored with slashes. On Windows, `path.join` produces backslashes. */
const normalize = (path: string): string => path.replaceAll("\\", "/");

export type DiskOperationKind = "write" | "write-durably" | "sync" | "sync-dir" | "close";

/** A pending asynchronous operation. */
export interface DiskOperation {
  readonly kind: DiskOperationKind;
  /** The path that the file was opened with, or the directory's path. */
  readonly path: string;
  readonly bytes: number;
}

export type DiskFault = "EIO" | "ENOSPC";

export interface MemoryDiskOptions {
  /** Decides which unsynced changes survive a crash. */
  readonly random: SeededRandom;
  /** Receives each asynchronous operation and calls `complete` at most once. Default: completes it in a microtask. */
  readonly schedule?: (operation: DiskOperation, complete: () => void) => void;
  /** Called when an operation completes. Returning an error code makes the operation fail. */
  readonly faultOf?: (operation: DiskOperation) => DiskFault | undefined;
  readonly capacityBytes?: number;
}

/** A write whose sectors may be lost in a crash. */
interface UnsyncedWrite {
  readonly offset: number;
  readonly bytes: Buffer;
}

/** An inode: the contents of a file, independent of its name. */
class Node {
  readonly isDirectory: boolean;
  /** The contents that reads see. */
  bytes: Buffer;
  /** The contents that are guaranteed to survive a crash. */
  durable: Buffer;
  /** Completed but unsynced writes, oldest first. */
  unsynced: UnsyncedWrite[] = [];

  constructor(isDirectory: boolean, bytes: Buffer = Buffer.alloc(0)) {
    this.isDirectory = isDirectory;
    this.bytes = bytes;
    this.durable = Buffer.from(bytes);
  }
}

/** A directory change that a crash either keeps or loses entirely. */
interface UnsyncedName {
  readonly dir: string;
  readonly apply: (names: Map<string, Node>) => void;
}

interface InFlight {
  readonly operation: DiskOperation;
  readonly node: Node;
  readonly write: { readonly bytes: Uint8Array; readonly offset: number } | undefined;
}

export class MemoryDisk implements Disk {
  readonly #options: MemoryDiskOptions;
  readonly #names: Map<string, Node>;
  readonly #durableNames: Map<string, Node>;
  #unsyncedNames: UnsyncedName[] = [];
  readonly #inFlight = new Set<InFlight>();
  #isDown = false;

  constructor(options: MemoryDiskOptions, names: ReadonlyMap<string, Node> = new Map([["/", new Node(true)]])) {
    this.#options = options;
    this.#names = new Map(names);
    this.#durableNames = new Map(names);
  }

  makeDir(systemPath: string): void {
    const path = normalize(systemPath);
    this.#assertUp();
    if (this.#names.get(path)?.isDirectory === true) return;
    if (path !== dirname(path)) this.makeDir(dirname(path));
    const node = new Node(true);
    this.#change(dirname(path), (names) => names.set(path, node));
  }

  list(systemPath: string): string[] {
    const dir = normalize(systemPath);
    this.#assertUp();
    if (this.#names.get(dir)?.isDirectory !== true) throw failure("ENOENT", dir);
    return [...this.#names.keys()]
      .filter((path) => path !== dir && dirname(path) === dir)
      .map((path) => path.slice(dir === "/" ? 1 : dir.length + 1))
      .sort();
  }

  open(systemPath: string, mode: "existing" | "create"): DiskFile {
    const path = normalize(systemPath);
    this.#assertUp();
    const found = this.#names.get(path);
    if (mode === "create") {
      if (found !== undefined) throw failure("EEXIST", path);
      if (this.#names.get(dirname(path))?.isDirectory !== true) throw failure("ENOENT", path);
      const node = new Node(false);
      this.#change(dirname(path), (names) => names.set(path, node));
      return new MemoryFile(this, path, node);
    }
    if (found === undefined || found.isDirectory) throw failure("ENOENT", path);
    return new MemoryFile(this, path, found);
  }

  rename(oldPath: string, newPath: string): void {
    const from = normalize(oldPath);
    const to = normalize(newPath);
    this.#assertUp();
    const node = this.#names.get(from);
    if (node === undefined) throw failure("ENOENT", from);
    this.#change(dirname(to), (names) => {
      // When replayed after a crash, earlier changes may be missing, so the file may have another name or none.
      if (names.get(from) === node) names.delete(from);
      names.set(to, node);
      if (!node.isDirectory) return;
      for (const [path, child] of [...names].filter(([each]) => each.startsWith(`${from}/`))) {
        names.delete(path);
        names.set(to + path.slice(from.length), child);
      }
    });
  }

  async removeTree(systemPath: string): Promise<void> {
    const dir = normalize(systemPath);
    this.#assertUp();
    this.#change(dirname(dir), (names) => {
      for (const path of [...names.keys()]) if (`${path}/`.startsWith(`${dir}/`)) names.delete(path);
    });
  }

  remove(systemPath: string): void {
    const path = normalize(systemPath);
    this.#assertUp();
    const node = this.#names.get(path);
    if (node === undefined) return;
    this.#change(dirname(path), (names) => {
      if (names.get(path) === node) names.delete(path);
    });
  }

  #change(dir: string, apply: (names: Map<string, Node>) => void): void {
    apply(this.#names);
    this.#unsyncedNames.push({ dir, apply });
  }

  async syncDir(systemPath: string): Promise<void> {
    const path = normalize(systemPath);
    const node = this.#names.get(path);
    if (node === undefined) throw failure("ENOENT", path);
    const before = this.#unsyncedNames.filter(({ dir }) => dir === path);
    await this.run({ kind: "sync-dir", path, bytes: 0 }, node, undefined, () => {
      for (const change of before) change.apply(this.#durableNames);
      this.#unsyncedNames = this.#unsyncedNames.filter((change) => !before.includes(change));
    });
  }

  freeBytes(): number {
    return this.totalBytes() - this.usedBytes;
  }

  totalBytes(): number {
    return this.#options.capacityBytes ?? Number.MAX_SAFE_INTEGER;
  }

  get usedBytes(): number {
    let bytes = 0;
    for (const node of new Set(this.#names.values())) bytes += node.bytes.length;
    return bytes;
  }

  /** Schedules an operation and executes it on completion. Used by `MemoryFile`. */
  run(
    operation: DiskOperation,
    node: Node,
    write: InFlight["write"],
    execute: () => void,
    fail: () => void = () => undefined,
  ): Promise<void> {
    this.#assertUp();
    const inFlight: InFlight = { operation, node, write };
    this.#inFlight.add(inFlight);
    return new Promise((resolve, reject) => {
      const complete = (): void => {
        // Operations never settle after a crash.
        if (this.#isDown || !this.#inFlight.delete(inFlight)) return;
        const fault = this.#options.faultOf?.(operation);
        try {
          if (fault !== undefined) throw failure(fault, operation.path);
          execute();
        } catch (error) {
          if ((error as NodeJS.ErrnoException).code === "EIO") fail();
          reject(error);
          return;
        }
        resolve();
      };
      (this.#options.schedule ?? ((_, now) => queueMicrotask(now)))(operation, complete);
    });
  }

  /** Throws ENOSPC unless `growthBytes` are free. Used by `MemoryFile`. */
  reserve(path: string, growthBytes: number): void {
    if (growthBytes > 0 && growthBytes > this.freeBytes()) throw failure("ENOSPC", path);
  }

  /** Simulates a torn write by applying a random subset of its sectors. Used by `MemoryFile`. */
  tear(target: Buffer, { bytes, offset }: { readonly bytes: Uint8Array; readonly offset: number }): Buffer {
    let kept = target;
    for (let at = 0; at < bytes.length;) {
      const to = Math.min(bytes.length, at + sectorBytes - ((offset + at) % sectorBytes));
      if (this.#options.random.below(2) === 0) kept = overwrite(kept, bytes.subarray(at, to), offset + at);
      at = to;
    }
    return kept;
  }

  /** Total bytes read from all files. */
  readBytes = 0;

  /** Pending operations, oldest first. */
  get waiting(): readonly DiskOperation[] {
    return [...this.#inFlight].map(({ operation }) => operation);
  }

  /**
   * Simulates a power loss. Pending operations never complete. Returns a new disk with all durable data and a random
   * part of the rest.
   * @param options Options of the new disk. Default: those of this one.
   */
  crash(options: MemoryDiskOptions = this.#options): MemoryDisk {
    this.#assertUp();
    this.#isDown = true;
    const { random } = this.#options;
    const names = new Map(this.#durableNames);
    for (const change of this.#unsyncedNames) if (random.below(2) === 0) change.apply(names);
    const writesInFlight = [...this.#inFlight].filter(({ write }) => write !== undefined);
    const survivors = new Map<Node, Node>();
    for (const node of new Set(names.values())) {
      let bytes = node.durable;
      for (const write of node.unsynced) bytes = this.tear(bytes, write);
      for (const other of writesInFlight) {
        if (other.node === node) bytes = this.tear(bytes, other.write as NonNullable<InFlight["write"]>);
      }
      survivors.set(node, new Node(node.isDirectory, Buffer.from(bytes)));
    }
    const kept = [...names].filter(([path]) =>
      ancestorsOf(path).every((above) => names.get(above)?.isDirectory === true),
    );
    return new MemoryDisk(options, new Map(kept.map(([path, node]) => [path, survivors.get(node) as Node])));
  }

  /** Replaces a file immediately and durably, for injecting corruption. */
  replaceFile(path: string, bytes: Uint8Array): void {
    const node = new Node(false, Buffer.from(bytes));
    this.#names.set(normalize(path), node);
    this.#durableNames.set(normalize(path), node);
  }

  /** Returns a copy of a file's current contents. */
  fileBytes(path: string): Buffer {
    const node = this.#names.get(normalize(path));
    if (node === undefined) throw failure("ENOENT", path);
    return Buffer.from(node.bytes);
  }

  /** Returns an independent disk with the same files, all of them durable. */
  copy(options: MemoryDiskOptions = this.#options): MemoryDisk {
    const copies = [...this.#names].map(
      ([path, node]) => [path, new Node(node.isDirectory, Buffer.from(node.bytes))] as const,
    );
    return new MemoryDisk(options, new Map(copies));
  }

  #assertUp(): void {
    if (this.#isDown) throw new Error("the disk was used after a simulated crash");
  }
}

class MemoryFile implements DiskFile {
  readonly #disk: MemoryDisk;
  readonly #path: string;
  readonly #node: Node;
  #isRetired = false;
  #isClosed = false;

  constructor(disk: MemoryDisk, path: string, node: Node) {
    this.#disk = disk;
    this.#path = path;
    this.#node = node;
  }

  async writeDurably(bytes: Uint8Array, offset: number): Promise<void> {
    const node = this.#node;
    await this.#write("write-durably", bytes, offset, () => {
      node.durable = overwrite(node.durable, bytes, offset);
      // Drop earlier unsynced writes to this range, so that a crash cannot replay them over the durable data.
      node.unsynced = node.unsynced.flatMap((write) => without(write, offset, offset + bytes.length));
    });
  }

  async write(bytes: Uint8Array, offset: number): Promise<void> {
    await this.#write("write", bytes, offset, () => {
      this.#node.unsynced.push({ offset, bytes: Buffer.from(bytes) });
    });
  }

  async #write(kind: "write" | "write-durably", bytes: Uint8Array, offset: number, execute: () => void): Promise<void> {
    this.#assertOpen();
    if (this.#isRetired) throw failure("EBADF", this.#path);
    const node = this.#node;
    await this.#disk.run(
      { kind, path: this.#path, bytes: bytes.length },
      node,
      { bytes, offset },
      () => {
        this.#disk.reserve(this.#path, offset + bytes.length - node.bytes.length);
        node.bytes = overwrite(node.bytes, bytes, offset);
        execute();
      },
      () => {
        node.bytes = this.#disk.tear(node.bytes, { bytes, offset });
        node.durable = this.#disk.tear(node.durable, { bytes, offset });
      },
    );
  }

  async sync(): Promise<void> {
    this.#assertOpen();
    const node = this.#node;
    const before = new Set(node.unsynced);
    const settle = (isDurable: boolean): void => {
      for (const write of node.unsynced) {
        if (isDurable && before.has(write)) node.durable = overwrite(node.durable, write.bytes, write.offset);
      }
      node.unsynced = node.unsynced.filter((write) => !before.has(write));
    };
    await this.#disk.run(
      { kind: "sync", path: this.#path, bytes: 0 },
      node,
      undefined,
      () => settle(true),
      () => settle(false),
    );
  }

  read(offset: number, length: number, memory?: Buffer): Buffer {
    this.#assertOpen();
    const bytes = this.#node.bytes.subarray(offset, offset + length);
    this.#disk.readBytes += bytes.length;
    if (memory === undefined || memory.length < length) return Buffer.from(bytes);
    memory.set(bytes);
    return memory.subarray(0, bytes.length);
  }

  sizeBytes(): number {
    this.#assertOpen();
    return this.#node.bytes.length;
  }

  retire(): void {
    this.#assertOpen();
    this.#isRetired = true;
  }

  async close(): Promise<void> {
    this.#isClosed = true;
  }

  #assertOpen(): void {
    if (this.#isClosed) throw failure("EBADF", this.#path);
  }
}

/** Writes into `target`, or into a larger copy if it is too small. Returns the buffer that was written. */
function overwrite(target: Buffer, bytes: Uint8Array, offset: number): Buffer {
  let result = target;
  if (offset + bytes.length > target.length) {
    result = Buffer.alloc(offset + bytes.length);
    target.copy(result);
  }
  result.set(bytes, offset);
  return result;
}

/** Returns the parts of a write that are outside [from, to). */
function without(write: UnsyncedWrite, from: number, to: number): UnsyncedWrite[] {
  const { offset, bytes } = write;
  const end = offset + bytes.length;
  const parts: UnsyncedWrite[] = [];
  if (offset < from) parts.push({ offset, bytes: bytes.subarray(0, Math.min(end, from) - offset) });
  if (end > to) {
    const start = Math.max(offset, to);
    parts.push({ offset: start, bytes: bytes.subarray(start - offset) });
  }
  return parts;
}

function ancestorsOf(path: string): string[] {
  return path === dirname(path) ? [] : [dirname(path), ...ancestorsOf(dirname(path))];
}

function failure(code: string, path: string): NodeJS.ErrnoException {
  return Object.assign(new Error(`${code}: ${path}`), { code, path });
}
