// The script that the single executable starts with, in every process and worker thread. The executable contains the
// program, a bundle of each worker, and the data files, under their paths in dist/. This script presents them to the program
// as files below `root`, so that the program needs no special cases and only the LMDB addon has to be written to a disk.
const fs = require("node:fs");
const { isBuiltin } = require("node:module");
const { basename, dirname, join } = require("node:path");
const { getAsset, getAssetKeys, getRawAsset } = require("node:sea");
const { compileFunction } = require("node:vm");
const threads = require("node:worker_threads");

/** yargs looks for translations beside this directory, so its parent must be one where only root can create files. */
const root = "/dev/quorate";
const embedded = getAssetKeys().map((key) => join(root, key));
const pathOf = (file) => (file instanceof URL ? file.pathname : file);
const isEmbedded = (file) => embedded.includes(pathOf(file));
const keyOf = (file) => pathOf(file).slice(root.length + 1);

/** The package with which lmdb finds its addon. */
const addonLoader = "node-gyp-build-optional-packages";
let addon;

/** Loads the addon through a file in `dir` that no other user can replace, and that is deleted again. */
function loadAddonThrough(dir) {
  const file = join(dir, `quorate-${crypto.randomUUID()}.node`);
  const fd = fs.openSync(file, "wx", 0o400);
  // On Linux, the file loses its name before it has contents, so it does not matter who controls the directory.
  // The descriptor stays open, because its path must never denote another library.
  const path = process.platform === "linux" ? `/proc/self/fd/${fd}` : file;
  try {
    if (path !== file) fs.unlinkSync(file);
    fs.writeFileSync(fd, new Uint8Array(getRawAsset("lmdb.node")));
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

function openAddon(path) {
  const module = { exports: {} };
  process.dlopen(module, path);
  return module.exports;
}

function loadAddon() {
  // LMDB's locks need one copy of the library per process. The dynamic linker recognizes the path that the main thread
  // has loaded, without reading the file again.
  if (!threads.isMainThread) return openAddon(threads.getEnvironmentData(addonLoader));
  // Hardened hosts mount /tmp with noexec, but systemd gives the service a state directory.
  // Without /proc, the file is loaded by name, so its directory must be one that belongs to root.
  const { TMPDIR, STATE_DIRECTORY } = process.env;
  const dirs = process.platform === "linux" ? [TMPDIR || "/tmp", STATE_DIRECTORY?.split(":")[0]] : ["/private/tmp"];
  const causes = [];
  for (const dir of dirs.filter(Boolean)) {
    try {
      return loadAddonThrough(dir);
    } catch (error) {
      causes.push(`${dir} (${error.message})`);
    }
  }
  const remedy = process.platform === "linux" ? "set TMPDIR to a directory that is" : "that directory must be";
  const cause = `it cannot be written to and run from ${causes.join(" or ")}`;
  fs.writeSync(2, `quorate: failed to load the storage engine: ${cause}; ${remedy} writable and not mounted noexec\n`);
  process.exit(1);
}

class Worker extends threads.Worker {
  constructor(file, options) {
    // A library is unloaded when the last thread that uses it ends, so the main thread must be the first.
    if (Buffer.from(getRawAsset(keyOf(file))).includes(addonLoader)) addon ??= loadAddon();
    super(getAsset("executable-main.cjs", "utf8"), { ...options, eval: true, argv: [pathOf(file)] });
  }
}

const replacements = {
  [addonLoader]: () => (addon ??= loadAddon()),
  "node:worker_threads": { ...threads, Worker },
  "node:fs": {
    ...fs,
    existsSync: (file) => isEmbedded(file) || fs.existsSync(file),
    // The descriptor of an embedded file is its contents.
    openSync: (file, ...rest) =>
      isEmbedded(file) ? Buffer.from(getRawAsset(keyOf(file))) : fs.openSync(file, ...rest),
    readSync(fd, ...rest) {
      if (typeof fd === "number") return fs.readSync(fd, ...rest);
      const [target, offset, length, position] = rest;
      return fd.copy(target, offset, position, position + length);
    },
    readFileSync(file, options) {
      if (!isEmbedded(file)) return fs.readFileSync(file, options);
      const bytes = Buffer.from(getAsset(keyOf(file)));
      const encoding = typeof options === "string" ? options : options?.encoding;
      return encoding ? bytes.toString(encoding) : bytes;
    },
    readdirSync(dir, options) {
      const names = embedded.filter((file) => dirname(file) === dir).map((file) => basename(file));
      return names.length > 0 ? names : fs.readdirSync(dir, options);
    },
  },
  // The program resolves a package only to check that the AWS SDK is installed, and the bundles contain it.
  "node:module": { createRequire: () => ({ resolve: (name) => name }) },
};

/** Never searches the file system: an optional dependency of a bundled package must not come from the working directory. */
function requireBuiltin(name) {
  if (Object.hasOwn(replacements, name)) return replacements[name];
  if (isBuiltin(name)) return require(name);
  throw Object.assign(new Error(`failed to load ${name}: it is not in this executable`), { code: "MODULE_NOT_FOUND" });
}

// A child process or thread gets its script as the first argument.
process.argv[1] = process.execPath;
const script = isEmbedded(process.argv[2]) ? process.argv.splice(2, 1)[0] : join(root, "bin/quorate.js");
if (process.argv.length === 3 && process.argv[2] === "--licenses") {
  // The reader may stop early, as `head` does.
  process.stdout.on("error", ({ code }) => process.exit(code === "EPIPE" ? 0 : 1)).write(getAsset("NOTICE", "utf8"));
} else {
  const main = compileFunction(getAsset(keyOf(script), "utf8"), ["require", "__filename"], { filename: script });
  main(requireBuiltin, join(root, "bin/quorate.js"));
}
