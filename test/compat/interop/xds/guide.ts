// Runs the examples of docs/guide/xds.md as they are printed, except for their ports.
import assert from "node:assert/strict";
import { cpSync, writeFileSync } from "node:fs";
import { delimiter, dirname, join } from "node:path";
import { blockWith } from "../../../e2e/guide/js-examples.ts";
import { quorateProgram } from "../../../support/paths.ts";
import { launch, mustRun } from "../../../support/process.ts";
import { sources } from "../prepare.ts";
import { waitUntilListening } from "./clients.ts";
import { type Case, type Fixture, freePort } from "./fixture.ts";

/** Returns the arguments of `bash` for commands of the page. `npx quorate` runs the build under test. */
function shellArgs({ discovery }: Fixture, commands: string): string[] {
  const npx = `npx() { "${process.execPath}" "${quorateProgram}" "\${@:2}"; }`;
  return ["-ec", `${npx}\n${commands.replaceAll(":8502", `:${discovery.xdsPort}`)}`];
}

async function runGrpcExample(fixture: Fixture, file: string, code: string, command: string): Promise<void> {
  const cwd = fixture.pki.folder;
  writeFileSync(join(cwd, file), code);
  await fixture.add("billing", "billing");
  const { stdout } = await mustRun("bash", shellArgs(fixture, blockWith("xds.md", "GRPC_XDS_BOOTSTRAP=") + command), {
    cwd,
  });
  assert.equal(stdout, "SERVING\n");
}

export const goExample: Case = (fixture) => {
  // The suite's module pins the versions.
  for (const file of ["go.mod", "go.sum"]) cpSync(join(sources, "xds-go", file), join(fixture.pki.folder, file));
  return runGrpcExample(fixture, "main.go", blockWith("xds.md", "package main"), "go run .");
};

export const pythonExample =
  (python: string): Case =>
  (fixture) =>
    runGrpcExample(fixture, "main.py", blockWith("xds.md", "import grpc"), `"${python}" main.py`);

export const envoyExample =
  (envoy: string): Case =>
  async (fixture) => {
    const port = await freePort();
    const argsOf = (text: string): string[] =>
      shellArgs(fixture, blockWith("xds.md", text).replaceAll(":10000", `:${port}`));
    const env = { ...process.env, PATH: [dirname(envoy), process.env["PATH"]].join(delimiter) };
    await fixture.add("billing", "billing");
    await using proxy = launch("bash", argsOf("--for envoy"), { cwd: fixture.pki.folder, env, detached: true });
    await waitUntilListening(proxy, port);
    assert.equal((await mustRun("bash", argsOf("curl "))).stdout, "billing");
  };
