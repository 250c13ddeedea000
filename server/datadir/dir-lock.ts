// Keeps two processes out of one folder. The operating system knows whether the one that had it lives. On folders that
// machines share it may know of its own processes only; there the holder also gives signs of life in a file, and whoever
// comes from another machine waits for one before it takes the folder for free.

import { randomUUID } from "node:crypto";
import { closeSync, constants, openSync, readFileSync, realpathSync, rmSync, statfsSync, writeSync } from "node:fs";
import { hostname } from "node:os";
import { join } from "node:path";
import type { Clock, Timer } from "../lib/clock.ts";
import { keepProcessAlive } from "../lib/system-clock.ts";
import { LmdbLock } from "../storage/lmdb-lock.ts";

/** Another process holds the folder. */
export class FolderLockedError extends Error {
  override readonly name = "FolderLockedError";
}

export interface FolderLock {
  /** Gives the folder free. Twice is fine. */
  release(): Promise<void>;
}

/** Where this process runs, and how far locks reach from there. */
export interface Surroundings {
  /** One name for all processes that the system's locks are common to: containers of one machine are. */
  readonly machine: string;
  /** Whether other machines may have the folder, too. */
  isShared(folder: string): boolean;
  take(path: string): Promise<{ release(): Promise<void> } | { readonly holder: string }>;
}

export interface FolderLockOptions {
  readonly clock: Clock;
  /** Another process has the folder now: this one stood still for so long that it was taken for dead. */
  readonly onLost: (error: FolderLockedError) => void;
  readonly surroundings?: Surroundings;
}

interface Sign {
  readonly machine: string;
  readonly host: string;
  readonly pid: number;
  /** Tells processes apart for which all of that is the same. */
  readonly life: string;
  /** Goes up with each sign. */
  readonly count: number;
}

const signMs = 2000;
/** Always as much, written over what was there: so none is ever seen half, and a full disk does not silence anybody. */
const signBytes = 512;
/** Without a sign for this long, a holder on another machine is dead. */
const silenceMs = 4 * signMs;
/** A process that is at the door for longer than this died there. */
const doorMsMax = 3000;
const lookMs = 50;

/** Folders that this process has: its own locks mean nothing to it. */
const held = new Set<string>();

/**
 * Takes the lock of an existing folder.
 * @throws FolderLockedError when another process has it.
 */
export async function lockFolder(folder: string, options: FolderLockOptions): Promise<FolderLock> {
  const { clock, onLost, surroundings = ownSurroundings } = options;
  const name = `${surroundings.machine} ${realpathSync(folder)}`;
  if (held.has(name)) throw new FolderLockedError(`${folder} is in use by this very process`);
  held.add(name);
  // Only timers are pending while a dead holder is waited out, and they do not keep the process alive.
  const endWait = keepProcessAlive();
  try {
    const leaveDoor = await enterDoor(join(folder, "door"), clock);
    let lock: Awaited<ReturnType<Surroundings["take"]>>;
    try {
      lock = await surroundings.take(join(folder, "holder"));
    } finally {
      leaveDoor();
    }
    if ("holder" in lock) throw new FolderLockedError(`${folder} is in use by process ${lock.holder}`);
    const system = lock;
    const signs = new SignsOfLife(join(folder, "holder.txt"), surroundings.machine, clock);
    try {
      if (surroundings.isShared(folder)) await signs.begin(folder, onLost);
    } catch (error) {
      await system.release();
      throw error;
    }
    return {
      release: async () => {
        if (!held.delete(name)) return;
        signs.end();
        await system.release();
      },
    };
  } catch (error) {
    held.delete(name);
    throw error;
  } finally {
    endWait();
  }
}

/** One at a time: who comes second finds the lock taken, and not half taken. */
async function enterDoor(path: string, clock: Clock): Promise<() => void> {
  const endMs = clock.nowMs() + doorMsMax;
  for (;;) {
    try {
      closeSync(openSync(path, "wx", 0o600));
      return () => rmSync(path, { force: true });
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "EEXIST") throw error;
    }
    if (clock.nowMs() >= endMs) rmSync(path, { force: true });
    else await new Promise<void>((resolve) => clock.setTimer(lookMs, resolve));
  }
}

