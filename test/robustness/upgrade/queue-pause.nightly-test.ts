// fed7ff8b shares a queue with this build. It knows neither pauses nor the times in the keys of dead letters.
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import * as current from "../../../recipes/everything.ts";
import { startTestServer } from "../../../server/testing/index.ts";
import { runDoctor } from "../../../tools/diagnostics/index.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { transpileCommit } from "./old-build.ts";

test("pauses and dead letters across an upgrade", async (t) => {
  const dir = tempDir(t);
  transpileCommit("fed7ff8b", dir);
  const previous: typeof current = await import(pathToFileURL(join(dir, "dist/recipes/everything.js")).href);
  await using server = await startTestServer();
  await using client = await current.connect(server.endpoint);
  for (const keyLayout of ["prefix", "go"] as const) {
    await using oldClient = await previous.connect(server.endpoint);
    const queue = new current.Queue(client, keyLayout, { keyLayout });
    const old = new previous.Queue(oldClient, keyLayout, { keyLayout, retry: { maxAttempts: 1 } });
    await queue.addAll(["a", "b"]);
    await (await queue.take()).deadLetter("new");
    const held = await old.take();
    await assert.rejects(queue.pause(), { code: "FAILED_PRECONDITION", message: /\(pid \d+\) would ignore it/ });
    await held.fail("old");
    const letters = await queue.deadLetters.list();
    assert.deepEqual(letters.map(({ reason }) => reason).sort(), ["new", "old"]);
    assert.deepEqual(await old.deadLetters.list(), letters);

    assert.equal(await queue.pause(), true);
    await assert.rejects(old.take({ timeout: 0 }), { code: "TIMEOUT" });
    for (const { id } of letters) assert.equal(await old.deadLetters.retry(id), true);
    const items = [await old.take(), await old.take()];
    const findings = await runDoctor(client, { timeoutMs: 30_000 });
    assert(findings.some(({ code, values }) => code === "queue.pauseIgnored" && values["name"] === keyLayout));
    for (const item of items) await item.done();
    await oldClient.close();
    assert.notEqual(await queue.getPause(), undefined);
  }
});
