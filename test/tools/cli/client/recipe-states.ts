// Every recipe that stores records, with a way to move it to another state and a check that it works.
import assert from "node:assert/strict";
import { once } from "node:events";
import { z } from "zod";
import {
  ConfigReleases,
  generateEncryptionKey,
  JobHandle,
  loadConfig,
  Queue,
  Registry,
  releaseSource,
  runOnce,
  startSchedule,
  Topic,
  watchShards,
} from "../../../../recipes/index.ts";
import type { Client } from "../../../../sdk/index.ts";
import { waitFor } from "../../../support/wait.ts";

export interface RecipeCase {
  /** Moves the recipe to a state that it has not had. `step` counts from 1, and `mark` tells the environment. */
  advance(client: Client, name: string, mark: string, step: number): Promise<unknown>;
  /** Asserts that the recipe behaves as it did after the step `step` of the environment `mark`. */
  verify(client: Client, name: string, mark: string, step: number): Promise<void>;
  /** Whether an export cannot be used in another cluster. */
  readonly isTiedToCluster?: true;
}

const encryptionKeys = [generateEncryptionKey()];
const stepsTo = (step: number): number[] => Array.from({ length: step }, (_, index) => index + 1);

const configuration = (secrets: readonly string[]): RecipeCase => ({
  advance: (client, name, mark, step) =>
    new ConfigReleases(client, name, { encryptionKeys }).publish({ password: `${mark}${step}` }, { secrets }),
  async verify(client, name, mark, step) {
    const sources = [releaseSource(client, name, { encryptionKeys })];
    await using config = await loadConfig({ schema: z.object({ password: z.string() }), sources });
    assert.equal(config.current.password, `${mark}${step}`);
    assert.equal((await new ConfigReleases(client, name, { encryptionKeys }).history()).length, step);
  },
});

const queue = (keyLayout: "prefix" | "go", hasIds: boolean): RecipeCase => ({
  async advance(client, name, mark, step) {
    const queue = new Queue(client, name, { keyLayout, retry: { maxAttempts: 1 } });
    await queue.resume();
    await queue.add("dead", { priority: 1 });
    await (await queue.take()).fail("no such user");
    await queue.add("delayed", { delay: "24h" });
    await queue.add(`${mark}${step}`, hasIds ? { id: `${mark}${step}` } : {});
    await queue.pause({ by: mark });
  },
  async verify(client, name, mark, step) {
    const queue = new Queue(client, name, { keyLayout });
    assert.deepEqual(await queue.inspect(), { ready: step, delayed: step, claimed: 0, deadLetters: step });
    assert.equal((await queue.getPause())?.by, mark);
    await queue.resume();
    if (hasIds) assert.equal(await queue.cancel(`${mark}${step}`), "canceled");
    for (const each of stepsTo(hasIds ? step - 1 : step)) {
      const item = await queue.take({ timeout: 0 });
      assert.equal(item.value, `${mark}${each}`);
      await item.done();
    }
    assert.equal((await queue.inspect()).ready, 0);
  },
});

const topic = (publishes: boolean): RecipeCase => ({
  isTiedToCluster: true,
  async advance(client, name, mark, step) {
    // Two environments have different revisions.
    for (const _ of mark) await client.kv.put("filler", "");
    await client.kv.delete("filler");
    const topic = new Topic(client, name);
    await using reader = topic.read({ name: publishes ? "index" : `${mark}${step}` });
    await reader.ready;
    if (!publishes) return;
    await topic.publish("read");
    await reader.next();
    await topic.publish("unread");
    await reader.next();
  },
  verify: async () => assert.fail("the positions were imported"),
});

export const recipeCases: { readonly [name: string]: RecipeCase } = {
  "a configuration": configuration([]),
  "a configuration with a secret": configuration(["password"]),
  "a queue": queue("prefix", false),
  "a queue with IDs": queue("prefix", true),
  "a queue in Go's layout": queue("go", false),
  "a queue with IDs in Go's layout": queue("go", true),
  "a topic with a reader": topic(true),
  "a reader of a topic without messages": topic(false),
  "a schedule": {
    async advance(client, name, mark, step) {
      const job = new JobHandle(client, name);
      await using schedule = startSchedule(client, name, "0 0 1 1 *", () => undefined);
      await waitFor("the schedule has a record", async () => (await client.kv.get(name)) !== undefined);
      if (step > 1) await job.resume();
      await job.requestRun({ by: mark });
      await waitFor("the run has ended", async () => (await job.inspect())?.results.length === step);
      await schedule.close();
      await job.pause({ by: mark });
      // Without a leader, this leaves a record of its own.
      await job.resume();
      await job.pause({ by: mark });
    },
    async verify(client, name, mark, step) {
      const info = await new JobHandle(client, name).inspect();
      assert.deepEqual([info?.results.length, info?.pause?.by], [step, mark]);
    },
  },
  "a schedule with a request for past slots": {
    async advance(client, name, mark, step) {
      const job = new JobHandle(client, name);
      for (const { id } of (await job.inspect())?.requests ?? []) await job.withdraw(id);
      const started = Promise.withResolvers<void>();
      const body = ({ signal }: { readonly signal: AbortSignal }): Promise<unknown> => {
        started.resolve();
        return once(signal, "abort");
      };
      await using schedule = startSchedule(client, name, "0 0 1 1 *", body, { gracePeriod: 0 });
      schedule.on("warning", () => undefined);
      await waitFor(
        "the schedule has started",
        async () => schedule.state === "running" && (await job.inspect())?.pattern !== undefined,
      );
      await job.requestRun({ by: mark, from: new Date("2000-01-01Z"), to: new Date(`${2000 + step}-01-01Z`) });
      await started.promise;
    },
    async verify(client, name, mark, step) {
      const { requests = [] } = (await new JobHandle(client, name).inspect()) ?? {};
      assert.deepEqual(
        requests.map(({ by, remainingRuns }) => [by, remainingRuns]),
        [[mark, step]],
      );
    },
  },
  "a one-time task": {
    async advance(client, name, mark, step) {
      await client.kv.delete(name);
      await runOnce(client, name, () => undefined, { label: `${mark}${step}` });
    },
    verify: async (client, name) => void (await runOnce(client, name, () => assert.fail("the task ran again"))),
  },
  "a set of shards": {
    async advance(client, name, mark, step) {
      await using shards = await watchShards(client, name);
      await shards.add(`${mark}${step}`);
    },
    async verify(client, name, mark, step) {
      await using shards = await watchShards(client, name);
      assert.deepEqual(
        [...shards.ids].sort(),
        stepsTo(step).map((each) => `${mark}${each}`),
      );
    },
  },
  "a persistent instance": {
    advance: (client, name, mark, step) =>
      new Registry(client).persistent.add({ service: name, id: "main", address: `${mark}.example`, port: step }),
    async verify(client, name, mark, step) {
      const [instance] = await new Registry(client).inspect(name);
      assert.equal(instance?.address, `${mark}.example:${step}`);
    },
  },
};
