// The script that the single executable starts with, in every process and worker thread. The executable contains the
// program, a bundle of each worker, and the data files, under their paths in dist/. This script presents them to the program
// as files below `root`, so that the program needs no special cases and only the LMDB addon has to be written to a disk.
import fs from "node:fs";
import { isBuiltin } from "node:module";
import { basename, dirname, join } from "node:path";
import { getAsset, getAssetKeys, getRawAsset } from "node:sea";
import { compileFunction } from "node:vm";
import threads from "node:worker_threads";

type Path = string | URL;
type ReadOptions = BufferEncoding | { readonly encoding?: BufferEncoding | null };

/** yargs looks for translations beside this directory, so its parent must be one where only root can create files. */
const root = "/dev/quorate";
const embedded = getAssetKeys().map((key) => join(root, key));
const pathOf = (file: Path): string => (file instanceof URL ? file.pathname : file);
const isEmbedded = (file: Path): boolean => embedded.includes(pathOf(file));
const keyOf = (file: Path): string => pathOf(file).slice(root.length + 1);
const bytesOf = (key: string): Buffer => Buffer.from(getRawAsset(key) as ArrayBuffer);

/** The package with which lmdb finds its addon. */
const addonLoader = "node-gyp-build-optional-packages";
let addon: object | undefined;

/** Loads the addon through a file in `dir` that no other user can replace, and that is deleted again. */
function loadAddonThrough(dir: string): object {
  const file = join(dir, `quorate-${crypto.randomUUID()}.node`);
  const fd = fs.openSync(file, "wx", 0o400);
  // On Linux, the file loses its name before it has contents, so it does not matter who controls the directory.
  // The descriptor stays open, because its path must never denote another library.
  const path = process.platform === "linux" ? `/proc/self/fd/${fd}` : file;
  try {
    if (path !== file) fs.unlinkSync(file);
    fs.writeFileSync(fd, bytesOf("lmdb.node"));
    const exports = openAddon(path);
    threads.setEnvironmentData(addonLoader, path);
    return exports;
  } catch (error) {
    fs.closeSync(fd);
    throw error;
  } finally {
    if (path === file) fs.unlinkSync(file);
  }
}

function openAddon(path: string): object {
  const module = { exports: {} };
  process.dlopen(module, path);
  return module.exports;
}

function loadAddon(): object {
  // LMDB's locks need one copy of the library per process. The dynamic linker recognizes the path that the main thread
  // has loaded, without reading the file again.
  if (!threads.isMainThread) return openAddon(threads.getEnvironmentData(addonLoader) as string);
  // Hardened hosts mount /tmp with noexec, but systemd gives the service a state directory.
  // Without /proc, the file is loaded by name, so its directory must be one that belongs to root.
  const { TMPDIR, STATE_DIRECTORY } = process.env;
  const dirs = process.platform === "linux" ? [TMPDIR || "/tmp", STATE_DIRECTORY?.split(":")[0]] : ["/private/tmp"];
  const causes: string[] = [];
  for (const dir of dirs) {
    if (!dir) continue;
    try {
      return loadAddonThrough(dir);
    } catch (error) {
      causes.push(`${dir} (${(error as Error).message})`);
    }
  }
  const remedy = process.platform === "linux" ? "set TMPDIR to a directory that is" : "that directory must be";
  const cause = `it cannot be written to and run from ${causes.join(" or ")}`;
  fs.writeSync(2, `quorate: failed to load the storage engine: ${cause}; ${remedy} writable and not mounted noexec\n`);
  process.exit(1);
}

class Worker extends threads.Worker {
  constructor(file: Path, options?: threads.WorkerOptions) {
    // A library is unloaded when the last thread that uses it ends, so the main thread must be the first.
    if (bytesOf(keyOf(file)).includes(addonLoader)) addon ??= loadAddon();
    super(getAsset("executable-main.js", "utf8"), { ...options, eval: true, argv: [pathOf(file)] });
  }
}

const replacements: { readonly [name: string]: unknown } = {
  [addonLoader]: () => (addon ??= loadAddon()),
  "node:worker_threads": { ...threads, Worker },
  "node:fs": {
    ...fs,
    existsSync: (file: Path) => isEmbedded(file) || fs.existsSync(file),
    // The descriptor of an embedded file is its contents.
    openSync: (file: Path, ...rest: [flags: fs.OpenMode, mode?: fs.Mode]) =>
      isEmbedded(file) ? bytesOf(keyOf(file)) : fs.openSync(file, ...rest),
    readSync(fd: number | Buffer, ...rest: [target: Buffer, offset: number, length: number, position: number]) {
      if (typeof fd === "number") return fs.readSync(fd, ...rest);
      const [target, offset, length, position] = rest;
      return fd.copy(target, offset, position, position + length);
    },
    readFileSync(file: Path, options?: ReadOptions) {
      if (!isEmbedded(file))
        return fs.readFileSync(file, typeof options === "string" ? { encoding: options } : { ...options });
      const bytes = Buffer.from(getAsset(keyOf(file)));
      const encoding = typeof options === "string" ? options : options?.encoding;
      return encoding ? bytes.toString(encoding) : bytes;
    },
    readdirSync(dir: string, options?: BufferEncoding) {
      const names = embedded.filter((file) => dirname(file) === dir).map((file) => basename(file));
      return names.length > 0 ? names : fs.readdirSync(dir, options);
    },
  },
  // The program resolves a package only to check that the AWS SDK is installed, and the bundles contain it.
  "node:module": { createRequire: () => ({ resolve: (name: string) => name }) },
};

/** Never searches the file system: an optional dependency of a bundled package must not come from the working directory. */
function requireBuiltin(name: string): unknown {
  if (Object.hasOwn(replacements, name)) return replacements[name];
  if (isBuiltin(name)) return process.getBuiltinModule(name);
  throw Object.assign(new Error(`failed to load ${name}: it is not in this executable`), { code: "MODULE_NOT_FOUND" });
}

// A child process or thread gets its script as the first argument.
process.argv[1] = process.execPath;
const script = isEmbedded(process.argv[2] ?? "") ? process.argv.splice(2, 1)[0]! : join(root, "bin/quorate.js");
if (process.argv.length === 3 && process.argv[2] === "--licenses") {
  // The reader may stop early, as `head` does.
  process.stdout
    .on("error", ({ code }: NodeJS.ErrnoException) => process.exit(code === "EPIPE" ? 0 : 1))
    .write(getAsset("NOTICE", "utf8"));
} else {
  const main = compileFunction(getAsset(keyOf(script), "utf8"), ["require", "__filename"], { filename: script });
  main(requireBuiltin, script);
}
