// Runs one program of an npm script that has several. Usage: node scripts/run.ts SCRIPT NAME [ARGUMENT...]
import { spawnSync } from "node:child_process";

/** The programs in test, by npm script and name. The first lines of each source file describe its arguments. */
const programs: { readonly [script: string]: { readonly [name: string]: string } } = {
  tool: {
    "fault-pairs": "robustness/sim/fault-pairs/main.ts",
    fixture: "robustness/upgrade/write-fixture-main.ts",
    h2spec: "server/transport/h2spec/main.ts",
    install: "e2e/package/install.ts",
    interop: "compat/interop/main.ts",
    package: "e2e/package/main.ts",
    readme: "e2e/guide/readme.ts",
    runners: "server/testing/runners/main.ts",
    screenshots: "tools/console/pages/screenshots.ts",
    snapshots: "server/backup/stress.ts",
    soak: "robustness/soak/main.ts",
    tenants: "robustness/tenants/main.ts",
  },
  fuzz: {
    cost: "server/limits/fuzz/main.ts",
    dns: "tools/discovery/fuzz/main.ts",
    gateway: "server/services/gateway/fuzz/main.ts",
    http2: "server/transport/fuzz/main.ts",
    v2: "server/services/v2/fuzz-main.ts",
    wire: "server/services/wire-fuzz/main.ts",
  },
};

const [script = "", name = "", ...args] = process.argv.slice(2);
const choices = programs[script] ?? {};
if (!Object.hasOwn(choices, name)) {
  process.stderr.write(`Usage: npm run ${script} -- ${Object.keys(choices).join("|")} [ARGUMENT...]\n`);
  process.exit(2);
}
// Ctrl-C also reaches the program. Stay until it has cleaned up.
process.on("SIGINT", () => {});
process.exit(spawnSync(process.execPath, [`test/${choices[name]}`, ...args], { stdio: "inherit" }).status ?? 1);
