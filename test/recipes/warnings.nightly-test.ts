// Checks the rule of docs/guide/logging.md for each kind of background failure, with and without a logger and a listener.
import assert from "node:assert/strict";
import type { EventEmitter } from "node:events";
import { z } from "zod";
import {
  ConfigReleases,
  clusterSource,
  Election,
  loadConfig,
  Mutex,
  Queue,
  Registry,
  runOnce,
  startSchedule,
  startSingleton,
  Topic,
} from "../../recipes/index.ts";
import { type Client, type Logger, QuorateError } from "../../sdk/index.ts";
import { type SimulatedClient, type Simulation, simulate } from "../support/simulation.ts";
import { sleep, waitFor } from "../support/wait.ts";

interface Scene extends SimulatedClient {
  readonly root: Client;
  /** Adds the listener, if the case has one. */
  observe<T extends EventEmitter>(emitter: T): T;
  /** Revokes all permissions of the client, and makes it reconnect. */
  deny(): Promise<void>;
}

const secret = "hunter2-of-the-database";
const schema = z.object({ limit: z.number(), password: z.string() });
const instance = { service: "s", address: "a:1" };

async function startConfig({ root, client, observe }: Scene, logger?: Logger) {
  await root.kv.put("c/limit", "1");
  await root.kv.put("c/password", secret);
  const sources = [clusterSource(client, { prefix: "c/" })];
  return observe(await loadConfig({ schema, sources, secrets: ["password"], logger }));
}

const fail = (message = "broken"): never => {
  throw new Error(message);
};

const denied = (start: (scene: Scene) => Promise<unknown>) => async (scene: Scene) => {
  await start(scene);
  await sleep(2000);
  await scene.deny();
};

/** Each case causes exactly one warning that starts with its text. */
type Cases = { readonly [text: string]: (scene: Scene) => Promise<unknown> };

const withEvent: Cases = {
  "QuorateRegistryWarning: failed to update the registration of s": denied(async ({ client, observe }) =>
    observe(await new Registry(client).register(instance)),
  ),
  "QuorateRegistryWarning: failed to watch the registration of s": denied(async ({ client, observe }) =>
    observe(await new Registry(client).register(instance)),
  ),
  "QuorateRegistryWarning: failed to update the instances of s": denied(async ({ client, observe }) =>
    observe(await new Registry(client).resolve("s")),
  ),
  "QuorateRegistryWarning: failed to update the catalog": denied(async ({ client, observe }) =>
    observe(await new Registry(client).openCatalog()),
  ),
  "QuorateConfigWarning: failed to read cluster c/*": denied(startConfig),
  "QuorateJobWarning: failed to watch the items of queue q": denied(async ({ client, observe }) =>
    observe(new Queue(client, "q").consume(() => undefined)),
  ),
  "QuorateJobWarning: failed to take an item from queue q": async ({ client, observe, deny }) => {
    await deny();
    observe(new Queue(client, "q").consume(() => undefined, { concurrency: 3 }));
  },
  "QuorateRegistryWarning: failed to update the registration of cut": async ({ client, observe, proxy }) => {
    observe(await new Registry(client).register({ ...instance, service: "cut" }));
    proxy.refuse();
    proxy.cut();
  },
  "QuorateConfigWarning: rejected a configuration update": async (scene) => {
    await startConfig(scene);
    await scene.root.kv.put("c/limit", "many");
  },
  "QuorateConfigWarning: failed to select a part of the configuration: thrown": async (scene) => {
    (await startConfig(scene)).select(({ limit, password }) => limit === 1 || fail(`thrown ${password}`));
    await scene.root.kv.put("c/limit", "2");
  },
  "QuorateConfigWarning: failed to select a part of the configuration: rejected": async (scene) => {
    (await startConfig(scene)).select(async ({ limit, password }) => limit === 1 || fail(`rejected ${password}`));
    await scene.root.kv.put("c/limit", "2");
  },
  "QuorateConfigWarning: failed to select a part of the configuration: invalid JSON": async (scene) => {
    (await startConfig(scene)).select(({ limit, password }) => limit === 1 || JSON.parse(password));
    for (const limit of ["2", "3"]) await scene.root.kv.put("c/limit", limit);
  },
  "QuorateRegistryWarning: failed to decode the value of services/s/": async ({ root, client, observe }) => {
    observe(
      await new Registry(client).resolve("s", {
        metadataSchema: { "~standard": { version: 1, vendor: "test", validate: () => fail() } },
      }),
    );
    for (const address of ["a:1", "b:1"]) await new Registry(root).register({ ...instance, address });
  },
  "QuorateRegistryWarning: failed to decode the value of services/g/": async ({ root, client, observe }) => {
    observe(await new Registry(client).resolve("g"));
    for (const key of ["services/g/a", "services/g/b"]) await root.kv.put(key, "{");
  },
  "QuorateRegistryWarning: failed to filter instance": async ({ root, client, observe }) => {
    observe(await new Registry(client).resolve("s", { filter: () => fail() }));
    for (const address of ["a:1", "b:1"]) await new Registry(root).register({ ...instance, address });
  },
  "QuorateJobWarning: job j failed; restarting": async ({ client, observe }) =>
    observe(startSingleton(client, "j", () => fail(), { restartDelay: "1h" })),
  "QuorateJobWarning: job j failed at": async ({ client, observe }) => {
    let runs = 0;
    observe(startSchedule(client, "j", "*/20 * * * * *", () => runs++ > 0 || fail()));
  },
};

