// The recipes' keys in a fixture: how this build writes them, and how it must find those of any build.
import assert from "node:assert/strict";
import { z } from "zod";
import {
  Barrier,
  ConfigReleases,
  Counter,
  Election,
  generateEncryptionKey,
  loadConfig,
  Mutex,
  Queue,
  Registry,
  releaseSource,
  runOnce,
  SharedValue,
  Topic,
} from "../../../recipes/index.ts";
import { type Client, type ClientOptions, connect } from "../../../sdk/index.ts";

type KeyLayout = "prefix" | "go";

/** The recipes and options that differ between the builds. */
export interface WrittenRecipes {
  readonly servicePrefix: string;
  readonly keyLayouts: readonly KeyLayout[];
  readonly hasItemIds: boolean;
  readonly hasPersistentInstance: boolean;
  /** False for a topic from before messages were counted, which from-earlier-commits.md lists as unreadable. */
  readonly hasCountedTopic: boolean;
  /** False for secrets that are not bound to an absolute name, which from-earlier-commits.md says to publish again. */
  readonly hasBoundSecrets: boolean;
  /** Undefined if the build had no configuration releases. */
  readonly encryptionKey?: string;
}

/** `client` must have a session that outlasts a test, and must stay open so that it still holds its keys. */
export async function writeRecipes(client: Client): Promise<WrittenRecipes> {
  await new Mutex(client, "app/lock").acquire();
  await new Election(client, "app/election").campaign("candidate");
  await new Barrier(client, "app/barrier").hold();
  await runOnce(client, "app/once", () => undefined);
  await new Counter(client, "app/counter").add(42);
  await new SharedValue(client, "app/value").set("shared");
  await new Topic(client, "app/topic", { retention: "24h" }).publish("message");

  const registry = new Registry(client);
  await registry.register({ service: "billing", address: "192.0.2.1", port: 80, metadata: { version: 2 } });
  await registry.persistent.add({ service: "database", id: "primary", address: "192.0.2.2", port: 5432 });

  const encryptionKey = generateEncryptionKey();
  const releases = new ConfigReleases(client, "app/config", { encryptionKeys: [encryptionKey], author: "fixture" });
  await releases.publish({ port: 1, password: "first secret" }, { secrets: ["password"] });
  await releases.publish({ port: 2, password: "second secret" });

  const keyLayouts = ["prefix", "go"] as const;
  for (const keyLayout of keyLayouts) {
    const queue = new Queue(client, `app/${keyLayout}`, { keyLayout, retry: { maxAttempts: 1 } });
    await queue.add("dead");
    await (await queue.take()).fail("no such user");
    await queue.add("first");
    await queue.add("second", { id: "second" });
    await queue.add("delayed", { id: "delayed", delay: "24h" });
  }
  const features = { hasItemIds: true, hasPersistentInstance: true, hasCountedTopic: true, hasBoundSecrets: true };
  return { servicePrefix: "services/", keyLayouts, encryptionKey, ...features };
}

export async function checkRecipes(options: ClientOptions, written: WrittenRecipes): Promise<void> {
  await using client = await connect({ ...options, servicePrefix: written.servicePrefix });
  assert.equal(await new Mutex(client, "app/lock").tryAcquire(), undefined);
  assert.equal((await new Election(client, "app/election").inspect()).leader?.value, "candidate");
  assert.equal(await new Barrier(client, "app/barrier").isHeld(), true);
  await runOnce(client, "app/once", () => assert.fail("runOnce ran again"));
  assert.equal(await new Counter(client, "app/counter").add(1), 43n);
  assert.equal((await new SharedValue(client, "app/value").get()).value, "shared");

  const topic = new Topic(client, "app/topic");
  await topic.publish("new message");
  await using reader = topic.read({ from: "oldest" });
  assert.equal((await reader.next()).value?.value, written.hasCountedTopic ? "message" : "new message");

  const registry = new Registry(client);
  const instancesOf = async (service: string) =>
    (await registry.inspect(service)).map(({ address, metadata }) => [address, metadata]);
  assert.deepEqual(await instancesOf("billing"), [["192.0.2.1:80", { version: 2 }]]);
  if (written.hasPersistentInstance) {
    const instance = await registry.persistent.get({ service: "database", id: "primary" });
    assert.equal(instance?.address, "192.0.2.2:5432");
  }

  if (written.encryptionKey !== undefined) await checkRelease(client, written.encryptionKey, written.hasBoundSecrets);
  for (const keyLayout of written.keyLayouts) await checkQueue(client, keyLayout, written.hasItemIds);
}

async function checkRelease(client: Client, encryptionKey: string, hasBoundSecrets: boolean): Promise<void> {
  const { items } = await client.kv.list({ prefix: "app/config/" });
  assert(items.length > 0 && items.every(({ value }) => !value.includes("second secret")), "the secret is encrypted");
  const encryptionKeys = [encryptionKey];
  const load = () =>
    loadConfig({
      schema: z.object({ port: z.number(), password: z.string() }),
      sources: [releaseSource(client, "app/config", { encryptionKeys })],
    });
  const values = { port: 2, password: "second secret" };
  if (!hasBoundSecrets) {
    await assert.rejects(load(), /the secret was encrypted for another path or configuration/);
    await new ConfigReleases(client, "app/config", { encryptionKeys }).publish(values, { secrets: ["password"] });
  }
  await using config = await load();
  assert.deepEqual(config.current, values);
}

async function checkQueue(client: Client, keyLayout: KeyLayout, hasItemIds: boolean): Promise<void> {
  const queue = new Queue(client, `app/${keyLayout}`, { keyLayout });
  const { ready, delayed, ...others } = await queue.inspect();
  assert.deepEqual([ready + delayed, others], [hasItemIds ? 3 : 2, { claimed: 0, deadLetters: 1 }]);
  const [letter] = await queue.deadLetters.list();
  assert.deepEqual([letter?.value, letter?.reason], ["dead", "no such user"]);
  if (hasItemIds) {
    assert.equal((await queue.add("again", { id: "second" })).isDuplicate, true);
    // Whether this item is due depends on the date, so it goes before any is taken.
    assert.equal(await queue.cancel("delayed"), "canceled");
  }
  assert.deepEqual(await queue.inspect(), { ready: 2, delayed: 0, claimed: 0, deadLetters: 1 });
  assert.equal(await queue.deadLetters.retry(letter!.id), true);
  for (const expected of ["dead", "first", "second"]) {
    const item = await queue.take({ timeout: "60s" });
    assert.equal(item.value, expected);
    await item.done();
  }
  assert.deepEqual(await queue.inspect(), { ready: 0, delayed: 0, claimed: 0, deadLetters: 0 });
}
