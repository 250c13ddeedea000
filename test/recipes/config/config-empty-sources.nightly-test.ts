// A model of sources that lose their settings. In random histories of writes, deletions, compactions, outages and
// restarts, running and new instances must have what the sources hold now, or report that a required one is empty.
import assert from "node:assert/strict";
import { existsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { isDeepStrictEqual } from "node:util";
import { z } from "zod";
import { createRandom, type SeededRandom } from "../../../lib/seeded-random.ts";
import {
  type Config,
  ConfigError,
  ConfigReleases,
  type ConfigSource,
  clusterSource,
  envSource,
  fileSource,
  loadConfig,
  releaseSource,
} from "../../../recipes/index.ts";
import { type Client, op, QuorateError } from "../../../sdk/index.ts";
import { searchSeed } from "../../support/seed.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { waitFor } from "../../support/wait.ts";
import { connectThroughProxy, eachTarget, type ProxiedClient } from "../support.ts";
import { silent } from "./releases/releases-support.ts";

const layouts = [
  ["prefix"],
  ["key"],
  ["release"],
  ["prefix", "prefix", "key"],
  ["prefix", "release"],
  ["file", "env", "prefix"],
] as const;
type Kind = (typeof layouts)[number][number];

/** The settings of one source. Each has a section of its own, so that the result shows which of its states was used. */
type Section = { readonly [name: string]: number };
const schema = z.record(z.string(), z.record(z.string(), z.coerce.number()));
type Settings = z.output<typeof schema>;
const isEmpty = (section: Section): boolean => Object.keys(section).length === 0;
const pick = <T>(random: SeededRandom, choices: readonly T[]): T => choices[random.below(choices.length)]!;

interface Context {
  readonly random: SeededRandom;
  readonly writer: Client;
  readonly prefix: string;
  readonly dir: string;
  /** With other sources, an instance that reports would roll a release back whenever one of those is invalid. */
  readonly report: boolean;
}

class Source {
  readonly section: string;
  readonly required: boolean;
  readonly isLive: boolean;
  /** Everything that the source has held, oldest first. */
  readonly states: Section[] = [{}];
  readonly #kind: Kind;
  readonly #context: Context;
  readonly #key: string;
  readonly #file: string;
  readonly #variables: Record<string, string> = {};

  constructor(kind: Kind, section: string, required: boolean, context: Context) {
    this.section = section;
    this.required = required;
    this.isLive = kind !== "file" && kind !== "env";
    this.#kind = kind;
    this.#context = context;
    this.#key = context.prefix + section;
    this.#file = join(context.dir, section);
  }

  get now(): Section {
    return this.states.at(-1)!;
  }

  get isInvalid(): boolean {
    return this.required && isEmpty(this.now);
  }

  create(client: Client): ConfigSource {
    const options = { required: this.required };
    const { report } = this.#context;
    return {
      prefix: () => clusterSource(client, { prefix: `${this.#key}/`, ...options }),
      key: () => clusterSource(client, { key: this.#key, ...options }),
      release: () => releaseSource(client, this.#key, { report, allowEarlierRelease: false, ...options }),
      file: () => fileSource(this.#file, options),
      env: () => envSource({ prefix: "X_", variables: this.#variables, ...options }),
    }[this.#kind]();
  }

  /** Replaces the settings in one step, by any of the means that the source has. */
  async write(next: Section): Promise<void> {
    const { random, writer } = this.#context;
    const previous = this.now;
    this.states.push(next);
    const blank = pick(random, ["", "\n", "# none\n", "{}"]);
    const document = isEmpty(next) ? blank : JSON.stringify({ [this.section]: next });
    const names = Object.keys({ ...previous, ...next }).filter((name) => previous[name] !== next[name]);
    if (this.#kind === "file") writeFileSync(this.#file, document);
    else if (this.#kind === "env") {
      for (const name of names) this.#variables[`X_${this.section}__${name}`.toUpperCase()] = `${next[name] ?? ""}`;
    } else if (isEmpty(next) && !isEmpty(previous) && random.below(3) > 0) await this.#deleteAll();
    else if (this.#kind === "key") await writer.kv.put(this.#key, document);
    else if (this.#kind === "release") await this.#publish(next);
    else {
      const keyOf = (name: string): string => `${this.#key}/${this.section}/${name}`;
      const ops = names.map((name) => (name in next ? op.put(keyOf(name), `${next[name]}`) : op.delete(keyOf(name))));
      // Key browsers leave such a directory behind.
      if (random.below(8) === 0) ops.push(op.put(`${this.#key}/${this.section}/`, ""));
      await writer
        .txn()
        .then(...ops)
        .commit();
    }
  }

  async #publish(next: Section): Promise<void> {
    const releases = new ConfigReleases(this.#context.writer, this.#key);
    if (!isEmpty(next)) await releases.publish({ [this.section]: next });
    else if (!this.#context.report) await releases.publish({}, { force: true });
    else if ((await releases.get()) !== undefined) await releases.delete({ force: true });
  }

  async #deleteAll(): Promise<void> {
    const { random, writer } = this.#context;
    const range = this.#kind === "release" ? `${this.#key}/current` : { prefix: this.#key };
    if (random.below(8) > 0) return void (await writer.kv.delete(range));
    const { items } = await writer.kv.list(range);
    const lease = await writer.lease.grant({ ttl: "3s" });
    await writer
      .txn()
      .then(...items.map(({ key, value }) => op.put(key, value, { leaseId: lease.id })))
      .commit();
    await waitFor("the lease has expired", async () => (await writer.kv.count(range)) === 0, 30_000, 100);
  }
}

class History {
  readonly #context: Context;
  readonly #sources: readonly Source[];
  readonly #app: ProxiedClient;
  readonly #lastGood: string | undefined;
  readonly #faults = new Set<string>();
  #config: Config<Settings> | undefined;
  #counter = 0;

  constructor(context: Context, sources: readonly Source[], app: ProxiedClient, lastGood: string | undefined) {
    this.#context = context;
    this.#sources = sources;
    this.#app = app;
    this.#lastGood = lastGood;
  }

  async run(): Promise<void> {
    const { random } = this.#context;
    try {
      await this.#fillAndStart();
      for (let round = 0; round < 8; round++) {
        if (random.below(4) === 0) await this.#disconnect();
        await this.#change();
        await this.#config!.reload();
        await this.#settle();
        if (random.below(2) === 0) await this.#restart();
      }
      await this.#settle();
    } finally {
      await this.#config?.close();
    }
  }

  /** Returns the settings that result if each source has the state that `stateOf` returns. */
  #settings(stateOf: (source: Source) => Section = ({ now }) => now): Settings {
    const sections = this.#sources.map((source) => [source.section, stateOf(source)] as const);
    return Object.fromEntries(sections.filter(([, section]) => !isEmpty(section)));
  }

  #load(client: Client, options: { lastGood?: string | undefined; timeout?: number }): Promise<Config<Settings>> {
    const seen = this.#sources.map(() => 0);
    const apply = (next: Settings): void => {
      for (const [index, { section, states, required }] of this.#sources.entries()) {
        const state = next[section] ?? {};
        seen[index] = states.findIndex((other, at) => at >= seen[index]! && isDeepStrictEqual(other, state));
        if (seen[index] === -1) this.#faults.add(`${section} went back, or to a state that it never had`);
        if (required && isEmpty(state)) this.#faults.add(`${section} is required, but was applied without settings`);
      }
    };
    const sources = this.#sources.map((source) => source.create(client));
    return loadConfig({ schema, sources, apply, logger: silent, timeout: "1m", ...options });
  }

  async #fillAndStart(): Promise<void> {
    for (const source of this.#sources) await source.write({ a: ++this.#counter, b: this.#counter });
    await this.#reconnect();
    this.#config = await this.#load(this.#app.client, { lastGood: this.#lastGood });
  }

  async #change(): Promise<void> {
    const { random, writer } = this.#context;
    for (let steps = pick(random, [1, 1, 2, 6]); steps > 0; steps--) {
      const source = pick(random, this.#sources);
      const [name, value] = [pick(random, ["a", "b", "c"]), ++this.#counter];
      const { [name]: _, ...others } = source.now;
      await source.write(pick(random, [{ ...others, [name]: value }, { a: value, c: value }, others, others, {}, {}]));
    }
    if (random.below(3) > 0) return;
    await writer.kv.compact(writer.revision).catch((error: unknown) => {
      // The histories share the server, and another one may have compacted more.
      if (!(error instanceof QuorateError && error.code === "COMPACTED")) throw error;
    });
  }

  async #disconnect(): Promise<void> {
    await this.#app.proxy.refuse();
    await waitFor("the client is disconnected", () => this.#app.client.state !== "connected");
  }

  async #reconnect(): Promise<void> {
    await this.#app.proxy.accept();
    await this.#app.client.waitForReady({ timeout: "30s" });
  }

  async #settle(): Promise<void> {
    await this.#reconnect();
    const config = this.#config!;
    const isValid = !this.#sources.some(({ isInvalid }) => isInvalid);
    const fresh = await this.#load(this.#context.writer, {}).catch((error: unknown) => error as ConfigError);
    if (fresh instanceof Error) {
      assert(!isValid, fresh);
      assert.deepEqual([fresh.code, /is required/.test(fresh.message)], ["CONFIG_INVALID", true]);
      await waitFor("the empty source is reported", () => config.rejection?.error.message === fresh.message);
    } else {
      await fresh.close();
      assert(isValid, "a new instance started although a required source is empty");
      assert.deepEqual(fresh.current, this.#settings());
      const agrees = (): boolean => isDeepStrictEqual(config.current, fresh.current);
      await waitFor("the instances agree", () => agrees() && config.state === "live" && !config.rejection);
    }
    assert.deepEqual([...this.#faults], []);
  }

  async #restart(): Promise<void> {
    const { random } = this.#context;
    await this.#config!.close();
    const last = this.#config!.current;
    if (random.below(2) === 0) await this.#change();
    const isOffline = random.below(2) === 0;
    const expected = this.#expectedStart(last, isOffline);
    if (isOffline) await this.#disconnect();
    const options = { lastGood: this.#lastGood, ...(isOffline && { timeout: 50 }) };
    const started = await this.#load(this.#app.client, options).catch((error: unknown) => error as ConfigError);
    if (started instanceof Error) {
      assert(started instanceof ConfigError, started);
      assert.deepEqual(started.code, expected, started.message);
      return this.#fillAndStart();
    }
    this.#config = started;
    assert.deepEqual([started.fallback?.kind, started.current], expected);
  }

  /** Returns the fallback and the settings of a new instance, or the code of its error. */
  #expectedStart(last: Settings, isOffline: boolean): unknown {
    const invalid = this.#sources.filter(({ isInvalid }) => isInvalid);
    if (!isOffline && invalid.length === 0) return [undefined, this.#settings()];
    const failure = isOffline ? "CONFIG_UNAVAILABLE" : "CONFIG_INVALID";
    // The `lastGood` file has only the values from the cluster.
    if (invalid.some(({ isLive }) => !isLive)) return failure;
    if (this.#lastGood !== undefined && existsSync(this.#lastGood))
      return ["lastGood", this.#settings(({ isLive, section, now }) => (isLive ? (last[section] ?? {}) : now))];
    if (this.#sources.some(({ isLive, required }) => isLive && required)) return failure;
    return ["incomplete", this.#settings(({ isLive, now }) => (isLive ? {} : now))];
  }
}

const seed = searchSeed();

eachTarget((world) => {
  const cases = layouts.flatMap((layout) =>
    (layout.length > 1 ? ["none", "one", "all"] : ["none", "all"]).flatMap((required) =>
      [false, true].map((hasLastGood) => ({ layout, required, hasLastGood })),
    ),
  );
  for (const [index, { layout, required, hasLastGood }] of cases.entries()) {
    const setup = `${layout.join(" + ")}, ${required} required${hasLastGood ? ", with lastGood" : ""}`;
    test(`instances depend only on what the sources hold now: ${setup} (seed ${seed})`, async (t) => {
      await using app = await connectThroughProxy(world);
      const random = createRandom(seed + index);
      const [writer, dir] = [await world.connect(), tempDir(t)];
      const context = { random, writer, dir, prefix: world.prefix(), report: layout.length === 1 };
      const chosen = random.below(layout.length);
      const isRequired = (at: number): boolean => required === "all" || (required === "one" && at === chosen);
      const sources = layout.map((kind, at) => new Source(kind, `${kind}${at}`, isRequired(at), context));
      await new History(context, sources, app, hasLastGood ? join(dir, "last-good.json") : undefined).run();
    });
  }
});
