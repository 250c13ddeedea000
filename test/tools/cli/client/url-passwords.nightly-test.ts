// A URL with a password is rejected, and the password appears in no output.
import assert from "node:assert/strict";
import { test } from "node:test";
import { quorateProgram } from "../../../support/paths.ts";
import { run } from "../../../support/process.ts";
import { tempDir } from "../../../support/temp-dir.ts";

const clients = [
  "get a",
  "endpoint health",
  "endpoint status",
  "defrag",
  "doctor",
  "gateway start",
  "grpc-proxy start",
];
const memberFlags = ["advertise-client-urls=", "listen-peer-urls=", "initial-cluster=default=", "join="];

for (const command of [
  ...clients.map((name) => `${name} --endpoints=`),
  ...memberFlags.map((flag) => `serve --${flag}`),
]) {
  test(`${command}URL does not print the password`, async (t) => {
    for (const scheme of ["http://", ""]) {
      const args = `${command}${scheme}user:hunter2@127.0.0.1:1`.split(" ");
      const program = quorateProgram;
      const { status, stdout, stderr } = await run(process.execPath, [program, ...args], { cwd: tempDir(t) });
      assert.notEqual(status, 0);
      assert.match(stdout + stderr, /\*\*\*@127/);
      assert.doesNotMatch(stdout + stderr, /hunter2/);
    }
  });
}
