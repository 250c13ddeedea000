// What a configuration does by default when a source is empty, and what it reports when `apply` fails.
import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { inspect } from "node:util";
import { z } from "zod";
import {
  ConfigError,
  ConfigReleases,
  type ConfigSource,
  clusterSource,
  defaultsSource,
  envSource,
  fileSource,
  loadConfig,
  releaseSource,
} from "../../../recipes/index.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { waitFor } from "../../support/wait.ts";
import { connectThroughProxy, eachTarget } from "../support.ts";
import { silent } from "./releases/releases-support.ts";

const schema = z.object({ db: z.string() });
type Options = Partial<Parameters<typeof loadConfig<typeof schema>>[0]>;

const load = (source: ConfigSource, options: Options = {}) =>
  loadConfig({
    schema,
    sources: [defaultsSource({ db: "localhost" }), source],
    logger: silent,
    timeout: "1m",
    ...options,
  });

async function failureOf(loading: ReturnType<typeof load>): Promise<ConfigError> {
  const result = await loading.then(
    (config) => config.close(),
    (error: unknown) => error,
  );
  assert(result instanceof ConfigError, `expected a ConfigError, got ${inspect(result)}`);
  return result;
}

eachTarget((world) => {
  for (const kind of ["prefix", "key", "release", "file"] as const) {
    test(`by default, a ${kind} source that is emptied changes neither the settings nor lastGood`, async (t) => {
      const [client, name, dir] = [await world.connect(), `${world.prefix()}shop`, tempDir(t)];
      const [file, lastGood] = [join(dir, "shop.yaml"), join(dir, "last-good.json")];
      const [create, fill] = {
        prefix: [() => clusterSource(client, { prefix: `${name}/` }), () => client.kv.put(`${name}/db`, "production")],
        key: [() => clusterSource(client, { key: name }), () => client.kv.put(name, "db: production")],
        release: [
          () => releaseSource(client, name),
          () => new ConfigReleases(client, name).publish({ db: "production" }),
        ],
        file: [() => fileSource(file), async () => writeFileSync(file, "db: production")],
      }[kind] as [() => ConfigSource, () => Promise<unknown>];

      writeFileSync(file, "");
      const error = await failureOf(load(create()));
      assert.equal(error.code, "CONFIG_INVALID");
      assert(error.message.includes(kind === "file" ? file : name), error.message);
      assert.match(error.message, /`required: false`/);

      await fill();
      await using config = await load(create(), { lastGood });
      const readSaved = (): unknown => JSON.parse(readFileSync(lastGood, "utf8")).sources;
      const saved = kind === "file" ? undefined : readSaved();
      await client.kv.delete({ prefix: name });
      writeFileSync(file, "");
      await config.reload();
      await waitFor("the deletion is rejected", () => config.rejection?.error.message === error.message);
      assert.deepEqual(config.current, { db: "production" });
      if (saved === undefined) return;
      await using next = await load(create(), { lastGood });
      assert.deepEqual([next.current, next.fallback?.kind], [{ db: "production" }, "lastGood"]);
      assert.deepEqual(readSaved(), saved);
    });
  }

  test("empty sections are no settings, and variables and optional files may be empty", async (t) => {
    const [client, key] = [await world.connect(), world.prefix()];
    await client.kv.put(key, "pool: { limits: {} }");
    assert.match((await failureOf(load(clusterSource(client, { key })))).message, /has no settings/);
    const optional = fileSource(join(tempDir(t), "local.yaml"), { optional: true });
    for (const source of [optional, envSource({ prefix: "X_", variables: {} })]) {
      await using config = await load(source);
      assert.deepEqual(config.current, { db: "localhost" });
    }
  });

  test("a process without settings from the cluster does not replace the lastGood file of other sources", async (t) => {
    const [client, prefix, lastGood] = [await world.connect(), world.prefix(), join(tempDir(t), "last-good.json")];
    await client.kv.put(`${prefix}db`, "production");
    await (await load(clusterSource(client, { prefix }), { lastGood })).close();
    const saved = readFileSync(lastGood, "utf8");
    for (const source of [clusterSource(client, { prefix: `${prefix}typo/`, required: false }), defaultsSource({})]) {
      await (await load(source, { lastGood })).close();
      assert.equal(readFileSync(lastGood, "utf8"), saved);
    }
  });

  test("a failure of apply has its own code and its cause, at startup, with every fallback, and later", async (t) => {
    await using app = await connectThroughProxy(world);
    const [name, lastGood] = [`${world.prefix()}shop`, join(tempDir(t), "last-good.json")];
    const releases = new ConfigReleases(await world.connect(), name);
    const source = (options = {}) => releaseSource(app.client, name, { report: false, ...options });
    const timeout = new DOMException("the database did not respond", "TimeoutError");
    const apply = (): Promise<void> => Promise.reject(timeout);
    const check = (error: ConfigError, code = "CONFIG_APPLY_FAILED"): void => {
      assert.deepEqual([error.code, error.retryable], [code, true], error.message);
      assert.match(error.message, /`apply` failed: the database did not respond/);
      assert.doesNotMatch(error.message, /invalid|not sufficient/);
      assert.equal(error.cause, timeout);
    };

    await releases.publish({ db: "one" });
    check(await failureOf(load(source(), { apply })));
    await using config = await load(source(), { lastGood, apply: ({ db }) => (db === "one" ? undefined : apply()) });
    await releases.publish({ db: "two" });
    await waitFor("the update is rejected", () => config.rejection !== undefined);
    check(config.rejection!.error);
    check(await failureOf(load(source(), { apply, lastGood })));

    await releases.publish({ db: 3 });
    const behindInvalid = await failureOf(load(source(), { apply }));
    assert.match(behindInvalid.message, /^db: .*; an earlier release failed too: `apply` failed/);
    assert.deepEqual([behindInvalid.code, behindInvalid.cause], ["CONFIG_APPLY_FAILED", timeout]);

    await app.proxy.refuse();
    await waitFor("the client is disconnected", () => app.client.state !== "connected");
    check(await failureOf(load(source(), { apply, lastGood, timeout: 1 })), "CONFIG_UNAVAILABLE");
    check(await failureOf(load(source({ required: false }), { apply, timeout: 1 })), "CONFIG_UNAVAILABLE");
  });
});

