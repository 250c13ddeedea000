// A model of hot reload. Random histories of writes, reloads, restarts and outages run against an `apply` that is slow,
// fails and changes its argument. Once the sources are quiet, the instance must have the model's state or report why not.
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import fs from "node:fs/promises";
import { syncBuiltinESMExports } from "node:module";
import { mock, test } from "node:test";
import { isDeepStrictEqual } from "node:util";
import { z } from "zod";
import { replaceFile } from "../../../lib/files/atomic-file.ts";
import { createRandom, type SeededRandom } from "../../../lib/seeded-random.ts";
import {
  type Config,
  ConfigReleases,
  clusterSource,
  envSource,
  loadConfig,
  releaseSource,
} from "../../../recipes/index.ts";
import { type Client, op } from "../../../sdk/index.ts";
import { type SimulatedClient, simulate } from "../../support/simulation.ts";
import { sleep, waitFor } from "../../support/wait.ts";
import { silent, startWith } from "./releases/releases-support.ts";

const seedCount = Number(process.env["QUORATE_CONFIG_SEEDS"] ?? 20);

/** All instances are deeply equal, like those of the classes that keep a secret out of logs. */
class Sealed {
  readonly #value: number;
  constructor(value: number) {
    this.#value = value;
  }
  open(): number {
    return this.#value;
  }
}

const number = z.number().min(0).default(0);
/** `left` and `right` are written by one transaction, and `host` and `password` by one reload. */
const schema = z.object({
  ...{ a: number, b: number, left: number, right: number, host: number, password: number },
  sealed: number.transform((value) => new Sealed(value)),
});
type Settings = z.output<typeof schema>;
type Values = Record<keyof Settings, number>;
const defaults: Values = { a: 0, b: 0, left: 0, right: 0, host: 0, password: 0, sealed: 0 };
const valuesOf = (settings: Config<Settings>["current"]): Values => ({ ...settings, sealed: settings.sealed.open() });

const layouts = ["one prefix", "two prefixes", "a document", "releases", "overridden keys"] as const;
const request = new AsyncLocalStorage<boolean>();

/** A simulation cannot wait for a disk, so this keeps the files of `replaceFile` in memory. */
function useMemoryFiles(): Disposable {
  const files = new Map<string, string>();
  const done = async (): Promise<void> => {};
  const missing = Object.assign(new Error("no such file"), { code: "ENOENT" });
  const mocks = Object.entries({
    mkdir: done,
    open: async (path: string) => ({
      writeFile: async (text: string) => files.set(path, text),
      sync: done,
      close: done,
    }),
    rename: async (from: string, to: string) => files.set(to, files.get(from)!),
    readFile: async (path: string) => files.get(path) ?? Promise.reject(missing),
  }).map(([name, implementation]) => mock.method(fs, name as "open", implementation as never));
  syncBuiltinESMExports();
  return {
    [Symbol.dispose]() {
      for (const method of mocks) method.mock.restore();
      syncBuiltinESMExports();
    },
  };
}

interface Setup {
  readonly layout: (typeof layouts)[number];
  readonly lastGood: string | undefined;
}

class History {
  readonly faults = new Set<string>();
  readonly #random: SeededRandom;
  readonly #layout: Setup["layout"];
  readonly #lastGood: string | undefined;
  readonly #writer: Client;
  readonly #app: SimulatedClient;
  readonly #variables = { X_HOST: "0", Y_PASSWORD: "0" };
  #stored: Partial<Values> = {};
  #counter = 0;
  #config!: Config<Settings>;
  #sealedSeen = 0;
  #accepted: Values | undefined;
  #behavior = { delayMs: 0, fails: false };
  #running = 0;
  #calls: Values[] = [];
  readonly #reloads: Promise<void>[] = [];

  constructor(random: SeededRandom, { layout, lastGood }: Setup, writer: Client, app: SimulatedClient) {
    this.#random = random;
    this.#layout = layout;
    this.#lastGood = lastGood;
    this.#writer = writer;
    this.#app = app;
  }

