// What the errors of the recipes say about the effect of a call. A caller that repeats a call relies on it.

import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { Mutex, Registry, Semaphore, startSchedule } from "../../recipes/index.ts";
import { connectWithFaults } from "../support/faults.ts";
import { waitFor } from "../support/wait.ts";
import { eachTarget } from "./support.ts";

eachTarget((world) => {
  test("a timeout in a wait queue is retryable", async () => {
    const mutex = new Mutex(await world.connect(), `${world.prefix()}lock`);
    await using _held = await mutex.acquire();
    const expected = { name: "TimeoutError", code: "TIMEOUT", outcome: "notApplied", retryable: true };
    await assert.rejects(mutex.acquire({ timeout: 50 }), expected);
  });

  test("a lock that is lost during its callback does not claim that nothing happened", async () => {
    const client = await world.connect();
    const running = new Mutex(client, `${world.prefix()}lock`).runExclusive(async ({ key, signal }) => {
      await Promise.all([once(signal, "abort"), client.kv.delete(key)]);
    });
    await assert.rejects(running, { code: "LOCK_LOST", reason: "deleted", outcome: "unknown", retryable: false });
  });

  test("a change that continues after its timeout has an unknown outcome", async () => {
    await using faulty = await connectWithFaults(world);
    const { client, faults } = faulty;
    const prefix = world.prefix();
    const lock = await new Mutex(client, `${prefix}lock`).acquire();
    const registration = await new Registry(client).register({ service: `${prefix}api`, address: "a:1" });
    const changes = [() => lock.release({ timeout: 50 }), () => registration.update({ weight: 2 }, { timeout: 50 })];
    for (const change of changes) {
      const { revision } = client;
      const held = faults.holdRequest("KV/Txn");
      await assert.rejects(change(), { code: "TIMEOUT", outcome: "unknown", retryable: false });
      await held.release();
      await waitFor("the change is applied", () => client.revision > revision);
    }
  });

  test("an invalid argument has the same code in every recipe", async () => {
    const client = await world.connect();
    for (const create of [
      () => new Mutex(client, ""),
      () => new Semaphore(client, "permits", { permits: 0 }),
      () => startSchedule(client, "job", "every night", () => undefined),
    ]) {
      assert.throws(create, { name: "InvalidArgumentError", code: "INVALID_ARGUMENT" });
    }
  });
});
