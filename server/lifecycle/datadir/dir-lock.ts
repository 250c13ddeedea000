// Prevents two processes from using the same directory. An OS file lock detects live holders on this machine. On a
// network file system that lock may not be visible to other machines, so the holder also writes heartbeats to a file,
// and a process on another machine takes the lock only after they have stopped.

import { randomUUID } from "node:crypto";
import { closeSync, constants, openSync, readFileSync, realpathSync, rmSync, statfsSync, writeSync } from "node:fs";
import { hostname } from "node:os";
import { join } from "node:path";
import { type StructuredLogger, silentLogger } from "../../../lib/log/logger.ts";
import type { Clock, Timer } from "../../../lib/time/clock.ts";
import { keepProcessAlive } from "../../../lib/time/keep-process-alive.ts";
import { sleepUnref } from "../../../lib/time/sleep.ts";
import { LmdbLock } from "../../core/storage/lmdb-lock.ts";
import { dataFiles } from "../../lib/data-files.ts";

/**
 * The data directory or WAL directory is locked by another member, in this process or another one.
 *
 * @experimental
 */
export class DataDirLockedError extends Error {
  override readonly name = "DataDirLockedError";
}

export interface DirLock {
  /** Releases the lock. Idempotent. */
  release(): Promise<void>;
}

/** Platform dependencies of the lock, replaceable in tests. */
export interface LockPlatform {
  /** Identifies the processes that share OS file locks. Containers on one machine have the same value. */
  readonly machine: string;
  /** Whether other machines may have access to the directory. */
  isShared(dir: string): boolean;
  take(path: string, logger: StructuredLogger): Promise<{ release(): Promise<void> } | { readonly holder: string }>;
}

export interface DirLockOptions {
  readonly clock: Clock;
  /** Called if another process took over the lock because this one was paused beyond the heartbeat timeout. */
  readonly onLost: (error: DataDirLockedError) => void;
  /** Default: nothing is logged. */
  readonly logger?: StructuredLogger | undefined;
  readonly platform?: LockPlatform;
}

interface Heartbeat {
  readonly machine: string;
  readonly host: string;
  readonly pid: number;
  /** Random ID that distinguishes processes with the same machine, host name and PID. */
  readonly life: string;
  /** Incremented with each heartbeat. */
  readonly count: number;
}

const heartbeatMs = 2000;
/** Heartbeats have a fixed size and are overwritten in place, so they are never partial and work on a full disk. */
const heartbeatBytes = 512;
/** A holder on another machine is considered dead after this long without a heartbeat. */
const heartbeatTimeoutMs = 4 * heartbeatMs;
/** A guard file that exists for longer than this was left by a crashed process. */
const guardTimeoutMs = 3000;
const pollMs = 50;

/** Directories locked by this process. OS file locks do not exclude the process that holds them. */
const held = new Set<string>();

/**
 * Locks an existing directory.
 *
 * @throws DataDirLockedError if it is already locked.
 */
export async function lockDir(dir: string, options: DirLockOptions): Promise<DirLock> {
  const { clock, onLost, logger = silentLogger, platform = systemPlatform } = options;
  const name = `${platform.machine} ${realpathSync(dir)}`;
  if (held.has(name)) throw new DataDirLockedError(`${dir} is already in use by this process`);
  held.add(name);
  // While waiting for a dead holder to time out, only timers are pending, and they do not keep the process alive.
  const processRef = keepProcessAlive();
  try {
    const releaseGuard = await takeGuard(join(dir, dataFiles.lockGuard.name), clock);
    const lock = await platform.take(join(dir, dataFiles.lock.name), logger).finally(releaseGuard);
    if ("holder" in lock) throw new DataDirLockedError(`${dir} is in use by process ${lock.holder}`);
    const heartbeats = new HeartbeatFile(join(dir, dataFiles.lockHeartbeat.name), platform.machine, clock);
    try {
      if (platform.isShared(dir)) await heartbeats.begin(dir, onLost);
    } catch (error) {
      await lock.release();
      throw error;
    }
    return {
      release: async () => {
        if (!held.delete(name)) return;
        try {
          heartbeats.end();
        } finally {
          await lock.release();
        }
      },
    };
  } catch (error) {
    held.delete(name);
    throw error;
  } finally {
    processRef.cancel();
  }
}

/**
 * Serializes lock attempts with a guard file, so that no process sees a half-acquired lock. Returns the release
 * function.
 */
