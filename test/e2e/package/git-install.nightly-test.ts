// The README's install command on each supported major version of npm, which takes the last commit, without uncommitted
// changes. `npm run tool -- readme` follows the rest of the README.
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { installPackages } from "../../support/npm-packages.ts";
import { repositoryRoot } from "../../support/paths.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { frontPage } from "../guide/pages.ts";
import { blockContaining, codeBlocksOf, runIn } from "../guide/shell.ts";
import { importLine } from "./programs.ts";

const install = blockContaining(codeBlocksOf(frontPage()), "npm install").replace("CLONE", `"${repositoryRoot}"`);

for (const version of ["11.21.3", "12.2.3"]) {
  test(`npm ${version} installs the client and the command from git`, async (t) => {
    const bin = join(await installPackages([`npm@${version}`]), "node_modules", ".bin");
    const project = tempDir(t);
    const run = async (command: string) => (await runIn(project, `PATH="${bin}:$PATH"; ${command}`)).stdout;
    assert.equal(await run("npm --version"), `${version}\n`);
    await run(install);
    assert.match(await run("npx quorate version"), /^quorate version: /);
    await run(`node --input-type=module -e '${importLine}'`);
  });
}
