// Closing a client from a response callback must not crash the process. Node.js is then still reading its HTTP/2
// streams.
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { repositoryRoot } from "../../support/paths.ts";
import { launchNode } from "../../support/process.ts";
import { eachTarget } from "../harness.ts";

const program = join(repositoryRoot, "test/sdk/connection/closing-often.ts");
/** The original bug crashed the process within this many rounds in six of six runs. */
const rounds = 80;

eachTarget((world) => {
  test("closing clients immediately after a response does not crash the process", async () => {
    const child = launchNode([program, world.server.endpoint, String(rounds)]);
    assert.deepEqual(await child.closed, [0, null], child.output);
  });
});
