// `npm run test:package`: both packages, as they would be published, with the runtimes, test runners and compilers that people
// have. Takes some 400 MB from the registry, so it is no part of the tests. Words choose projects: `-- deno jest`.
import { cpSync, mkdirSync, mkdtempSync, readdirSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, delimiter, join } from "node:path";
import { repositoryRoot } from "../../support/paths.ts";
import { launch } from "../../support/process.ts";
import { targets } from "../../support/server-under-test.ts";
import { endpointVariable } from "./programs.ts";
import { type Project, projects } from "./projects.ts";

const runMsMax = 120_000;

interface Ran {
  readonly isGood: boolean;
  readonly output: string;
}

async function run(folder: string, command: readonly string[], environment: NodeJS.ProcessEnv = {}): Promise<Ran> {
  const [program = "", ...args] = command;
  const child = launch(program, args, {
    cwd: folder,
    timeoutMs: runMsMax,
    shell: process.platform === "win32",
    env: { ...process.env, ...environment },
  });
  const [status] = await child.closed;
  return { isGood: status === 0, output: child.output };
}

async function mustRun(folder: string, command: readonly string[]): Promise<string> {
  const { isGood, output } = await run(folder, command);
  if (!isGood) throw new Error(`${command.join(" ")} failed:\n${output}`);
  return output;
}

const install = (folder: string, packages: readonly string[], ...flags: readonly string[]): Promise<string> =>
  mustRun(folder, ["npm", "install", "--no-audit", "--no-fund", "--save-exact", ...flags, ...packages]);

let failures = 0;
function report(name: string, { isGood, output }: Ran): void {
  process.stdout.write(`${isGood ? "passes" : "FAILS "}  ${name}\n${isGood ? "" : output}`);
  if (!isGood) failures++;
}

/** Whether each entry's declarations say what each kind of importer gets. */
async function judgeTypes(folder: string, archives: readonly string[]): Promise<void> {
  mkdirSync(folder);
  writeFileSync(join(folder, "package.json"), `{ "private": true }`);
  await install(folder, ["@arethetypeswrong/cli@0.18.5"]);
  for (const archive of archives) {
    // The server and its stand-in for tests are modules only; Node can require them, and the rule is older than that.
    const command = ["npx", "attw", "--no-emoji", "--ignore-rules", "cjs-resolves-to-esm", "--", archive];
    report(`are the types wrong: ${basename(archive)}`, await run(folder, command));
  }
}

/** What the client's package is on a disk, with all that it needs. */
async function weighClient(folder: string, archive: string): Promise<void> {
  mkdirSync(folder);
  writeFileSync(join(folder, "package.json"), `{ "private": true }`);
  await install(folder, [archive]);
  const files = readdirSync(join(folder, "node_modules"), { withFileTypes: true, recursive: true })
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath ?? entry.path, entry.name));
  const bytes = files.reduce((sum, file) => sum + statSync(file).size, 0);
  const native = files.filter((file) => /\.(?:node|gyp|wasm|so|dll|dylib)$/.test(file));
  const isGood = native.length === 0;
  const found = `${(bytes / 1e6).toFixed(2)} MB in ${files.length} files, native: ${native.join(" ") || "none"}`;
  report(`quorate-client installed: ${found}`, { isGood, output: "" });
}

async function tryProject(folder: string, project: Project, installed: string, endpoint: string): Promise<void> {
  mkdirSync(folder, { recursive: true });
  for (const [file, text] of Object.entries(project.files)) writeFileSync(join(folder, file), text);
  const path = [join(installed, "node_modules", ".bin"), process.env["PATH"]].join(delimiter);
  report(project.name, await run(folder, project.command, { PATH: path, [endpointVariable]: endpoint }));
}

const words = process.argv.slice(2).map((word) => word.toLowerCase());
const chosen = projects.filter(
  ({ name }) => words.length === 0 || words.some((word) => name.toLowerCase().includes(word)),
);
const scratch = mkdtempSync(join(tmpdir(), "quorate-package-"));
const server = await targets()[0]!.start();
try {
  await mustRun(repositoryRoot, ["npm", "pack", "--pack-destination", scratch]);
  await mustRun(repositoryRoot, [process.execPath, join("scripts", "pack-client.mjs")]);
  for (const name of readdirSync(join(repositoryRoot, "dist")).filter((file) => file.endsWith(".tgz"))) {
    cpSync(join(repositoryRoot, "dist", name), join(scratch, name));
  }
  const archives = readdirSync(scratch).filter((name) => name.endsWith(".tgz"));
  const clientArchive = archives.find((name) => name.startsWith("quorate-client")) ?? "";
  if (words.length === 0) {
    await weighClient(join(scratch, "alone"), join(scratch, clientArchive));
    for (const archive of archives) {
      const path = join(scratch, archive);
      report(`publint: ${archive}`, await run(repositoryRoot, ["npx", "publint", "--strict", path]));
    }
    await judgeTypes(
      join(scratch, "types"),
      archives.map((archive) => join(scratch, archive)),
    );
  }
  // One folder of packages for each set of them: their versions of TypeScript must not meet.
  const sets = new Map<string, Project[]>();
  for (const project of chosen) {
    const key = project.packages.join(" ");
    sets.set(key, [...(sets.get(key) ?? []), project]);
  }
  let number = 0;
  for (const members of sets.values()) {
    const folder = join(scratch, `packages-${++number}`);
    mkdirSync(folder);
    writeFileSync(join(folder, "package.json"), `{ "private": true }`);
    const own = archives.map((archive) => join(scratch, archive));
    await install(folder, [...own, ...members[0]!.packages]);
    for (const [index, project] of members.entries()) {
      await tryProject(join(folder, `project-${index + 1}`), project, folder, server.endpoint);
    }
    rmSync(folder, { recursive: true, force: true });
  }
} finally {
  await server.dispose();
  rmSync(scratch, { recursive: true, force: true });
}
process.exitCode = failures === 0 ? 0 : 1;
