// Preloaded into every Node.js process by `npm test`. Loads the `quorate` program from V8's code cache, for which
// Node.js 20 has no option. The tests start it thousands of times, and compiling it is half of a client command's CPU time.
const fs = require("node:fs");
const Module = require("node:module");
const { dirname, join } = require("node:path");
const { Script } = require("node:vm");

const dist = join(__dirname, "..", "dist");
const program = join(dist, "bin", "quorate.js");
/** `save` creates the cache if it is missing, and `off` starts the program as usual. */
const mode = process.env.TEST_CODE_CACHE;

if (process.argv[1] === program && mode !== "off") {
  const compile = Module.prototype._compile;
  Module.prototype._compile = function (source, filename, ...rest) {
    if (filename !== program) return compile.call(this, source, filename, ...rest);
    // V8 rejects a cache that was made with other flags, but of the source it checks only the length.
    const cache = join(dist, `code-cache-${process.version}-${fs.statSync(program).mtimeMs}`);
    const cachedData = fs.existsSync(cache) ? fs.readFileSync(cache) : undefined;
    const script = new Script(Module.wrap(source.replace(/^#!/, "//")), { filename, cachedData });
    if (cachedData === undefined && mode === "save") {
      // At exit, the cache includes the functions that have run. Another test run may be reading it by then.
      process.once("exit", () => {
        fs.writeFileSync(`${cache}.${process.pid}`, script.createCachedData());
        fs.renameSync(`${cache}.${process.pid}`, cache);
      });
    }
    script.runInThisContext()(this.exports, Module.createRequire(filename), this, filename, dirname(filename));
  };
}
