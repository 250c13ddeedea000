// An application that uses the recipes on one client, and is never restarted.
import assert from "node:assert/strict";
import {
  Barrier,
  Counter,
  clusterSource,
  Election,
  loadConfig,
  Queue,
  Registry,
  SharedValue,
  startSingleton,
  Topic,
} from "../../../recipes/index.ts";
import type { Client, StandardSchema } from "../../../sdk/index.ts";
import { waitFor } from "../../support/wait.ts";

const schema: StandardSchema = { "~standard": { version: 1, vendor: "test", validate: (value) => ({ value }) } };
const timeoutMs = 120_000;

export interface Services {
  /** Waits until the config, the collection and the shared value show `color`. */
  shows(color: string): Promise<void>;
  /** Checks that every recipe works with the cluster that `other` is connected to. */
  verify(other: Client): Promise<void>;
  /** Starts a wait that only {@link verify} ends. */
  block(): Promise<void>;
}

/** Everything that is started here ends when the client is closed. */
export async function startServices(client: Client): Promise<Services> {
  const failures: unknown[] = [];
  const inBackground = (work: () => Promise<unknown>): void => void work().catch((error) => failures.push(error));
  const until = (what: string, condition: () => boolean | Promise<boolean>): Promise<void> =>
    waitFor(what, () => (failures.length > 0 ? Promise.reject(failures[0]) : condition()), timeoutMs, 20);

  const registry = new Registry(client);
  await registry.register({ service: "web", id: "a", address: "10.0.0.1:80" });
  const resolver = await registry.resolve("api");
  const config = await loadConfig({
    schema,
    sources: [clusterSource(client, { prefix: "config/", required: false })],
    timeout: "1m",
  });
  const collection = client.watchCollection({ prefix: "config/" });
  let shared: string | undefined;
  inBackground(async () => {
    for await (const { value } of new SharedValue(client, "config/color").changes()) shared = value;
  });
  const received = new Set<string>();
  new Queue(client, "jobs").consume((item) => received.add(`job ${item.value}`));
  const reader = new Topic(client, "news").read();
  await reader.ready;
  inBackground(async () => {
    for await (const { value } of reader) received.add(`news ${value}`);
  });
  let token = 0n;
  startSingleton(client, "cleanup", ({ signal, leadership }) => {
    token = leadership.token;
    return new Promise((resolve) => signal.addEventListener("abort", resolve));
  });
  const counter = new Counter(client, "counter");
  let isBlocked = false;
  let round = 0;

  return {
    shows: (color) =>
      until(
        `all views show ${color}`,
        () =>
          JSON.stringify(config) === JSON.stringify({ color }) &&
          collection.get("config/color")?.value === color &&
          shared === color,
      ),
    async block() {
      await new Barrier(client, "gate").hold();
      isBlocked = true;
      inBackground(async () => {
        await new Barrier(client, "gate").wait();
        isBlocked = false;
      });
    },
    async verify(other) {
      const name = `round-${++round}`;
      const has = (key: string) => async () => (await other.kv.get(key)) !== undefined;
      await until("the registration is back", has("services/web/a"));
      await until(
        "the singleton leads",
        async () => (await new Election(other, "cleanup").inspect()).leader?.token === token,
      );
      await new Registry(other).register({ service: "api", address: `${name}:80` });
      await until(
        "the resolver is current",
        () => resolver.endpoints.map(({ address }) => address).join() === `${name}:80`,
      );
      await new Queue(other, "jobs").add(name);
      await new Topic(other, "news").publish(name);
      await until("the job and the message arrive", () => received.has(`job ${name}`) && received.has(`news ${name}`));
      await new Barrier(other, "gate").release();
      await until("the barrier opens", () => !isBlocked);
      const count = await new Counter(other, "counter").get();
      assert.equal(await counter.add(), count + 1n);
    },
  };
}
