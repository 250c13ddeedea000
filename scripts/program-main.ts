// The first script of the program, which the build compiles to dist/bin/quorate.js, as CommonJS. It runs the chunks in
// chunks.js, and keeps V8's compiled code for them in the user's cache directory. See "Startup" in tools/cli/DESIGN.md.
import { dirname, isAbsolute, join } from "node:path";
import { Script } from "node:vm";
import { crc32 } from "node:zlib";

/** The bundler would copy each export of a module that is imported as a whole. */
const fs: typeof import("node:fs") = require("node:fs");

const headerBytes = 10;
const checksumBytes = 4;
const maxAgeMs = 30 * 24 * 60 * 60 * 1000;

/**
 * Whether only this user and root control `dir`, which need not exist yet. Whoever writes the cache chooses the code that
 * runs, and `sudo` may keep the HOME of its caller. Links are refused, because they could redirect our own writes.
 */
function isPrivate(dir: string): boolean {
  let path = "/";
  let isShared = false;
  // From the root down, so that nobody else can replace a directory after its check.
  for (const name of dir.split("/")) {
    path = join(path, name);
    const stats = fs.lstatSync(path, { throwIfNoEntry: false });
    if (stats === undefined) break;
    if (!stats.isDirectory() || (stats.uid !== 0 && stats.uid !== process.geteuid?.())) return false;
    isShared = (stats.mode & 0o022) !== 0;
    // In a sticky directory such as /tmp, others can add entries, but cannot replace ours.
    if (isShared && (stats.mode & 0o1000) === 0) return false;
  }
  return !isShared;
}

function findCacheDir(): string | undefined {
  const { HOME = "", XDG_CACHE_HOME, NODE_COMPILE_CACHE, NODE_DISABLE_COMPILE_CACHE, NODE_V8_COVERAGE } = process.env;
  // Windows has no user IDs to check.
  if (NODE_DISABLE_COMPILE_CACHE || NODE_V8_COVERAGE || !process.geteuid) return undefined;
  try {
    const base = NODE_COMPILE_CACHE || XDG_CACHE_HOME || (fs.existsSync(HOME) ? join(HOME, ".cache") : "");
    const dir = join(base, "quorate", "code-cache");
    return isAbsolute(dir) && isPrivate(dir) ? dir : undefined;
  } catch {
    return undefined;
  }
}

let cacheDir = findCacheDir();
const cacheFileOf = (name: string): string => `${cacheDir}/${name}-${process.version}-${process.arch}`;
/** The chunks that were compiled while the cache was in use. */
const compiled: { name: string; script: Script; sourceChecksum: number }[] = [];

/** V8 checks neither the code nor more than the length of its source, so a file starts with a checksum of both. */
function readCache(name: string, sourceChecksum: number): Buffer | undefined {
  let cacheFd: number | undefined;
  try {
    const { O_RDONLY, O_NOFOLLOW, O_NONBLOCK } = fs.constants;
    cacheFd = fs.openSync(cacheFileOf(name), O_RDONLY | O_NOFOLLOW | O_NONBLOCK);
    // The file may date from a time when others could write to the directory.
    const { uid, mode } = fs.fstatSync(cacheFd);
    if (uid !== process.geteuid?.() || (mode & 0o022) !== 0) return undefined;
    const file = fs.readFileSync(cacheFd);
    const code = file.subarray(checksumBytes);
    return file.readUInt32BE() === crc32(code, sourceChecksum) ? code : undefined;
  } catch {
    return undefined;
  } finally {
    if (cacheFd !== undefined) fs.closeSync(cacheFd);
  }
}

/** Saves the chunks that were cached already too, because a new command has compiled more of their functions. */
function writeCache(dir: string): void {
  // The directory may have been replaced during a long command.
  if (!isPrivate(dir)) return;
  fs.mkdirSync(dir, { recursive: true, mode: 0o700 });
  // Files of other versions are not deleted sooner, because those may be in use too.
  for (const name of fs.readdirSync(dir)) {
    const file = join(dir, name);
    const stats = fs.lstatSync(file, { throwIfNoEntry: false });
    if (stats !== undefined && stats.mtimeMs < Date.now() - maxAgeMs) fs.unlinkSync(file);
  }
  const temporary = join(dir, `${process.pid}.tmp`);
  try {
    for (const { name, script, sourceChecksum } of compiled) {
      const code = script.createCachedData();
      const checksum = Buffer.alloc(checksumBytes);
      checksum.writeUInt32BE(crc32(code, sourceChecksum));
      fs.writeFileSync(temporary, Buffer.concat([checksum, code]), { mode: 0o600, flag: "wx" });
      fs.renameSync(temporary, cacheFileOf(name));
    }
  } finally {
    fs.rmSync(temporary, { force: true });
  }
}

// With --preserve-symlinks-main, this script has the path of the link that npm has created.
const isLink = fs.lstatSync(__filename, { throwIfNoEntry: false })?.isSymbolicLink();
const filename = join(dirname(isLink ? fs.realpathSync(__filename) : __filename), "chunks.js");
/** Stays open, so that a process can still load its own version of a chunk after the package has been replaced. */
const fd = fs.openSync(filename, "r");

function readText(position: number, sizeBytes: number): string {
  const bytes = Buffer.allocUnsafe(sizeBytes);
  if (fs.readSync(fd, bytes, 0, sizeBytes, position) === sizeBytes) return bytes.toString();
  throw new Error(`failed to read ${filename}: the file is truncated; install Quorate again`);
}

// See `packChunks` in build-program.ts for the format.
const indexBytes = Number(readText(0, headerBytes).slice("//".length));
const index: { [name: string]: [offset: number, sizeBytes: number, lineOffset: number] } = JSON.parse(
  readText(headerBytes, indexBytes),
);

function compile(name: string): Script {
  const [offset, sizeBytes, lineOffset] = index[name]!;
  // A member starts rarely, and should depend on no files but its own.
  if (name.startsWith("serve-")) cacheDir = undefined;
  const source = `(function (module, exports, require, __filename) {${readText(headerBytes + indexBytes + offset, sizeBytes)}\n})`;
  if (cacheDir === undefined) return new Script(source, { filename, lineOffset });
  // Cached code includes the position that stack traces show.
  const sourceChecksum = crc32(source, lineOffset);
  const script = new Script(source, { filename, lineOffset, cachedData: readCache(name, sourceChecksum) });
  compiled.push({ name, script, sourceChecksum });
  return script;
}

const chunks = new Map<string, object>();

function requireFromChunk(name: string): unknown {
  if (!name.startsWith("./")) return require(name);
  if (!chunks.has(name)) {
    const chunk = { exports: {} };
    compile(name.slice("./".length)).runInThisContext()(chunk, chunk.exports, requireFromChunk, filename);
    chunks.set(name, chunk.exports);
  }
  return chunks.get(name);
}

// V8 compiles a function at its first call, so the code is complete only after a command has succeeded.
process.once("exit", (status) => {
  const isCurrent = compiled.every(({ script }) => script.cachedDataRejected === false);
  try {
    if (status === 0 && cacheDir !== undefined && !isCurrent) writeCache(cacheDir);
  } catch {
    // The file system may be full or read-only. The next command then compiles its code again.
  }
});
requireFromChunk("./main.js");