test("the cause of a failed apply holds no secret, wherever the thrown error has it", async () => {
  const secret = "hunter2-hunter2";
  const encoded = Buffer.from(secret).toString("base64");
  const causeOf = async (thrown: unknown): Promise<unknown> => {
    const options = { secrets: ["db"], apply: () => Promise.reject(thrown) };
    const error = await failureOf(load(defaultsSource({ db: secret }), options));
    const printed = inspect(error, { depth: null, showHidden: true }) + JSON.stringify(error);
    assert(!printed.includes(secret) && !printed.includes(encoded), printed);
    return error.cause;
  };
  const refused = (properties = {}) => Object.assign(new Error("refused"), { code: "ECONNREFUSED", ...properties });
  const cyclic = refused({ input: secret });
  cyclic.cause = cyclic;
  const places = [{ message: secret }, { url: `db://${secret}` }, { request: { authorization: encoded } }];
  for (const thrown of [...places.map(refused), cyclic]) {
    assert.equal(((await causeOf(thrown)) as { code: string }).code, "ECONNREFUSED");
    const wrapped = (await causeOf(new Error("no pool", { cause: thrown }))) as Error;
    assert.deepEqual([wrapped.message, (wrapped.cause as { code: string }).code], ["no pool", "ECONNREFUSED"]);
    assert.equal(((await causeOf(new AggregateError([thrown]))) as AggregateError).errors.length, 1);
  }
  const withGetter = Object.defineProperty(refused(), "input", { get: () => assert.fail(secret) });
  assert.equal(((await causeOf(withGetter)) as { code: string }).code, "ECONNREFUSED");
  assert.equal(await causeOf(`wrong ${secret}`), "wrong ***");
  const harmless = new AggregateError([refused()], "no pool", { cause: refused() });
  assert.equal(await causeOf(harmless), harmless);
});
