// A member's data volume: a plain directory, or a small tmpfs that can be filled. Mounting requires privileges; without
// them, full-disk faults are skipped.
import { execFileSync } from "node:child_process";
import { closeSync, mkdirSync, mkdtempSync, openSync, rmSync, statfsSync, writeSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Requirement } from "../../../support/requirements.ts";

export class DataVolume {
  readonly folder: string;
  readonly #root: string;
  readonly #isMounted: boolean;

  private constructor(root: string, isMounted: boolean) {
    this.#root = root;
    this.folder = join(root, "data");
    this.#isMounted = isMounted;
  }

  static folder(root: string): DataVolume {
    mkdirSync(root, { recursive: true });
    return new DataVolume(root, false);
  }

  /** Mounts a tmpfs of the given size. Returns undefined if that fails. */
  static mountSmall(root: string, sizeBytes: number): DataVolume | undefined {
    mkdirSync(root, { recursive: true });
    try {
      execFileSync("mount", ["-t", "tmpfs", "-o", `size=${sizeBytes}`, "quorate-chaos", root], { stdio: "ignore" });
      return new DataVolume(root, true);
    } catch {
      // Missing privileges, no `mount` command, or not Linux.
      return undefined;
    }
  }

  /** Skips a test unless this process can mount a file system. */
  static requiresMount(): Requirement {
    const folder = mkdtempSync(join(tmpdir(), "quorate-mount-"));
    const volume = DataVolume.mountSmall(join(folder, "small"), 1024 * 1024);
    volume?.dispose();
    rmSync(folder, { recursive: true, force: true });
    return { skip: volume === undefined && "requires permission to mount a tmpfs" };
  }

  /** Deletes the contents, as if the disk had been replaced. */
  empty(): void {
    rmSync(this.folder, { recursive: true, force: true });
  }

  get canFill(): boolean {
    return this.#isMounted;
  }

  /** Fills the volume until `leftBytes` are free. */
  fill(leftBytes: number): void {
    const { bavail, bsize } = statfsSync(this.#root);
    const file = openSync(join(this.#root, "ballast"), "a");
    const block = Buffer.alloc(64 * 1024);
    try {
      for (let left = bavail * bsize - leftBytes; left > 0; left -= block.length) {
        writeSync(file, block, 0, Math.min(left, block.length));
      }
    } catch (error) {
      // The member allocates space concurrently.
      if ((error as NodeJS.ErrnoException).code !== "ENOSPC") throw error;
    } finally {
      closeSync(file);
    }
  }

  free(): void {
    rmSync(join(this.#root, "ballast"), { force: true });
  }

  /** Deletes the member's data. */
  wipe(): void {
    rmSync(this.folder, { recursive: true, force: true });
  }

  dispose(): void {
    if (this.#isMounted) execFileSync("umount", ["-l", this.#root], { stdio: "ignore" });
    rmSync(this.#root, { recursive: true, force: true });
  }
}
