// The production CLI with signal-controlled failpoints. SIGUSR2 blocks the event loop for two seconds. SIGWINCH toggles
// an extra 500 ms per WAL fsync. SIGIO moves the wall clock an hour forward or back, alternately.
import type { DiskFile } from "../../../../lib/files/disk.ts";
import { systemDisk } from "../../../../lib/files/system-disk.ts";
import { sleep } from "../../../support/wait.ts";

const blockMs = 2000;
const slowMs = 500;
let isSlow = false;

const delay = (): Promise<void> => (isSlow ? sleep(slowMs) : Promise.resolve());

class SlowFile implements DiskFile {
  readonly #file: DiskFile;

  constructor(file: DiskFile) {
    this.#file = file;
  }

  async writeDurably(bytes: Uint8Array, offset: number): Promise<void> {
    await delay();
    await this.#file.writeDurably(bytes, offset);
  }

  write(bytes: Uint8Array, offset: number): Promise<void> {
    return this.#file.write(bytes, offset);
  }

  async sync(): Promise<void> {
    await delay();
    await this.#file.sync();
  }

  read(offset: number, length: number): Buffer {
    return this.#file.read(offset, length);
  }

  sizeBytes(): number {
    return this.#file.sizeBytes();
  }

  retire(path: string): void {
    this.#file.retire(path);
  }

  close(): Promise<void> {
    return this.#file.close();
  }
}

const open = systemDisk.open.bind(systemDisk);
systemDisk.open = (path, mode) => new SlowFile(open(path, mode));

process.on("SIGUSR2", () => {
  for (const endMs = performance.now() + blockMs; performance.now() < endMs;);
});
process.on("SIGWINCH", () => {
  isSlow = !isSlow;
});

const jumpMs = 3_600_000;
const readWallClock = Date.now;
let offsetMs = 0;
Date.now = () => readWallClock() + offsetMs;
process.on("SIGIO", () => {
  offsetMs = offsetMs > 0 ? -jumpMs : jumpMs;
});

await import("../../../../tools/cli/main.ts");
