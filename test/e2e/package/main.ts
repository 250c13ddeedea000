// `npm run tool -- package`: tests both packed packages with common runtimes, test runners and compilers. It downloads
// about 400 MB, so it is not part of `npm test`. Arguments select projects: `package deno jest`.
// `package installed` is what CI runs: it installs, uses and lints the packages, and tries Bun, Deno, esbuild and Vite.
import { cpSync, existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, delimiter, join } from "node:path";
import { distDir } from "../../support/built.ts";
import { repositoryRoot } from "../../support/paths.ts";
import { launch } from "../../support/process.ts";
import { quorateTarget } from "../../support/server-under-test.ts";
import { endpointVariable, importLine, program, requireLine } from "./programs.ts";
import { ciProjects, type Project, projects } from "./projects.ts";

const maxRunMs = 600_000;
const apiReference = join("docs", "reference", "api");

interface Ran {
  readonly isOk: boolean;
  readonly output: string;
}

async function run(dir: string, command: readonly string[], environment: NodeJS.ProcessEnv = {}): Promise<Ran> {
  const [file = "", ...args] = command;
  const child = launch(file, args, {
    cwd: dir,
    timeoutMs: maxRunMs,
    shell: process.platform === "win32",
    env: { ...process.env, ...environment },
  });
  const [status] = await child.closed;
  return { isOk: status === 0, output: child.output };
}

async function mustRun(dir: string, command: readonly string[]): Promise<string> {
  const { isOk, output } = await run(dir, command);
  if (!isOk) throw new Error(`${command.join(" ")} failed:\n${output}`);
  return output;
}

const install = (dir: string, specs: readonly string[], ...flags: readonly string[]): Promise<string> =>
  mustRun(dir, ["npm", "install", "--no-audit", "--no-fund", "--save-exact", ...flags, ...specs]);

let failures = 0;
function report(name: string, { isOk, output }: Ran): void {
  process.stdout.write(`${isOk ? "passes" : "FAILS "}  ${name}\n${isOk ? "" : output}`);
  if (!isOk) failures++;
}

/** Checks that each entry point's declarations match what each kind of importer gets. */
async function checkTypes(dir: string, archives: readonly string[]): Promise<void> {
  mkdirSync(dir);
  writeFileSync(join(dir, "package.json"), `{ "private": true }`);
  await install(dir, ["@arethetypeswrong/cli@0.18.6"]);
  for (const archive of archives) {
    const command = ["npx", "attw", "--no-emoji", "--", archive];
    report(`are the types wrong: ${basename(archive)}`, await run(dir, command));
  }
}

/** Installs each package alone in an empty project, and uses the installed client against the installed server. */
async function checkInstalled(archive: string, clientArchive: string): Promise<void> {
  for (const [name, path] of [
    ["quorate", archive],
    ["quorate-client", clientArchive],
  ] as const) {
    mkdirSync(join(scratch, name));
    writeFileSync(join(scratch, name, "package.json"), `{ "private": true }`);
    await install(join(scratch, name), [path]);
  }
  const apiIndex = join(scratch, "quorate", "node_modules", "quorate", apiReference, "README.md");
  report("installed: the API reference", { isOk: existsSync(apiIndex), output: `failed to find ${apiIndex}\n` });
  const clientDir = join(scratch, "quorate-client");
  const installed = await quorateTarget(join(scratch, "quorate", "node_modules", ".bin", "quorate")).start();
  try {
    for (const [file, line] of [
      ["works.mjs", importLine],
      ["works.cjs", requireLine],
    ] as const) {
      const files = { [file]: line + program };
      const project = { name: `installed: ${file}`, packages: [], files, command: [process.execPath, file] };
      await tryProject(clientDir, project, clientDir, installed.endpoint);
    }
  } finally {
    await installed.dispose();
  }
  checkClientFiles(clientDir);
}

/** Reports the installed size of the client package and checks that it has no native code. */
function checkClientFiles(dir: string): void {
  const files = readdirSync(join(dir, "node_modules"), { withFileTypes: true, recursive: true })
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name));
  const bytes = files.reduce((sum, file) => sum + statSync(file).size, 0);
  const native = files.filter((file) => /\.(?:node|gyp|wasm|so|dll|dylib)$/.test(file));
  const isOk = native.length === 0;
  const found = `${(bytes / 1e6).toFixed(2)} MB in ${files.length} files, native: ${native.join(" ") || "none"}`;
  report(`quorate-client installed: ${found}`, { isOk, output: "" });
}

async function tryProject(dir: string, project: Project, installed: string, endpoint: string): Promise<void> {
  mkdirSync(dir, { recursive: true });
  for (const [file, text] of Object.entries(project.files)) writeFileSync(join(dir, file), text);
  const path = [join(installed, "node_modules", ".bin"), process.env["PATH"]].join(delimiter);
  report(project.name, await run(dir, project.command, { PATH: path, [endpointVariable]: endpoint }));
}

const words = process.argv.slice(2).map((word) => word.toLowerCase());
const matches = (project: Project, word: string): boolean =>
  word === "installed" ? ciProjects.includes(project) : project.name.toLowerCase().includes(word);
const chosen = projects.filter((project) => words.length === 0 || words.some((word) => matches(project, word)));
const scratch = mkdtempSync(join(tmpdir(), "quorate-package-"));
const server = await quorateTarget().start();
try {
  // As in a fresh clone, so that packing has to generate it.
  rmSync(join(repositoryRoot, apiReference), { recursive: true, force: true });
  await mustRun(repositoryRoot, ["npm", "pack", "--pack-destination", scratch]);
  await mustRun(repositoryRoot, [process.execPath, join("scripts", "pack-client.ts")]);
  for (const name of readdirSync(distDir).filter((file) => file.endsWith(".tgz"))) {
    cpSync(join(distDir, name), join(scratch, name));
  }
  const archives = readdirSync(scratch).filter((name) => name.endsWith(".tgz"));
  const clientArchive = archives.find((name) => name.startsWith("quorate-client")) ?? "";
  if (words.length === 0 || words.includes("installed")) {
    await checkInstalled(join(scratch, archives.find((name) => name !== clientArchive)!), join(scratch, clientArchive));
    for (const archive of archives) {
      const path = join(scratch, archive);
      report(`publint: ${archive}`, await run(repositoryRoot, ["npx", "publint", "--strict", path]));
    }
    await checkTypes(
      join(scratch, "types"),
      archives.map((archive) => join(scratch, archive)),
    );
  }
  // Each set of dependencies gets its own directory, so that TypeScript versions do not conflict.
  const sets = new Map<string, Project[]>();
  for (const project of chosen) {
    const key = project.packages.join(" ");
    sets.set(key, [...(sets.get(key) ?? []), project]);
  }
  let number = 0;
  for (const members of sets.values()) {
    const dir = join(scratch, `packages-${++number}`);
    mkdirSync(dir);
    writeFileSync(join(dir, "package.json"), `{ "private": true }`);
    // These projects use only the client, and the server takes long to install.
    const needed = ciProjects.includes(members[0]!) ? [clientArchive] : archives;
    const own = needed.map((archive) => join(scratch, archive));
    await install(dir, [...own, ...members[0]!.packages]);
    for (const [index, project] of members.entries()) {
      await tryProject(join(dir, `project-${index + 1}`), project, dir, server.endpoint);
    }
    rmSync(dir, { recursive: true, force: true });
  }
} finally {
  await server.dispose();
  rmSync(scratch, { recursive: true, force: true });
}
process.exitCode = failures === 0 ? 0 : 1;
