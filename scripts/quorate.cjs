#!/usr/bin/env node
// The package's `bin`. It is committed because npx links a checkout only once: if the target is missing then, `npx quorate`
// keeps failing after the build.
const { existsSync, realpathSync } = require("node:fs");
const { dirname, join } = require("node:path");

// With --preserve-symlinks-main, __filename is npm's link.
const program = join(dirname(realpathSync(__filename)), "..", "dist", "bin", "quorate.js");
if (existsSync(program)) {
  require(program);
} else {
  process.stderr.write(
    "failed to run quorate: it is not built yet; run `npm run build`, or wait for `npm start` to finish building\n",
  );
  process.exitCode = 1;
}
