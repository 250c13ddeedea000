#!/usr/bin/env node
// The package's `bin`. It is committed because npx links a checkout only once: if the target is missing then, `npx quorate`
// keeps failing after the build. An old Node.js must get as far as the program's check of the version.
// biome-ignore-all lint/style/useNodejsImportProtocol: Node.js 12 cannot require with the prefix.
const { existsSync, realpathSync } = require("fs");
const { dirname, join } = require("path");

// With --preserve-symlinks-main, __filename is npm's link.
const program = join(dirname(realpathSync(__filename)), "..", "dist", "bin", "quorate.js");
if (existsSync(program)) {
  require(program);
} else {
  process.stderr.write(
    "failed to run quorate: it is not built yet; in a clone, run `npm run build` or wait for `npm start`; " +
      "in a project, install a tarball as docs/guide/installation.md describes\n",
  );
  process.exitCode = 1;
}