async function takeGuard(path: string, clock: Clock): Promise<() => void> {
  const endMs = clock.nowMs() + guardTimeoutMs;
  for (;;) {
    try {
      closeSync(openSync(path, "wx", 0o600));
      return () => rmSync(path, { force: true });
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "EEXIST") throw error;
    }
    if (clock.nowMs() >= endMs) rmSync(path, { force: true });
    else await sleepUnref(clock, pollMs);
  }
}

class HeartbeatFile {
  readonly #path: string;
  readonly #clock: Clock;
  readonly #self: Omit<Heartbeat, "count">;
  #count = 0;
  #timer: Timer | undefined;

  constructor(path: string, machine: string, clock: Clock) {
    this.#path = path;
    this.#clock = clock;
    this.#self = { machine, host: hostname().slice(0, 100), pid: process.pid, life: randomUUID() };
  }

  /** @throws DataDirLockedError if a process on another machine is writing heartbeats. */
  async begin(dir: string, onLost: DirLockOptions["onLost"]): Promise<void> {
    const found = this.#read();
    // The OS lock has already ruled out a holder on this machine.
    if (found !== undefined && found.machine !== this.#self.machine) await this.#waitForSilence(found, dir);
    this.#write(JSON.stringify({ ...this.#self, count: ++this.#count }));
    this.#schedule(dir, onLost);
  }

  async #waitForSilence(found: Heartbeat, dir: string): Promise<void> {
    const endMs = this.#clock.nowMs() + heartbeatTimeoutMs;
    while (this.#clock.nowMs() < endMs) {
      await sleepUnref(this.#clock, heartbeatMs / 4);
      const heartbeat = this.#read();
      if (heartbeat === undefined) return;
      if (heartbeat.count !== found.count || heartbeat.life !== found.life) throw lockedBy(dir, heartbeat);
    }
  }

  #schedule(dir: string, onLost: DirLockOptions["onLost"]): void {
    this.#timer = this.#clock.setTimer(heartbeatMs, () => {
      try {
        const heartbeat = this.#read();
        if (heartbeat !== undefined && heartbeat.life !== this.#self.life) {
          onLost(lockedBy(dir, heartbeat));
          return;
        }
        this.#write(JSON.stringify({ ...this.#self, count: ++this.#count }));
      } catch {
        // The directory is unreachable, which the WAL reports. The next heartbeat may succeed.
      }
      this.#schedule(dir, onLost);
    });
  }

  #write(text: string): void {
    const descriptor = openSync(this.#path, constants.O_RDWR | constants.O_CREAT, 0o600);
    try {
      writeSync(descriptor, text.padEnd(heartbeatBytes - 1).concat("\n"), 0, "latin1");
    } finally {
      // Closing makes the write visible to other machines.
      closeSync(descriptor);
    }
  }

  /** Returns undefined if the directory has no holder. */
  #read(): Heartbeat | undefined {
    let text: string;
    try {
      text = readFileSync(this.#path, "latin1").trim();
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === "ENOENT") return undefined;
      throw error;
    }
    return text === "" ? undefined : parseHeartbeat(text);
  }

  end(): void {
    if (this.#timer === undefined) return;
    this.#timer.cancel();
    this.#write("");
  }
}

function parseHeartbeat(text: string): Heartbeat {
  try {
    return JSON.parse(text) as Heartbeat;
  } catch {
    // Corrupt, or written by another version. Assume a holder, which is alive if the content changes.
    return { machine: "", host: "another machine", pid: 0, life: text, count: 0 };
  }
}

function lockedBy(dir: string, { pid, host }: Heartbeat): DataDirLockedError {
  return new DataDirLockedError(`${dir} is in use by process ${pid} on ${host}`);
}

/** Linux `statfs` types of local file systems: ext, XFS, Btrfs, ZFS, F2FS, bcachefs, overlay, tmpfs. */
const ownFileSystems: ReadonlySet<number> = new Set([
  0xef53, 0x58465342, 0x9123683e, 0x2fc12fc1, 0xf2f52010, 0xca451a4e, 0x794c7630, 0x01021994,
]);

const systemPlatform: LockPlatform = {
  machine: machineName(),
  isShared: (dir) => process.platform !== "linux" || !ownFileSystems.has(statfsSync(dir).type),
  take: (path, logger) => LmdbLock.take(path, logger),
};

/** Uses the Linux boot ID, which containers share with their host. */
function machineName(): string {
  try {
    return readFileSync("/proc/sys/kernel/random/boot_id", "utf8").trim();
  } catch {
    return hostname();
  }
}