const withoutEvent: Cases = {
  "QuorateLockWarning: failed to watch the key of lock l": denied(({ client }) => new Mutex(client, "l").acquire()),
  "QuorateLockWarning: failed to watch the key of election e": denied(({ client }) =>
    new Election(client, "e").campaign("a"),
  ),
  "QuorateLockWarning: l was lost, and its callback also threw": ({ root, client }) =>
    assert.rejects(new Mutex(client, "l").runExclusive(({ key }) => root.kv.delete(key).then(() => fail()))),
  "QuorateWaitingWarning: still waiting for lock l": async ({ client }) => {
    await new Mutex(client, "l").acquire();
    await assert.rejects(new Mutex(client, "l").acquire({ timeout: "10s" }));
  },
  "QuorateSessionWarning: session lost": async ({ client, stall }) => {
    await new Mutex(client, "l").acquire();
    await stall(20_000);
  },
  "QuorateLockWarning: failed to delete": async ({ client, proxy }) => {
    const locks = await Promise.all(
      ["a", "b", "c"].map((name) => new Mutex(client, name, { session: { ttl: "5m" } }).acquire()),
    );
    proxy.refuse();
    proxy.cut();
    await Promise.all(locks.map((lock) => assert.rejects(lock.release())));
  },
  "QuorateJobWarning: task t is still running": ({ client }) =>
    assert.rejects(runOnce(client, "t", ({ signal }) => sleep(40_000).then(() => signal), { runTimeout: "1s" })),
  "QuorateTopicWarning: failed to save the position": async ({ root, client, proxy }) => {
    for (const text of ["1", "2"]) await new Topic(root, "t").publish(text);
    const reader = new Topic(client, "t").read({ name: "r", from: "oldest" });
    await reader.next();
    proxy.refuse();
    proxy.cut();
    await reader.next();
    await reader.close();
  },
  "QuorateConfigWarning: failed to call onProgress": async ({ client }) => {
    const releases = new ConfigReleases(client, "r");
    await releases.publish({ limit: 1 });
    let calls = 0;
    await releases.finish({ onProgress: () => void (calls++ > 0 || fail()) });
  },
};

function recordingLogger(lines: string[]): Logger {
  const warn = (fields: { warning?: string }, message: string): void => {
    if (fields.warning !== undefined) lines.push(`${fields.warning}: ${message} ${JSON.stringify(fields)}`);
  };
  return { debug() {}, info() {}, warn, error: warn };
}