class SignsOfLife {
  readonly #path: string;
  readonly #clock: Clock;
  readonly #self: Omit<Sign, "count">;
  #count = 0;
  #timer: Timer | undefined;

  constructor(path: string, machine: string, clock: Clock) {
    this.#path = path;
    this.#clock = clock;
    this.#self = { machine, host: hostname().slice(0, 100), pid: process.pid, life: randomUUID() };
  }

  /** @throws FolderLockedError when somebody on another machine gives signs. */
  async begin(folder: string, onLost: FolderLockOptions["onLost"]): Promise<void> {
    const found = this.#read();
    // Of this machine's processes the system has said already that none has the folder.
    if (found !== undefined && found.machine !== this.#self.machine) await this.#waitForSilence(found, folder);
    this.#write(JSON.stringify({ ...this.#self, count: ++this.#count }));
    this.#goOn(folder, onLost);
  }

  async #waitForSilence(found: Sign, folder: string): Promise<void> {
    const endMs = this.#clock.nowMs() + silenceMs;
    while (this.#clock.nowMs() < endMs) {
      await new Promise<void>((resolve) => this.#clock.setTimer(signMs / 4, resolve));
      const sign = this.#read();
      if (sign === undefined) return;
      if (sign.count !== found.count || sign.life !== found.life) throw lockedBy(folder, sign);
    }
  }

  #goOn(folder: string, onLost: FolderLockOptions["onLost"]): void {
    this.#timer = this.#clock.setTimer(signMs, () => {
      try {
        const sign = this.#read();
        if (sign !== undefined && sign.life !== this.#self.life) {
          onLost(lockedBy(folder, sign));
          return;
        }
        this.#write(JSON.stringify({ ...this.#self, count: ++this.#count }));
      } catch {
        // The folder is out of reach, for the log as well, which says so. The next sign may get through.
      }
      this.#goOn(folder, onLost);
    });
  }

  #write(text: string): void {
    const descriptor = openSync(this.#path, constants.O_RDWR | constants.O_CREAT, 0o600);
    try {
      writeSync(descriptor, text.padEnd(signBytes - 1).concat("\n"), 0, "latin1");
    } finally {
      // Other machines see it from here on.
      closeSync(descriptor);
    }
  }

  /** Undefined where nobody has the folder. */
  #read(): Sign | undefined {
    let text: string;
    try {
      text = readFileSync(this.#path, "latin1").trim();
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === "ENOENT") return undefined;
      throw error;
    }
    return text === "" ? undefined : signOf(text);
  }

  end(): void {
    if (this.#timer === undefined) return;
    this.#timer.cancel();
    this.#write("");
  }
}

function signOf(text: string): Sign {
  try {
    return JSON.parse(text) as Sign;
  } catch {
    // Damaged, or of another version: whoever wrote it is somebody, and alive if it changes.
    return { machine: "", host: "another machine", pid: 0, life: text, count: 0 };
  }
}

function lockedBy(folder: string, { pid, host }: Sign): FolderLockedError {
  return new FolderLockedError(`${folder} is in use by process ${pid} on ${host}`);
}

/** Numbers by which Linux knows file systems of one machine: ext, XFS, Btrfs, ZFS, F2FS, bcachefs, overlay, memory. */
const ownFileSystems: ReadonlySet<number> = new Set([
  0xef53, 0x58465342, 0x9123683e, 0x2fc12fc1, 0xf2f52010, 0xca451a4e, 0x794c7630, 0x01021994,
]);

const ownSurroundings: Surroundings = {
  machine: machineName(),
  isShared: (folder) => process.platform !== "linux" || !ownFileSystems.has(statfsSync(folder).type),
  take: (path) => LmdbLock.take(path),
};

/** Linux draws a name at every boot, which its containers see as well. */
function machineName(): string {
  try {
    return readFileSync("/proc/sys/kernel/random/boot_id", "utf8").trim();
  } catch {
    return hostname();
  }
}
