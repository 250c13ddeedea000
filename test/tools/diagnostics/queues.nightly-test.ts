// Tests the doctor's findings about queues.
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { Queue } from "../../../recipes/index.ts";
import { runDoctor } from "../../../tools/diagnostics/index.ts";
import { crash } from "../../recipes/queue/queue-support.ts";
import { waitFor } from "../../support/wait.ts";
import { eachServer } from "./each-server.ts";

eachServer((world) => {
  test("the doctor reports hung handlers, old items and dead letters", async (t) => {
    const [client, doctor] = [await world.connect(), await world.connect()];
    const diagnose = async (): Promise<readonly string[]> => {
      const findings = await runDoctor(doctor, { timeoutMs: 30_000 });
      const own = findings.filter(({ code }) => /^(queue|workloads)\./.test(code));
      return own.map(({ code, values }) => `${values["name"]} ${code}`);
    };
    await new Queue(client, "delayed").add("a", { delay: "1h" });
    await new Queue(client, "due").add("a", { delay: "1m" });
    const hung = new Queue(client, "hung");
    await hung.add("a");
    await hung.take();
    // The limit says how long a handler may take.
    for (const [name, runTimeout] of [
      ["long", "1h"],
      ["overrun", "2m"],
    ] as const) {
      const queue = new Queue(client, name);
      await queue.add("a");
      const consumer = queue
        .consume(({ signal }) => once(signal, "abort"), { runTimeout })
        .on("warning", () => undefined);
      t.after(() => consumer.close({ timeout: 0 }));
      await waitFor("the handler runs", () => consumer.inFlight === 1);
    }
    assert.deepEqual(await diagnose(), []);

    const failing = new Queue(client, "failing", { retry: { maxAttempts: 1 } });
    await failing.add("a");
    await (await failing.take()).fail("no");
    await new Queue(client, "ready").add("a");
    await new Queue(client, "stranded").add("a");
    await crash(client, "stranded", 1);
    const paused = new Queue(client, "paused");
    await paused.add("a");
    await paused.pause();
    const retried = new Queue(client, "retried");
    await retried.add("a");
    await (await retried.take()).deadLetter("no");
    await retried.deadLetters.retryAll();
    assert((await diagnose()).includes("retried queue.idle"));
    const busy = new Queue(client, "busy");
    await busy.add("a");
    const consumer = busy
      .consume(({ signal }) => once(signal, "abort"), { runTimeout: "1h" })
      .on("warning", () => undefined);
    t.after(() => consumer.close({ timeout: 0 }));
    await waitFor("the handler runs", () => consumer.inFlight === 1);
    await busy.add("b", { delay: "1m" });
    const laterMs = Date.now() + 10 * 60_000;
    t.mock.method(doctor.clock, "wallMs", () => laterMs);
    assert.deepEqual(await diagnose(), [
      "busy queue.waiting",
      "due queue.idle",
      "failing queue.deadLetters",
      "hung queue.slow",
      "overrun queue.slow",
      "ready queue.idle",
      "retried queue.idle",
      "stranded queue.idle",
      "paused queue.paused",
    ]);
  });
});
