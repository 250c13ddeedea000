// An in-memory environment for a member. Its data survives member restarts, but not the process.
import { tmpdir } from "node:os";
import { join, sep } from "node:path";
import { createRandom } from "../../lib/seeded-random.ts";
import { createMemoryImage, type MemoryImage, MemoryStore } from "../core/storage/memory-store.ts";
import { tableNames } from "../core/storage/tables.ts";
import type { Env, MemberDirs } from "../lifecycle/env.ts";
import { MemoryDisk } from "./memory-disk.ts";
import type { TestClock } from "./test-clock.ts";

const kibibyte = 1024;

export class MemoryEnv implements Env {
  readonly clock: TestClock;
  readonly disk: MemoryDisk;
  /** Clients run on the same machine, so leases need no allowance for clock drift. */
  readonly leaseSlack = 0;
  /** Small sizes, because WAL segments are preallocated and tests write little. */
  readonly wal = { segmentBytes: 256 * kibibyte, frameBytes: 64 * kibibyte, cacheBytes: 1024 * kibibyte } as const;
  readonly hasOwnProcess = false;
  readonly #image: MemoryImage;

  constructor(clock: TestClock, disk = createDisk(), image = createMemoryImage()) {
    this.clock = clock;
    this.disk = disk;
    this.#image = image;
  }

  async openDirs(): Promise<MemberDirs> {
    const dir = join(sep, "member");
    this.disk.makeDir(dir);
    return { dir, walDir: undefined, spoolDir: tmpdir() };
  }

  async openStore(): Promise<MemoryStore> {
    return new MemoryStore({ image: this.#image });
  }

  /**
   * Returns a copy of the data that a SIGKILL would leave now. Later writes to this environment do not affect the copy.
   */
  copy(): MemoryEnv {
    const image = createMemoryImage();
    // Values are immutable, so they can be shared.
    for (const name of tableNames) for (const [key, value] of this.#image[name].entries()) image[name].set(key, value);
    return new MemoryEnv(this.clock, this.disk.copy(), image);
  }
}

/** The random source is used only for simulated power loss, which test servers do not have, so any seed will do. */
const createDisk = (): MemoryDisk => new MemoryDisk({ random: createRandom(0) });
