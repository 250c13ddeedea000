// Tests of configuration sources, validation, change events and outages.
import assert from "node:assert/strict";
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { inspect } from "node:util";
import { z } from "zod";
import {
  type Config,
  type ConfigChange,
  ConfigError,
  type ConfigRejection,
  clusterSource,
  defaultsSource,
  envSource,
  fileSource,
  loadConfig,
} from "../../../recipes/index.ts";
import { type Logger, op, type StandardSchema } from "../../../sdk/index.ts";
import { rejection } from "../../sdk/harness.ts";
import { sleep, waitFor } from "../../support/wait.ts";
import { connectThroughProxy, eachTarget } from "../support.ts";

const folder = mkdtempSync(join(tmpdir(), "quorate-config-"));
after(() => rmSync(folder, { recursive: true, force: true }));
let files = 0;
const fresh = (): string => join(folder, `f${++files}.json`);

const schema = z.object({
  http: z.object({ port: z.number().int().min(1).max(65_535), timeoutMs: z.number().default(1000) }),
  mode: z.enum(["fast", "safe"]).default("safe"),
  db: z.object({ password: z.string().min(8) }).default({ password: "password" }),
});

/** A logger that records its lines. */
function memoryLogger(): Logger & { readonly lines: string[] } {
  const lines: string[] = [];
  const log = (fields: object, message: string): void => {
    lines.push(`${JSON.stringify(fields)} ${message}`);
  };
  return { lines, debug: log, info: log, warn: log, error: log };
}

/** States may be skipped, but are never repeated or reordered. */
const ascending = (numbers: readonly number[]): number[] => [...new Set(numbers)].sort((a, b) => a - b);

function record<T>(config: Config<T>) {
  const changes: ConfigChange[] = [];
  const rejections: ConfigRejection[] = [];
  config.on("change", (_next, _previous, change) => changes.push(change));
  config.on("rejected", (rejected) => rejections.push(rejected));
  return { changes, rejections };
}

