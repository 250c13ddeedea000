// Runs one program of an npm script that has several. Usage: node scripts/run.mjs SCRIPT NAME [ARGUMENT...]
import { spawnSync } from "node:child_process";

/** The programs in dist/test, by npm script and name. The first lines of each source file describe its arguments. */
const programs = {
  tool: {
    "fault-pairs": "robustness/sim/fault-pairs/main.js",
    fixture: "robustness/upgrade/write-fixture-main.js",
    h2spec: "server/transport/h2spec/main.js",
    install: "e2e/package/install.js",
    interop: "compat/interop/main.js",
    package: "e2e/package/main.js",
    readme: "e2e/guide/readme.js",
    runners: "server/testing/runners/main.js",
    screenshots: "tools/console/pages/screenshots.js",
    snapshots: "server/backup/stress.js",
    soak: "robustness/soak/main.js",
    tenants: "robustness/tenants/main.js",
  },
  fuzz: {
    cost: "server/limits/fuzz/main.js",
    dns: "tools/discovery/fuzz/main.js",
    gateway: "server/services/gateway/fuzz/main.js",
    http2: "server/transport/fuzz/main.js",
    v2: "server/services/v2/fuzz-main.js",
    wire: "server/services/wire-fuzz/main.js",
  },
};

const [script, name, ...args] = process.argv.slice(2);
if (!Object.hasOwn(programs[script], name)) {
  process.stderr.write(`Usage: npm run ${script} -- ${Object.keys(programs[script]).join("|")} [ARGUMENT...]\n`);
  process.exit(2);
}
// Ctrl-C also reaches the program. Stay until it has cleaned up.
process.on("SIGINT", () => {});
const command = ["--enable-source-maps", `dist/test/${programs[script][name]}`, ...args];
process.exit(spawnSync(process.execPath, command, { stdio: "inherit" }).status ?? 1);
