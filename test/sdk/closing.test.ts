// A client that is closed in the moment in which an answer has come does not harm its process: Node's HTTP/2 once freed what it
// was still reading, and the process was killed soon afterwards.
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { repositoryRoot } from "../support/paths.ts";
import { launchNode } from "../support/process.ts";
import { eachTarget } from "./harness.ts";

const program = join(repositoryRoot, "dist", "test", "sdk", "closing-often.js");
/** The old fault killed the process before the last of them, six times out of six. */
const rounds = 80;

eachTarget((world) => {
  test("a process outlives many clients that are closed as soon as they have their answer", async () => {
    const child = launchNode([program, world.server.endpoint, String(rounds)]);
    assert.deepEqual(await child.closed, [0, null], child.output);
  });
});
