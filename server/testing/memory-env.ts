// A member's env in memory: what a member leaves on it is there for its next life, and gone with the process.
import { tmpdir } from "node:os";
import { join, sep } from "node:path";
import { createRandom } from "../lib/random.ts";
import type { Env, MemberDirs } from "../member/env.ts";
import { createMemoryImage, type MemoryImage, MemoryStore } from "../storage/memory-store.ts";
import { tableNames } from "../storage/tables.ts";
import type { MemberClock } from "./member-clock.ts";
import { MemoryDisk } from "./memory-disk.ts";

const kibibyte = 1024;

export class MemoryEnv implements Env {
  readonly clock: MemberClock;
  readonly disk: MemoryDisk;
  /** The clients are in this process, or next to it: their clocks are this one. */
  readonly leaseSlack = 0;
  /** Files of the log are made whole, and tests write little. */
  readonly log = { segmentBytes: 256 * kibibyte, frameBytes: 64 * kibibyte, cacheBytes: 1024 * kibibyte } as const;
  readonly hasOwnProcess = false;
  readonly #image: MemoryImage;

  constructor(clock: MemberClock, disk = createDisk(), image = createMemoryImage()) {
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

  /** What a process leaves that is killed now: the next one's env. This one may go on and changes nothing there. */
  copy(): MemoryEnv {
    const image = createMemoryImage();
    // Values are never changed in place.
    for (const name of tableNames) for (const [key, value] of this.#image[name].entries()) image[name].set(key, value);
    return new MemoryEnv(this.clock, this.disk.copy(), image);
  }
}

/** Nothing is left to chance but what a crash of the machine keeps, and here only processes end. */
const createDisk = (): MemoryDisk => new MemoryDisk({ random: createRandom(0) });
