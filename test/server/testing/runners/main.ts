// `npm run tool -- runners`: tests the packed package in projects that use popular test runners. It downloads about 180
// MB, so it is not part of `npm test`.
import { spawnSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { delimiter, join } from "node:path";
import { clientPackageDir } from "../../../support/built.ts";
import { repositoryRoot } from "../../../support/paths.ts";
import { type Project, projects } from "./projects.ts";

const runMsMax = 120_000;

interface Ran {
  readonly isGood: boolean;
  readonly output: string;
}

function run(dir: string, command: readonly string[], environment: Project["environment"] = {}): Ran {
  const [program = "", ...args] = command;
  const result = spawnSync(program, args, {
    cwd: dir,
    encoding: "utf8",
    timeout: runMsMax,
    shell: process.platform === "win32",
    // Test runners behave differently when they detect a parent test process.
    env: { ...process.env, NODE_TEST_CONTEXT: undefined, ...environment },
  });
  return { isGood: result.status === 0, output: `${result.stdout}${result.stderr}${result.error ?? ""}` };
}

function mustRun(dir: string, command: readonly string[]): string {
  const { isGood, output } = run(dir, command);
  if (!isGood) throw new Error(`${command.join(" ")} failed:\n${output}`);
  return output;
}

/** Detects a runner's warning about open handles, after which it exits anyway. */
const isHeldUp = (output: string): boolean => /did not exit|force.?exit|close timed out/i.test(output);

const scratch = mkdtempSync(join(tmpdir(), "quorate-runners-"));
let failures = 0;
try {
  mustRun(repositoryRoot, ["npm", "pack", "--pack-destination", scratch]);
  mustRun(clientPackageDir, ["npm", "pack", "--pack-destination", scratch]);
  const archives = readdirSync(scratch).map((name) => `./${name}`);
  writeFileSync(join(scratch, "package.json"), `{ "private": true }`);
  const packages = [...new Set(projects.flatMap((project) => project.packages))];
  mustRun(scratch, ["npm", "install", "--no-audit", "--no-fund", "--save-exact", ...archives, ...packages]);
  const path = [join(scratch, "node_modules", ".bin"), process.env["PATH"]].join(delimiter);
  for (const [index, { name, files, command, environment }] of projects.entries()) {
    const dir = join(scratch, `project-${index + 1}`);
    mkdirSync(dir);
    for (const [file, text] of Object.entries(files)) writeFileSync(join(dir, file), text);
    const { isGood, output } = run(dir, command, { ...environment, PATH: path });
    const passes = isGood && !isHeldUp(output);
    process.stdout.write(`${passes ? "passes" : "FAILS "}  ${name}\n${passes ? "" : output}`);
    if (!passes) failures++;
  }
} finally {
  rmSync(scratch, { recursive: true, force: true });
}
process.exitCode = failures === 0 ? 0 : 1;