async function startScene(world: Simulation, logger?: Logger, events?: unknown[]): Promise<Scene> {
  const { auth } = await world.connect();
  await auth.roles.add("app");
  await auth.roles.grantPermission("app", "readwrite", { prefix: "" });
  for (const user of ["root", "app"]) {
    await auth.users.add(user, secret);
    await auth.users.grantRole(user, user);
  }
  await auth.enable();
  const root = await world.connect({ credentials: { username: "root", password: secret } });
  const app = await world.start({ credentials: { username: "app", password: secret }, logger });
  return {
    ...app,
    root,
    observe: (emitter) => (events === undefined ? emitter : emitter.on("warning", (error) => events.push(error))),
    async deny() {
      await root.auth.roles.revokePermission("app", { prefix: "" });
      app.proxy.cut();
    },
  };
}

for (const [text, cause] of Object.entries({ ...withEvent, ...withoutEvent })) {
  for (const receivers of ["process", "logger", ...(text in withEvent ? ["listener", "logger and listener"] : [])]) {
    simulate(`${text} reaches the ${receivers}`, async (world) => {
      const [lines, events]: [string[], unknown[]] = [[], []];
      const [hasLogger, hasListener] = [receivers.includes("logger"), receivers.includes("listener")];
      await cause(
        await startScene(world, hasLogger ? recordingLogger(lines) : undefined, hasListener ? events : undefined),
      );
      await sleep(40_000);
      const all = JSON.stringify({ process: world.warnings, lines, events }, null, 1);
      const count = (texts: readonly string[]): number => texts.filter((one) => one.startsWith(text)).length;
      assert.deepEqual(
        [count(world.warnings), count(lines), events.length > 0],
        [receivers === "process" ? 1 : 0, hasLogger ? 1 : 0, hasListener],
        all,
      );
      if (hasLogger) assert.deepEqual(world.warnings, []);
      assert(
        events.every((event) => event instanceof QuorateError),
        all,
      );
      assert(!all.includes(secret.slice(0, 7)), all);
    });
  }
}

simulate("a warning shows the control characters of a name as text", async (world) => {
  const lines: string[] = [];
  for (const logger of [undefined, recordingLogger(lines)]) {
    const { client, proxy } = await world.start({ logger });
    const lock = await new Mutex(client, `${typeof logger}\x1b[2J\n\x9b\u202e`, { session: { ttl: "5m" } }).acquire();
    proxy.refuse();
    proxy.cut();
    await assert.rejects(lock.release());
  }
  await sleep(40_000);
  for (const texts of [world.warnings, lines]) {
    assert(texts.join().includes(String.raw`\x1b[2J\x0a\u009b\u202e`), texts.join());
    assert.doesNotMatch(texts.join(), /[^ -~]/);
  }
});

simulate("a configuration's own logger replaces that of its client", async (world) => {
  const [ofClient, own]: [string[], string[]] = [[], []];
  const scene = await startScene(world, recordingLogger(ofClient));
  await startConfig(scene, recordingLogger(own));
  await scene.root.kv.put("c/limit", "many");
  await sleep(1000);
  await scene.deny();
  await sleep(10_000);
  assert.deepEqual([own.length, ofClient, world.warnings], [2, [], []]);
});

simulate("a slice keeps its value while its selector throws, and the others are updated", async (world) => {
  const scene = await startScene(world);
  const config = await startConfig(scene);
  const slices = [config.select(({ limit }) => (limit === 2 ? fail() : limit)), config.select(({ limit }) => limit)];
  for (const expected of [
    [1, 2],
    [3, 3],
  ]) {
    await scene.root.kv.put("c/limit", String(expected[1]));
    await waitFor("the update", () => config.current.limit === expected[1]);
    assert.deepEqual(
      slices.map(({ current }) => current),
      expected,
    );
  }
});

simulate("a failure is reported again after a recovery, and a reconnect is not reported", async (world) => {
  const { root, client, proxy, deny } = await startScene(world);
  await new Registry(client).resolve("s");
  const registration = await new Registry(client).register(instance);
  proxy.cut();
  await sleep(10_000);
  await registration.close();
  for (const count of [0, 1, 2]) {
    await root.auth.roles.grantPermission("app", "readwrite", { prefix: "" });
    await sleep(5000);
    assert.equal(world.warnings.length, count);
    await deny();
    await sleep(5000);
  }
});
