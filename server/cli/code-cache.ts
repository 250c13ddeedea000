// Loads a CommonJS bundle with V8's code cache. Node's own compile cache is missing in Node.js 20, and saved less than a
// tenth of the startup time on 24. This one is written after the program has run, so it includes the functions it called.
import { mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname } from "node:path";
import { Script } from "node:vm";
import { crc32 } from "node:zlib";

export interface Bundle<Exports> {
  readonly exports: Exports;
  /** Whether the bundle was loaded from the cache. */
  readonly isCached: boolean;
  /** Writes the cache, unless it was used. Does nothing if the file cannot be written, as in a read-only installation. */
  saveCache(): void;
}

const checksumBytes = 4;

/**
 * Runs the bundle in `file`, which must not use `import()`.
 * @param cacheFile It contains executable code, so it must be as well protected as `file`. It is ignored if it is missing
 *   or corrupt, or if it was written for another bundle, V8 version or set of V8 flags.
 */
export function loadBundle<Exports>(file: string, cacheFile: string): Bundle<Exports> {
  const source = readFileSync(file);
  // V8 compares only the source's length, and does not detect corruption.
  const sourceChecksum = crc32(source);
  const checksumOf = (code: Buffer): Buffer => {
    const checksum = Buffer.alloc(checksumBytes);
    checksum.writeUInt32LE(crc32(code, sourceChecksum));
    return checksum;
  };
  const stored = unlessSystemError(() => readFileSync(cacheFile));
  const code = stored?.subarray(0, -checksumBytes);
  const cachedData = code && stored?.subarray(code.length).equals(checksumOf(code)) ? code : undefined;
  const wrapped = `(function (module, require, __filename) {${source}\n})`;
  const script = new Script(wrapped, { filename: file, cachedData });
  const isCached = cachedData !== undefined && !script.cachedDataRejected;
  const module = { exports: {} as Exports };
  script.runInThisContext()(module, createRequire(file), file);

  const saveCache = (): void => {
    const temporary = `${cacheFile}.${process.pid}.tmp`;
    mkdirSync(dirname(cacheFile), { recursive: true, mode: 0o755 });
    // Created first, so that a read-only installation does not pay for the serialization.
    writeFileSync(temporary, "", { mode: 0o644 });
    try {
      const fresh = script.createCachedData();
      writeFileSync(temporary, Buffer.concat([fresh, checksumOf(fresh)]));
      renameSync(temporary, cacheFile);
    } finally {
      rmSync(temporary, { force: true });
    }
  };
  return { exports: module.exports, isCached, saveCache: () => void (isCached || unlessSystemError(saveCache)) };
}

/** The cache only saves time, so no file system error may fail the program. */
function unlessSystemError<T>(action: () => T): T | undefined {
  try {
    return action();
  } catch (error) {
    if (error instanceof Error && "syscall" in error) return undefined;
    throw error;
  }
}