  async run(): Promise<void> {
    // If this key is applied without the source that overrides it, `left` and `right` differ.
    await this.#writer.kv.put("below/left", "1000");
    if (this.#layout === "overridden keys") await this.#write({ left: 0 });
    await this.#start();
    for (let round = 0; round < 6; round++) {
      this.#behavior = { delayMs: this.#pick([0, 0, 900]), fails: this.#pick([false, false, true]) };
      const steps = this.#pick([1, 3, 12]);
      for (let step = 0; step < steps; step++) await this.#step();
      if (this.#pick([true, true, false])) await this.#settle();
      if (this.#pick([false, true])) await this.#restart();
    }
    await this.#settle();
    await this.#config.close();
  }

  #pick<T>(choices: readonly T[]): T {
    return choices[this.#random.below(choices.length)]!;
  }

  #check(isTrue: boolean, fault: string): void {
    if (!isTrue) this.faults.add(fault);
  }

  get #expected(): Values {
    const host = Number(this.#variables.X_HOST);
    return { ...defaults, ...this.#stored, host, password: Number(this.#variables.Y_PASSWORD) };
  }

  async #start(): Promise<void> {
    const { client } = this.#app;
    const live = {
      "one prefix": [clusterSource(client, { prefix: "p/", required: false })],
      "two prefixes": ["p/", "q/"].map((prefix) => clusterSource(client, { prefix, required: false })),
      "a document": [clusterSource(client, { key: "document", required: false })],
      releases: [releaseSource(client, "releases", { report: false, required: false })],
      "overridden keys": [
        clusterSource(client, { prefix: "below/", required: false }),
        releaseSource(client, "releases", { report: false, required: false }),
      ],
    }[this.#layout];
    const sources = [...["X_", "Y_"].map((prefix) => envSource({ prefix, variables: this.#variables })), ...live];
    this.#accepted = undefined;
    const options = { schema, sources, lastGood: this.#lastGood, logger: silent };
    this.#config = await loadConfig({ ...options, apply: (next) => this.#apply(next) });
    const slice = this.#config.select(({ sealed }) => sealed);
    this.#sealedSeen = slice.current.open();
    slice.on("change", (next) => {
      this.#check(next.open() !== this.#sealedSeen, "a slice emitted without a change");
      this.#sealedSeen = next.open();
    });
  }

  async #apply(next: Config<Settings>["current"]): Promise<void> {
    const values = valuesOf(next);
    this.#calls.push(values);
    this.#check(++this.#running === 1, "apply ran twice at once");
    this.#check(values.left === values.right, "a transaction was split");
    this.#check(values.host === values.password, "a reload was split");
    this.#check(!isDeepStrictEqual(values, this.#accepted), "apply ran without a change");
    this.#check(request.getStore() === undefined, "apply ran in the context of a request");
    // pg does this to `ssl.key`.
    this.#check(Reflect.defineProperty(next, "a", { enumerable: false }), "the settings are frozen");
    const { delayMs, fails } = this.#behavior;
    await sleep(delayMs);
    this.#running--;
    if (fails) throw new Error("not yet");
    this.#accepted = values;
  }

  async #step(): Promise<void> {
    const value = ++this.#counter;
    const name = this.#pick(["a", "b", "sealed"] as const);
    await this.#pick<() => unknown>([
      () => this.#write({ [name]: value }),
      () => this.#write({ [name]: value }),
      () => this.#write({ [name]: this.#pick([-1, 1, 1, 1]) }),
      () => this.#write({ [name]: undefined }),
      () => this.#write({ a: undefined }).then(() => this.#write({ b: undefined })),
      () => this.#write({ left: value, right: value }),
      () => this.#layout === "overridden keys" || this.#deleteAll(),
      () => this.#reload(value, this.#pick([-1, value, value, value])),
      () => this.#app.proxy[this.#pick(["cut", "refuse", "heal"] as const)](),
    ])();
    await sleep(this.#pick([0, 0, 30]));
  }

  #reload(host: number, password: number): void {
    Object.assign(this.#variables, { X_HOST: `${host}`, Y_PASSWORD: `${password}` });
    this.#reloads.push(request.run(true, () => this.#config.reload()));
  }

  async #write(changes: { [name: string]: number | undefined }): Promise<void> {
    const document = JSON.stringify({ ...this.#stored, ...changes });
    this.#stored = JSON.parse(document);
    const ops = Object.entries(changes).map(([name, value]) => {
      const key = `${this.#layout === "two prefixes" && ["right", "sealed"].includes(name) ? "q" : "p"}/${name}`;
      return value === undefined ? op.delete(key) : op.put(key, `${value}`);
    });
    const txn = this.#writer.txn();
    if (["releases", "overridden keys"].includes(this.#layout))
      await new ConfigReleases(this.#writer, "releases").publish(this.#stored, {
        force: Object.keys(this.#stored).length === 0,
      });
    else await txn.then(...ops, op.put("document", document)).commit();
  }

  async #deleteAll(): Promise<void> {
    this.#stored = {};
    const ranges = [{ prefix: "p/" }, { prefix: "q/" }, "document", { prefix: "releases/" }];
    await this.#writer
      .txn()
      .then(...ranges.map((range) => op.delete(range)))
      .commit();
  }

  async #settle(): Promise<void> {
    const config = this.#config;
    this.#app.proxy.heal();
    await this.#app.client.kv.get("any");
    await sleep(2500);
    this.#calls = [];
    await Promise.all([sleep(6000), ...this.#reloads]);
    const expected = this.#expected;
    const isExpected = (values: Values | undefined): boolean => isDeepStrictEqual(values, expected);
    const isValid = Object.values(expected).every((value) => value >= 0);
    this.#check(this.#calls.every(isExpected), "apply got a state that was replaced long before");
    this.#check(this.#calls.length <= 4, "apply ran without backoff");
    this.#check(config.staleForMs() === 0, "the instance is stale although the sources are quiet");
    if (isValid && !isExpected(this.#accepted)) {
      this.#check(config.state === "retrying" && config.rejection !== undefined, "a failing apply is not reported");
    }
    this.#behavior = { delayMs: 0, fails: false };
    if (config.rejection !== undefined) await sleep(6000);
    this.#check(isDeepStrictEqual(valuesOf(config.current), this.#accepted), "current is not what apply accepted");
    this.#check(this.#sealedSeen === config.current.sealed.open(), "a slice missed a change");
    if (!isValid) return this.#check(config.rejection !== undefined, "invalid sources are not reported");
    this.#check(isExpected(this.#accepted), "the instance did not converge");
    this.#check(config.state === "live" && config.rejection === undefined, "the instance did not recover");
  }

  async #restart(): Promise<void> {
    await this.#config.close();
    const previous = { ...this.#accepted, host: 0, password: 0 };
    // A new instance needs valid variables and a working `apply`. Without `lastGood`, it also needs valid keys.
    Object.assign(this.#variables, { X_HOST: "0", Y_PASSWORD: "0" });
    this.#behavior = { delayMs: 0, fails: false };
    const invalid = Object.entries(this.#stored).filter(([, value]) => value < 0);
    const staysInvalid = invalid.length > 0 && this.#lastGood !== undefined;
    if (!staysInvalid) for (const [name] of invalid) await this.#write({ [name]: 1 });
    const isOffline = this.#pick([false, true]);
    this.#app.proxy.heal();
    await this.#app.client.kv.get("any");
    if (isOffline) this.#app.proxy.refuse();
    await this.#start();
    const { fallback, rejection } = this.#config;
    if (fallback?.kind === "lastGood") {
      this.#check(isDeepStrictEqual(this.#accepted, previous), "lastGood is not what apply last accepted");
    }
    if (!isOffline && staysInvalid) return this.#check(rejection !== undefined, "a new instance hid invalid keys");
    if (!isOffline) return this.#check(isDeepStrictEqual(this.#accepted, this.#expected), "a new instance differs");
    this.#check(fallback?.kind === (this.#lastGood ? "lastGood" : "incomplete"), "an offline start has no fallback");
    this.#reload(1, 1);
    await Promise.all(this.#reloads);
    this.#check(this.#config.current.host === 1, "a reload during an outage was ignored");
    this.#check(this.#config.state === "fallback", "a reload hid the outage");
  }
}

for (let seed = 0; seed < seedCount; seed++) {
  const layout = layouts[seed % layouts.length]!;
  const lastGood = seed % 2 === 0 ? undefined : "last-good.json";
  const title = `an instance converges on ${layout}${lastGood ? ", with lastGood" : ""} (seed ${seed})`;
  simulate(title, async ({ connect, start }) => {
    using _files = useMemoryFiles();
    const history = new History(createRandom(seed), { layout, lastGood }, await connect(), await start());
    await history.run();
    assert.equal([...history.faults].join("; "), "");
  });
}

/** Returns the number of keys. Work takes no virtual time, so the schema advances the client's clock itself. */
function costlySchema({ clock }: Client, msPerKey: number) {
  let spentMs = 0;
  const nowMs = clock.nowMs.bind(clock);
  Object.assign(clock, { nowMs: () => nowMs() + spentMs });
  return z.record(z.string(), z.number()).transform((values) => {
    spentMs += msPerKey * Object.keys(values).length;
    return Object.keys(values).length;
  });
}

for (const prefixes of [["p/"], ["p/", "q/"]]) {
  const sourcesOf = (client: Client) => prefixes.map((prefix) => clusterSource(client, { prefix, required: false }));

  simulate(`an import under ${prefixes.length} prefixes costs bounded work per second`, async ({ connect }) => {
    const client = await connect();
    let checked = 0;
    const counted = costlySchema(client, 0.2);
    const apply = (count: number): void => void (checked += count > 100 ? count : 0);
    await using config = await loadConfig({ schema: counted, sources: sourcesOf(client), apply });
    const startMs = client.clock.nowMs();
    for (let index = 0; index < 500; index++) await client.kv.put(`p/k${index}`, "1");
    await waitFor("all keys are applied", () => config.current === 500);
    const keysPerMs = checked / (client.clock.nowMs() - startMs);
    assert(keysPerMs < 2, `${keysPerMs} keys per millisecond of virtual time`);
  });

  simulate(`cheap passes under ${prefixes.length} prefixes cause no pause, even with a slow apply`, async (sim) => {
    const client = await sim.connect();
    for (let index = 0; index < 200; index++) await client.kv.put(`p/k${index}`, "1");
    const schema = costlySchema(client, 0.005);
    await using config = await loadConfig({ schema, sources: sourcesOf(client), apply: () => sleep(500) });
    for (let count = 201; count <= 205; count++) {
      await client.kv.put(`p/k${count}`, "1");
      await sleep(600);
      assert.equal(config.current, count);
    }
    await using quick = await loadConfig({ schema, sources: sourcesOf(client) });
    await client.kv.put("p/last", "1");
    await sleep(100);
    assert.equal(quick.current, 206);
  });
}

const requiredSources = {
  prefix: (client: Client) => clusterSource(client, { prefix: "shop/keys/", required: true }),
  key: (client: Client) => clusterSource(client, { key: "shop/document", required: true }),
  release: (client: Client) => releaseSource(client, "shop", { required: true, report: false }),
};

for (const [kind, sourceOf] of Object.entries(requiredSources)) {
  const write = async (client: Client, a: number): Promise<void> => {
    await client.kv.put("shop/keys/a", `${a}`);
    await client.kv.put("shop/document", `a: ${a}`);
    await new ConfigReleases(client, "shop").publish({ a });
  };
  const load = (client: Client, options: { lastGood?: string; timeout?: number } = {}) =>
    loadConfig({ schema, sources: [sourceOf(client)], logger: silent, ...options });

  simulate(`a required source that is empty changes neither the settings nor lastGood: ${kind}`, async (sim) => {
    using _files = useMemoryFiles();
    const client = await sim.connect();
    await write(client, 1);
    await using running = await load(client, { lastGood: "f" });
    await client.kv.delete({ prefix: "shop/" });
    await sleep(1000);
    await assert.rejects(load(client), { code: "CONFIG_INVALID", message: /shop.*the source is required/ });
    await using restarted = await load(client, { lastGood: "f" });
    const seen = () =>
      [running, restarted].map(({ current, state, rejection }) => [current.a, state, rejection?.error.code]);
    assert.deepEqual(seen(), [
      [1, "live", "CONFIG_INVALID"],
      [1, "fallback", "CONFIG_INVALID"],
    ]);
    await write(client, 2);
    await sleep(1000);
    assert.deepEqual(seen(), [
      [2, "live", undefined],
      [2, "live", undefined],
    ]);
  });

  simulate(`a required source that is unreachable is never skipped: ${kind}`, async ({ connect, start }) => {
    using _files = useMemoryFiles();
    const [writer, { client, proxy }] = [await connect(), await start()];
    await write(writer, 1);
    // This file has another source, but not the required one.
    const other = clusterSource(client, { prefix: "other/", required: false });
    await (await loadConfig({ schema, sources: [other], lastGood: "f" })).close();
    proxy.refuse();
    await assert.rejects(load(client, { timeout: 1000 }), { code: "CONFIG_UNAVAILABLE", message: /^no response/ });
    const loading = loadConfig({ schema, sources: [other, sourceOf(client)], lastGood: "f", logger: silent });
    await Promise.all([loading, sleep(60_000).then(() => proxy.heal())]);
    await using config = await loading;
    assert.deepEqual([config.current.a, config.state], [1, "live"]);
  });
}

simulate("a canary of a required source without a stable release does not replace lastGood", async ({ connect }) => {
  using _files = useMemoryFiles();
  const client = await connect();
  const shop = new ConfigReleases(client, "shop");
  // It has no JSON Schema, which needs a thread.
  const anything = { "~standard": { version: 1, vendor: "test", validate: (value: unknown) => ({ value }) } } as const;
  const load = (instance: string) =>
    startWith(anything, client, "shop", { instance, required: true }, { lastGood: "f" });
  await shop.publish({ a: 1 });
  await using canary = await load("canary");
  await shop.delete({ force: true });
  await shop.publish({ a: 2 }, { canary: { instances: ["canary"] }, wait: false });
  await sleep(1000);
  await using other = await load("other");
  assert.deepEqual([canary.current, other.current], [{ a: 2 }, { a: 1 }]);
});

simulate("a lastGood file with values that were kept after a deletion is an ordinary one", async ({ connect }) => {
  using _files = useMemoryFiles();
  const client = await connect();
  const saved = { namespace: "", clusterId: `${client.clusterId}`, revision: "1", isKept: true };
  const sources = [
    { ...saved, name: "cluster p/*", tree: { a: 1 } },
    { ...saved, name: "releases shop", tree: { version: 1, values: { b: 2 } } },
  ];
  await replaceFile("f", JSON.stringify({ version: 1, savedAt: "2020-01-01T00:00:00.000Z", sources }));
  for (const required of [true, false]) {
    const sources = [clusterSource(client, { prefix: "p/", required }), releaseSource(client, "shop", { required })];
    await using config = await loadConfig({ schema, sources, lastGood: "f", logger: silent });
    assert.deepEqual([config.current.a, config.current.b], required ? [1, 2] : [0, 0]);
  }
});

for (const part of ["the schema", "apply"]) {
  simulate(`a start waits for the cluster if ${part} rejects lastGood`, async ({ connect, start }) => {
    using _files = useMemoryFiles();
    const [writer, { client, proxy }] = [await connect(), await start()];
    const options = {
      schema,
      sources: [clusterSource(client, { prefix: "p/", required: false })],
      lastGood: "f",
      logger: silent,
    };
    await (await loadConfig(options)).close();
    await writer.kv.put("p/a", "2");
    proxy.refuse();
    const stricter =
      part === "apply"
        ? { apply: ({ a }: { a: number }) => assert.equal(a, 2) }
        : { schema: schema.refine(({ a }) => a === 2) };
    const loading = loadConfig({ ...options, ...stricter });
    await Promise.all([loading, sleep(8000).then(() => proxy.heal())]);
    await using config = await loading;
    assert.deepEqual([config.current.a, config.state], [2, "live"]);
  });
}

simulate("a failing apply is reported once, is never stale, and is not retried after close", async ({ connect }) => {
  const client = await connect();
  let [calls, accepted] = [0, 0];
  const config = await loadConfig({
    schema,
    sources: [clusterSource(client, { prefix: "p/", required: false })],
    logger: silent,
    async apply({ a }) {
      calls++;
      await sleep(50);
      if (a > accepted) throw new Error(`attempt ${calls} has failed`);
    },
  });
  const events: string[] = [];
  for (const event of ["change", "rejected", "recovered"] as const) config.on(event, () => events.push(event));
  config.on("state", (state) => events.push(state));
  await waitFor("the watch is current", () => config.staleForMs() === 0);
  await client.kv.put("p/a", "1");
  await waitFor("several retries", () => {
    assert.equal(config.staleForMs(), 0);
    return calls > 8;
  });
  accepted = 1;
  await waitFor("the recovery", () => events.includes("recovered"));
  assert.deepEqual(events, ["retrying", "rejected", "live", "change", "recovered"]);
  await client.kv.put("p/a", "2");
  await waitFor("the rejection", () => config.state === "retrying");
  await config.close();
  calls = 0;
  await sleep(20_000);
  assert.equal(calls, 0);
});

simulate("an instance that started with an earlier release retries the stable one", async ({ connect }) => {
  const client = await connect();
  for (const a of [1, 2]) await new ConfigReleases(client, "shop").publish({ a });
  let accepted = 1;
  await using config = await startWith(schema, client, "shop", {}, { apply: ({ a }) => assert(a <= accepted) });
  assert.deepEqual([config.current.a, config.state, config.fallback?.kind], [1, "retrying", "earlierRelease"]);
  accepted = 2;
  await waitFor("the recovery", () => config.state === "live");
  assert.deepEqual([config.current.a, config.fallback, config.rejection], [2, undefined, undefined]);
});

test("a change reaches apply, wherever the schema hides the value", async () => {
  const containers = [
    (x: Sealed) => x,
    (x: Sealed) => [x],
    (x: Sealed) => new Set([x]),
    (x: Sealed) => new Map([[1, { x }]]),
  ];
  for (const contain of containers) {
    for (const name of ["a", "b", "other"]) {
      const variables = { X_A: "1", X_B: "1" };
      let calls = 0;
      await using config = await loadConfig({
        schema: z.object({ a: number, b: number }).transform(({ b }) => ({ [name]: contain(new Sealed(b)) })),
        sources: [envSource({ prefix: "X_", variables })],
        apply: () => void calls++,
      });
      for (variables.X_B of ["1", "2", "2"]) await config.reload();
      assert.equal(calls, 2, `${name}: ${contain}`);
    }
  }
});

test("a slice returns the application's own objects as they are", async () => {
  const services = [0, 1].map((id) => ({ id, peers: [] as unknown[] }));
  for (const service of services) service.peers = services;
  const variables = { X_A: "0" };
  await using config = await loadConfig({ schema, sources: [envSource({ prefix: "X_", variables })] });
  using slice = config.select(({ a }) => services[a]);
  variables.X_A = "1";
  await config.reload();
  assert.equal(slice.current, services[1]);
});