eachTarget((world) => {
  test("sources are merged in order, and current is a copy", async () => {
    const client = await world.connect();
    const prefix = world.prefix();
    const path = fresh();
    writeFileSync(path, JSON.stringify({ http: { port: 2, timeoutMs: 2 }, mode: "fast" }));
    await client.kv.put(`${prefix}http/port`, "4");
    await using config = await loadConfig({
      schema,
      sources: [
        defaultsSource({ http: { port: 1, timeoutMs: 1 } }),
        fileSource(path),
        fileSource(join(folder, "absent.json"), { optional: true }),
        envSource({ prefix: "APP_", variables: { APP_HTTP__PORT: "3", APP_HTTP__TIMEOUT_MS: "3", OTHER: "x" } }),
        clusterSource(client, { prefix }),
      ],
    });
    const port: number = config.current.http.port;
    assert.deepEqual([port, config.current.http.timeoutMs, config.current.mode], [4, 3, "fast"]);
    assert.equal(config.current.db.password, "password");
    assert.equal(config.state, "live");
    Object.assign(config.current.http, { port: 5 });
    assert.deepEqual(JSON.parse(JSON.stringify(config)).http, { port: 4, timeoutMs: 3 });
  });

  test("a change is applied atomically and lists its differences", async () => {
    const client = await world.connect();
    const prefix = world.prefix();
    await using config = await loadConfig({
      schema,
      sources: [defaultsSource({ http: { port: 1 } }), clusterSource(client, { prefix, required: false })],
      restartRequired: ["http.port"],
      logger: memoryLogger(),
    });
    const { changes } = record(config);
    const before = config.current;
    const { revision } = await client
      .txn()
      .then(
        op.put(`${prefix}http/port`, "8080"),
        op.put(`${prefix}http/timeoutMs`, "5"),
        op.put(`${prefix}mode`, "fast"),
      )
      .commit();
    await waitFor("the change", () => changes.length > 0);
    assert.deepEqual(config.current, { ...before, http: { port: 8080, timeoutMs: 5 }, mode: "fast" });
    assert.equal(before.http.port, 1, "what was read before is not touched");
    assert.deepEqual(changes, [
      {
        revision,
        source: `cluster ${prefix}*`,
        differences: [
          { path: "http.port", before: 1, after: 8080 },
          { path: "http.timeoutMs", before: 1000, after: 5 },
          { path: "mode", before: "safe", after: "fast" },
        ],
      },
    ]);
    assert.deepEqual([config.revision, config.pendingRestart], [revision, ["http.port"]]);
    // A write that changes no value emits no event.
    await client.kv.put(`${prefix}mode`, '"fast"');
    await client.kv.delete(`${prefix}http/timeoutMs`);
    await waitFor("the next change", () => changes.length > 1);
    assert.deepEqual(changes[1]?.differences, [{ path: "http.timeoutMs", before: 5, after: 1000 }]);
    // Reverting to the startup value clears pendingRestart.
    await client.kv.put(`${prefix}http/port`, "1");
    await waitFor("it is changed back", () => config.current.http.port === 1);
    assert.deepEqual(config.pendingRestart, []);
  });

  test("keys of one transaction arrive as one change, however many there are at once", async () => {
    const client = await world.connect();
    const prefix = world.prefix();
    const pair = z.object({ a: z.number(), b: z.number() }).refine(({ a, b }) => a === b, "a and b belong together");
    await using config = await loadConfig({
      schema: pair,
      sources: [defaultsSource({ a: 0, b: 0 }), clusterSource(client, { prefix, required: false })],
      logger: memoryLogger(),
    });
    const { rejections, changes } = record(config);
    const seen: number[] = [];
    config.on("change", ({ a }) => seen.push(a));
    for (let index = 1; index <= 100; index++) {
      await client
        .txn()
        .then(op.put(`${prefix}a`, `${index}`), op.put(`${prefix}b`, `${index}`))
        .commit();
    }
    await waitFor("the last", () => config.current.a === 100);
    assert.deepEqual(rejections, []);
    assert.deepEqual(seen, ascending(seen));
    assert.equal(seen.at(-1), 100);
    for (const [index, { revision }] of changes.entries())
      assert(index === 0 || revision > changes[index - 1]!.revision);
  });

  test("an invalid update is rejected and reported, and the previous state is kept until a valid one", async () => {
    const client = await world.connect();
    const prefix = world.prefix();
    const logger = memoryLogger();
    await using config = await loadConfig({
      schema,
      sources: [defaultsSource({ http: { port: 1 } }), clusterSource(client, { prefix, required: false })],
      logger,
    });
    const { changes, rejections } = record(config);
    const before = config.current;
    const { revision } = await client.kv.put(`${prefix}http/port`, "eighty");
    await waitFor("it is refused", () => rejections.length > 0);
    assert.equal(config.current, before);
    assert.equal(config.rejection, rejections[0]);
    assert.equal(rejections[0]?.revision, revision);
    assert.deepEqual(
      rejections[0]?.error.issues.map(({ path }) => path),
      ["http.port"],
    );
    assert(logger.lines.some((line) => line.includes("http.port")));
    // The merged state is still invalid, so no part of it is applied.
    await client.kv.put(`${prefix}mode`, "fast");
    await waitFor("it is refused again", () => rejections.length > 1);
    assert.equal(config.current.mode, "safe");
    await client.kv.put(`${prefix}http/port`, "80");
    await waitFor("it is taken", () => changes.length > 0);
    assert.deepEqual([config.current.http.port, config.current.mode, config.rejection], [80, "fast", undefined]);
    // Conflicting keys, reserved property names and invalid UTF-8.
    for (const [key, value] of [
      ["mode/deeper", "1"],
      ["__proto__/polluted", "1"],
      ["http//port", "1"],
      ["http", "1"],
    ] as const) {
      const count = rejections.length;
      await client.kv.put(prefix + key, value);
      await waitFor(`${key} is refused`, () => rejections.length > count);
      await client.kv.delete(prefix + key);
      await waitFor("and forgotten", () => config.rejection === undefined);
    }
    assert.equal(({} as { polluted?: unknown }).polluted, undefined);
    assert.equal(changes.length, 1);
  });

  test("asynchronous schemas validate states one at a time, in order", async () => {
    const client = await world.connect();
    const prefix = world.prefix();
    let running = 0;
    const slow: StandardSchema<unknown, { readonly n: number }> = {
      "~standard": {
        version: 1,
        vendor: "test",
        validate: async (value) => {
          assert.equal(++running, 1);
          const { n } = value as { n: number };
          // The first validation is the slowest, so concurrent validation would apply it last.
          await sleep(Math.max(0, 20 - n * 5));
          running -= 1;
          return n % 2 === 0 ? { issues: [{ message: "even", path: ["n"] }] } : { value: { n } };
        },
      },
    };
    await using config = await loadConfig({
      schema: slow,
      sources: [defaultsSource({ n: -1 }), clusterSource(client, { prefix, required: false })],
      logger: memoryLogger(),
    });
    const seen: number[] = [];
    const refused: string[] = [];
    config.on("change", ({ n }) => seen.push(n));
    config.on("rejected", ({ error }) => refused.push(error.message));
    for (let n = 1; n <= 8; n++) await client.kv.put(`${prefix}n`, String(n));
    await waitFor("a rejection", () => refused.length > 0);
    await client.kv.put(`${prefix}n`, "9");
    await waitFor("the last", () => config.current.n === 9);
    assert.deepEqual(seen, ascending(seen.filter((n) => n % 2 === 1)));
    assert.deepEqual(new Set(refused), new Set([`n: even (in cluster ${prefix}*)`]));
  });

  test("a single JSON key works like a prefix", async () => {
    const client = await world.connect();
    const key = `${world.prefix()}app`;
    await using config = await loadConfig({
      schema,
      sources: [defaultsSource({ http: { port: 1 } }), clusterSource(client, { key, required: false })],
      logger: memoryLogger(),
    });
    await client.kv.put(key, JSON.stringify({ http: { port: 7 } }));
    await waitFor("it is taken", () => config.current.http.port === 7);
    await client.kv.put(key, "[1]");
    await waitFor("it is refused", () => config.rejection !== undefined);
    assert.match(config.rejection?.error.message ?? "", /expected a JSON object/);
    await client.kv.put(key, "{}");
    await waitFor("the defaults are back", () => config.current.http.port === 1);
  });

  test("secrets are masked everywhere except in current", async () => {
    const client = await world.connect();
    const prefix = world.prefix();
    const logger = memoryLogger();
    await using config = await loadConfig({
      schema,
      sources: [
        defaultsSource({ http: { port: 1 }, db: { password: "hunter2-hunter2" } }),
        clusterSource(client, { prefix, required: false }),
      ],
      secrets: ["db.password"],
      logger,
    });
    const { changes, rejections } = record(config);
    assert.equal(config.current.db.password, "hunter2-hunter2");
    await client.kv.put(`${prefix}db/password`, "correct-horse");
    await waitFor("the change", () => changes.length > 0);
    assert.equal(config.current.db.password, "correct-horse");
    await client.kv.put(`${prefix}db/password`, "short7!");
    await waitFor("it is refused", () => rejections.length > 0);
    const shown = [
      JSON.stringify(config),
      inspect(config),
      inspect(changes, { depth: 9 }),
      inspect(rejections, { depth: 9 }),
      ...logger.lines,
    ].join("\n");
    for (const secret of ["hunter2", "correct-horse", "short7!"]) assert(!shown.includes(secret), shown);
    assert.deepEqual(changes[0]?.differences, [{ path: "db.password", before: "***", after: "***" }]);
    assert(shown.includes("db.password: invalid value"));
  });

  test("select() reports changes of a slice, and changes() yields the latest state", async () => {
    const client = await world.connect();
    const prefix = world.prefix();
    const config = await loadConfig({
      schema,
      sources: [defaultsSource({ http: { port: 1 } }), clusterSource(client, { prefix, required: false })],
    });
    const port = config.select(({ http }) => http.port);
    const http = config.select((state) => state.http);
    const told: number[] = [];
    let toldHttp = 0;
    port.on("change", (next, previous) => told.push(previous, next));
    http.on("change", () => (toldHttp += 1));
    await client.kv.put(`${prefix}mode`, "fast");
    await client.kv.put(`${prefix}http/port`, "2");
    await waitFor("both", () => config.current.http.port === 2);
    assert.deepEqual([told, toldHttp, port.current], [[1, 2], 1, 2]);
    port[Symbol.dispose]();
    await client.kv.put(`${prefix}http/port`, "3");
    await waitFor("the next", () => http.current.port === 3);
    assert.deepEqual([told, port.current], [[1, 2], 2]);
    await config.close();
  });

  test("close is emitted once, with an error if the client was closed", async () => {
    const client = await world.connect();
    const start = async () => {
      const sources = [
        defaultsSource({ http: { port: 1 } }),
        clusterSource(client, { prefix: world.prefix(), required: false }),
      ];
      const config = await loadConfig({ schema, sources });
      const events: unknown[] = [];
      config.on("state", (state, previous) => events.push(`${previous} to ${state}`));
      config.on("close", (error) => events.push(error?.code));
      return { config, events };
    };
    const [closed, abandoned] = [await start(), await start()];
    await Promise.all([closed.config.close(), closed.config.close()]);
    await client.close();
    await waitFor("the configuration has ended", () => abandoned.events.length === 2);
    await abandoned.config.close();
    assert.deepEqual(closed.events, ["live to closed", undefined]);
    assert.deepEqual(abandoned.events, ["live to closed", "CLOSED"]);
    assert.equal(abandoned.config.current.http.port, 1);
  });

  test("a missing or invalid option is named", async () => {
    const client = await world.connect();
    const cases: readonly (readonly [() => unknown, RegExp])[] = [
      [() => loadConfig({ sources: [] } as never), /^missing loadConfig option "schema"/],
      [() => loadConfig({ schema: {}, sources: [] } as never), /^invalid schema/],
      [() => loadConfig({ schema } as never), /^missing loadConfig option "sources"/],
      [() => loadConfig({ schema, sources: [{ kind: "static", name: "own" } as never] }), /^invalid sources/],
      [() => clusterSource(client, { key: "a", prefix: "a/" }), /either `key` or `prefix`/],
      [() => clusterSource(client, { required: true } as never), /either `key` or `prefix`/],
      [() => fileSource("a", { optional: true, required: true }), /either `optional` or `required`/],
      [() => envSource({} as never), /^missing envSource option "prefix"/],
      [() => fileSource("a", { optinal: true } as never), /did you mean "optional"/],
    ];
    for (const [call, message] of cases)
      await assert.rejects(async () => call(), { code: "INVALID_ARGUMENT", message });
  });

  test("without the cluster, startup uses the last good state, warns and resumes watching later", async () => {
    await using cut = await connectThroughProxy(world);
    const direct = await world.connect();
    const prefix = world.prefix();
    const lastGood = join(folder, `dir${++files}`, "app.json");
    const logger = memoryLogger();
    const sources = [defaultsSource({ http: { port: 1 } }), clusterSource(cut.client, { prefix })];
    const options = { schema, sources, lastGood, logger, timeout: "300ms" } as const;
    await direct.kv.put(`${prefix}http/port`, "7");
    // A long timeout prevents a fallback on a slow machine.
    const first = await loadConfig({ ...options, timeout: "30s" });
    await first.close();
    if (process.platform !== "win32") assert.equal(statSync(lastGood).mode & 0o777, 0o600);
    assert.equal(readdirSync(join(lastGood, "..")).length, 1, "no scratch file is left");

    await cut.proxy.refuse();
    await direct.kv.put(`${prefix}http/port`, "8");
    assert.equal(logger.lines.length, 0);
    await using config = await loadConfig(options);
    assert.equal(config.current.http.port, 7);
    assert(config.fallback?.kind === "lastGood" && config.fallback.error.code === "CONFIG_UNAVAILABLE");
    assert(
      logger.lines.some((line) => /last good configuration/.test(line)),
      logger.lines.join("\n"),
    );
    assert(config.staleForMs() > 0);
    const { changes } = record(config);
    await cut.proxy.accept();
    await waitFor("it follows", () => config.state === "live");
    assert.equal(config.current.http.port, 8);
    assert.equal(changes.length, 1);
    await waitFor("it is connected", () => config.staleForMs() === 0);
  });

  test("invalid cluster values fall back to the last good state, or fail without one", async () => {
    const client = await world.connect();
    const prefix = world.prefix();
    const lastGood = fresh();
    const logger = memoryLogger();
    const sources = [defaultsSource({ http: { port: 1 } }), clusterSource(client, { prefix })];
    await client.kv.put(`${prefix}http/port`, "7");
    await (await loadConfig({ schema, sources, lastGood, logger })).close();
    await client.kv.put(`${prefix}http/port`, "nonsense");
    const error = await rejection(loadConfig({ schema, sources, logger }));
    assert(error instanceof ConfigError && error.code === "CONFIG_INVALID" && error.issues[0]?.path === "http.port");
    await using config = await loadConfig({ schema, sources, lastGood, logger });
    assert.equal(config.current.http.port, 7);
    assert.equal(config.rejection?.error.code, "CONFIG_INVALID");
    await client.kv.put(`${prefix}http/port`, "9");
    await waitFor("it is live", () => config.state === "live" && config.current.http.port === 9);
    assert.equal(config.rejection, undefined);
    // A last good state that fails a newer schema is not used.
    await client.kv.put(`${prefix}http/port`, "nonsense");
    // The rejection follows the save of the previous state, which could otherwise replace the malformed file below.
    await waitFor("the update is rejected", () => config.rejection !== undefined);
    const stricter = z.object({ http: z.object({ port: z.number().max(5) }) });
    assert.match(
      (await rejection(loadConfig({ schema: stricter, sources, lastGood, logger }))).message,
      /is also invalid/,
    );
    // Neither is a malformed file.
    writeFileSync(lastGood, "{");
    assert.equal(
      ((await rejection(loadConfig({ schema, sources, lastGood, logger }))) as ConfigError).code,
      "CONFIG_INVALID",
    );
    assert(logger.lines.some((line) => /failed to read the last good/.test(line)));
  });

  test("the values of a store that is older than the lastGood file are used, with a warning", async () => {
    const client = await world.connect();
    const prefix = world.prefix();
    const lastGood = fresh();
    const logger = memoryLogger();
    const sources = [defaultsSource({ http: { port: 1 } }), clusterSource(client, { prefix })];
    await client.kv.put(`${prefix}http/port`, "7");
    await (await loadConfig({ schema, sources, lastGood, logger })).close();
    // Simulate a file from an earlier run: same cluster, higher revision.
    const saved = JSON.parse(readFileSync(lastGood, "utf8")) as { sources: { revision: string }[] };
    saved.sources[0]!.revision = "1000000";
    writeFileSync(lastGood, JSON.stringify(saved));
    await client.kv.put(`${prefix}http/port`, "8");
    await using config = await loadConfig({ schema, sources, lastGood, logger });
    assert.deepEqual([config.current.http.port, config.state], [8, "live"]);
    assert.match(logger.lines.join(), /the store was reset.*is from revision 1000000/);
  });

  test("a start from the lastGood file of another cluster keeps the file and follows the new cluster", async () => {
    const client = await world.connect();
    const prefix = world.prefix();
    const lastGood = fresh();
    const source = {
      name: `cluster ${prefix}*`,
      namespace: "",
      clusterId: "12345",
      revision: "1000000000",
      tree: { port: 1 },
    };
    const text = JSON.stringify({ version: 1, savedAt: "2020-01-01T00:00:00.000Z", sources: [source] });
    writeFileSync(lastGood, text);
    await using config = await loadConfig({
      schema: z.object({ port: z.number() }),
      sources: [clusterSource(client, { prefix })],
      lastGood,
      logger: memoryLogger(),
      timeout: "1m",
    });
    assert.equal(config.fallback?.kind, "lastGood");
    const kept = readFileSync(lastGood, "utf8");
    await client.kv.put(`${prefix}port`, "2");
    await waitFor("the update is handled", () => config.current.port === 2 || Boolean(config.rejection?.revision));
    assert.deepEqual([config.rejection?.error.message, config.current.port], [undefined, 2]);
    assert.equal(kept, text);
  });

  test("a reload with an unreadable file changes nothing, even after a later update", async () => {
    const client = await world.connect();
    const [prefix, first, second] = [world.prefix(), fresh(), fresh()];
    writeFileSync(first, "http: { port: 1 }");
    writeFileSync(second, "{}");
    const sources = [
      fileSource(first, { required: false }),
      fileSource(second, { required: false }),
      clusterSource(client, { prefix, required: false }),
    ];
    await using config = await loadConfig({ schema, sources });
    writeFileSync(first, "http: { port: 2 }");
    writeFileSync(second, "{");
    await assert.rejects(config.reload(), { code: "CONFIG_UNAVAILABLE" });
    await client.kv.put(`${prefix}mode`, "fast");
    await waitFor("the update", () => config.current.mode === "fast");
    assert.equal(config.current.http.port, 1);
  });

  test("a key that the schema does not read causes one warning, however many updates follow", async () => {
    const [client, prefix, logger] = [await world.connect(), world.prefix(), memoryLogger()];
    const sources = [defaultsSource({ http: { port: 1 } }), clusterSource(client, { prefix, required: false })];
    await using config = await loadConfig({ schema, sources, logger });
    for (const [key, value] of Object.entries({ "http/timeoutMS": "5", "http/port": "2", "http.timeoutMs": "5" })) {
      const { revision } = await client.kv.put(prefix + key, value);
      await waitFor("the update", () => config.revision === revision);
    }
    assert.equal(logger.lines.filter((line) => line.includes("did you mean http/timeoutMs?")).length, 2);
  });

  test("reload() reads files and environment again", async () => {
    const client = await world.connect();
    const prefix = world.prefix();
    const path = fresh();
    writeFileSync(path, JSON.stringify({ http: { port: 2 } }));
    await using config = await loadConfig({
      schema,
      sources: [fileSource(path, { required: false }), clusterSource(client, { prefix, required: false })],
      logger: memoryLogger(),
    });
    writeFileSync(path, JSON.stringify({ http: { port: 3 } }));
    await config.reload();
    assert.equal(config.current.http.port, 3);
    writeFileSync(path, "not JSON");
    assert.equal(((await rejection(config.reload())) as ConfigError).code, "CONFIG_UNAVAILABLE");
    writeFileSync(path, JSON.stringify({ http: { port: "x" } }));
    await config.reload();
    assert.equal(config.rejection?.source, `file ${path}`);
    assert.equal(config.current.http.port, 3);
    const missing = loadConfig({ schema, sources: [fileSource(join(folder, "absent.json"))] });
    assert.equal(((await rejection(missing)) as ConfigError).code, "CONFIG_UNAVAILABLE");
  });
});

// Uses a dedicated server, because compaction would break the watches of concurrent tests.
eachTarget((world) => {
  test("the configuration resyncs after a compaction during an outage", async () => {
    await using cut = await connectThroughProxy(world);
    const direct = await world.connect();
    const prefix = world.prefix();
    await direct.kv.put(`${prefix}http/port`, "2");
    await direct.kv.put(`${prefix}mode`, "fast");
    await using config = await loadConfig({
      schema,
      sources: [defaultsSource({ http: { port: 1 } }), clusterSource(cut.client, { prefix })],
    });
    await cut.proxy.refuse();
    await direct.kv.delete(`${prefix}mode`);
    const { revision } = await direct.kv.put(`${prefix}http/port`, "3");
    await direct.kv.compact(revision);
    await cut.proxy.accept();
    await waitFor("it is true", () => config.current.http.port === 3);
    assert.equal(config.current.mode, "safe");
  });
});
