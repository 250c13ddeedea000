// An instance that does not follow its configuration reports where to correct it, and nothing that a value holds.
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { isDeepStrictEqual } from "node:util";
import { type } from "arktype";
import * as v from "valibot";
import { z } from "zod";
import {
  type ConfigOptions,
  ConfigReleases,
  type ConfigSource,
  clusterSource,
  connectService,
  defaultSession,
  defaultsSource,
  envSource,
  fileSource,
  loadConfig,
  Registry,
  releaseSource,
  type ServiceOptions,
} from "../../../recipes/index.ts";
import { bytesCodec, type Client, op, type StandardSchema } from "../../../sdk/index.ts";
import { fc } from "../../support/fast-check.ts";
import { silentLogger, startMisconfigured } from "../../support/misconfigured-instance.ts";
import { TcpProxy } from "../../support/tcp-proxy.ts";
import { waitFor } from "../../support/wait.ts";
import { eachTarget } from "../support.ts";

const directory = mkdtempSync(join(tmpdir(), "quorate-config-reports-"));
after(() => rmSync(directory, { recursive: true, force: true }));

const secret = "hunter2secret";
const quoting = { error: ({ input }: { input: unknown }) => `got ${JSON.stringify(input)}` };
const schema = z
  .object({
    price: z.number(quoting),
    http: z.object({ port: z.number(quoting) }).optional(),
    limits: z.record(z.string(), z.number(quoting)).optional(),
    hosts: z.array(z.object({ port: z.number(quoting) })).optional(),
    owner: z.string().optional(),
    url: z.string().optional(),
  })
  .superRefine(({ owner }, context) => {
    if (owner !== undefined) context.addIssue({ code: "custom", path: ["owner", owner], message: owner });
  });

function apply({ url }: { readonly url?: string | undefined }): void {
  if (url !== undefined) throw new Error(`failed to connect to ${url}`);
}

/** `settings` are merged into `{ price: 1 }`. `keys` are what a prefix source with one key per setting must name. */
const faults = [
  { settings: { price: secret }, paths: ["price"], keys: ["price"] },
  { settings: { price: `${secret}2` }, paths: ["price"], keys: ["price"] },
  { settings: { price: undefined, hosts: [] }, paths: ["price"], keys: ["price"] },
  { settings: { http: { port: secret } }, paths: ["http.port"], keys: ["http"] },
  { settings: { price: secret, http: 1 }, paths: ["price", "http"], keys: ["price", "http"] },
  { settings: { limits: { [secret]: "x" } }, paths: ["limits.*"], keys: ["limits"] },
  {
    settings: { limits: Object.fromEntries([..."abcdefg"].map((name) => [name, "x"])), hosts: [1] },
    paths: ["limits.*", "hosts.*"],
    keys: ["limits", "hosts"],
  },
  { settings: { hosts: [{ port: secret }] }, paths: ["hosts.*"], keys: ["hosts"] },
  { settings: { owner: secret }, paths: ["owner.*"], keys: ["owner"] },
  { settings: { url: secret }, paths: ["url"], keys: ["url"], code: "applyFailed" },
  { settings: {}, paths: [], keys: [] },
  { settings: { price: 2 }, paths: [], keys: [] },
];

const numericSecret = 4815162342;
const entryOf = ({ apiKey }: { readonly apiKey: unknown }): string => String(apiKey).toLowerCase();
const lacksQuota = (settings: { readonly apiKey: unknown; readonly quotas: object }): boolean =>
  !(entryOf(settings) in settings.quotas);
const zodLookup = (quotas: z.ZodType<object>) =>
  z.object({ apiKey: z.unknown(), quotas }).superRefine((settings, context) => {
    if (lacksQuota(settings)) context.addIssue({ code: "custom", path: ["quotas", entryOf(settings)] });
  });

/** Schemas that look up a secret in a record, and put it into the path of their issue. */
const lookups: Record<string, StandardSchema> = {
  zodAny: zodLookup(z.any()),
  zodRecord: zodLookup(z.record(z.string(), z.number())),
  arktype: type({ apiKey: "unknown", quotas: "Record<string, number>" }).narrow(
    (settings, context) => !lacksQuota(settings) || context.reject({ path: ["quotas", entryOf(settings)] }),
  ),
  handWritten: {
    "~standard": {
      version: 1,
      vendor: "test",
      validate(value) {
        const settings = value as Parameters<typeof lacksQuota>[0];
        return lacksQuota(settings) ? { issues: [{ message: "", path: ["quotas", entryOf(settings)] }] } : { value };
      },
    },
  },
};

const isOrdered = ({ min, max }: { readonly min: number; readonly max: number }): boolean => !(min > max);

/** Schemas that blame `max` if `min` exceeds it. */
const ranges: Record<string, StandardSchema> = {
  zod: z
    .object({ min: z.number(), max: z.number(), http: z.object({ port: z.number() }) })
    .refine(isOrdered, { path: ["max"] }),
  valibot: v.pipe(
    v.object({ min: v.number(), max: v.number(), http: v.object({ port: v.number() }) }),
    v.forward(
      v.check((settings) => isOrdered(settings)),
      ["max"],
    ),
  ),
  arktype: type({ min: "number", max: "number", http: { port: "number" } }).narrow(
    (settings, context) => isOrdered(settings) || context.reject({ path: ["max"] }),
  ),
};

eachTarget((world) => {
  type Options = Partial<ConfigOptions<StandardSchema>> & Pick<ServiceOptions, "connection">;

  const start = (name: string, sources: (client: Client) => ConfigSource[], { connection, ...rest }: Options = {}) =>
    connectService({
      name,
      connection: { endpoints: world.server.endpoint, ...connection },
      logger: silentLogger,
      drainDelay: 0,
      config: (client) => loadConfig<StandardSchema>({ schema, sources: sources(client), ...rest }),
    });

  /** Waits until `expected` is the service's only report, or until there is none, and returns its key. */
  async function untilReported(client: Client, name: string, expected: object | undefined) {
    const read = async () => (await client.kv.list({ prefix: `services/${name}/.registry/` })).items;
    const contentOf = (items: Awaited<ReturnType<typeof read>>) =>
      items.map(({ value }) => {
        const { write: _, ...content } = JSON.parse(value)[1];
        return content;
      });
    const wanted = expected === undefined ? [] : [expected];
    await waitFor("the report", async () => isDeepStrictEqual(contentOf(await read()), wanted)).catch(async (error) => {
      assert.deepEqual(contentOf(await read()), wanted);
      throw error;
    });
    assert.deepEqual(await findLeaks(client), []);
    return (await read())[0];
  }

  /** Searches the whole store, apart from the sources. */
  async function findLeaks(client: Client): Promise<string[]> {
    const { items } = await client.kv.list({ from: "\0" }, { codec: bytesCodec });
    return items
      .filter(({ key }) => !/^(config|shared|releases)\//.test(key))
      .map(({ key, value }) => `${key} ${Buffer.from(value)}`)
      .filter((text) => text.toLowerCase().includes(secret) || text.includes(String(numericSecret)));
  }

  test("no schema can move a secret into the path of a report", async () => {
    const client = await world.connect();
    const leaks: string[] = [];
    for (const [library, schema] of Object.entries(lookups))
      for (const apiKey of [secret, secret.toUpperCase(), numericSecret])
        for (const layout of ["document", "key per entry"]) {
          const name = `${world.prefix()}shop`;
          const [prefix, entry] = [`config/${name}/`, entryOf({ apiKey })];
          const key = layout === "document" ? `${prefix}quotas` : `${prefix}quotas/${entry}`;
          await client.kv.put(key, layout === "document" ? `{"${entry}": 1}` : "1");
          const sources = (own: Client) => [
            defaultsSource({ quotas: {} }),
            clusterSource(own, { prefix }),
            envSource({ prefix: "APP_", variables: { APP_API_KEY: String(apiKey) } }),
          ];
          await using _service = await start(name, sources, { schema, secrets: ["apiKey"] });
          await (layout === "document" ? client.kv.put(key, '{"other": 1}') : client.kv.delete(key));
          await waitFor("the report", async () => (await client.kv.count({ prefix: `services/${name}/` })) > 0);
          if ((await findLeaks(client)).some((text) => text.includes(name)))
            leaks.push(`${library}, ${apiKey}, ${layout}`);
        }
    assert.deepEqual(leaks, []);
  });

  for (const [library, schema] of Object.entries(ranges)) {
    test(`the report names a missing key, and a change that invalidates another setting (${library})`, async () => {
      const [client, name] = [await world.connect(), `${world.prefix()}shop`];
      const prefix = `config/${name}/`;
      const good: Record<string, string> = { min: "1", "http/port": "1" };
      for (const [key, value] of Object.entries(good)) await client.kv.put(prefix + key, value);
      const sources = (own: Client) => [defaultsSource({ max: 10 }), clusterSource(own, { prefix })];
      await using _service = await start(name, sources, { schema });
      const at = (key: string) => ({ source: `cluster ${prefix}*`, path: key.replaceAll("/", "."), key: prefix + key });
      const cases = [
        [{ min: undefined }, [at("min")]],
        [{ min: "50" }, [{ source: "defaults", path: "max" }, at("min")]],
        [{ http: "5" }, [at("http/port"), at("http")]],
        // A rejected value that has changed explains itself.
        [{ min: "2", "http/port": "x" }, [at("http/port")]],
        [{ [`min/${"a/".repeat(10_000)}a`]: "1" }, [at(`min/${"a/".repeat(15)}*`)]],
      ] as const;
      for (const [changes, settings] of cases) {
        const write = (values: Record<string, string | undefined>) => {
          const steps = Object.keys(changes).map((key) =>
            values[key] === undefined ? op.delete(prefix + key) : op.put(prefix + key, values[key]),
          );
          return client
            .txn()
            .then(...steps)
            .commit();
        };
        await write(changes);
        await untilReported(client, name, { code: "invalid", settings });
        await write(good);
        await untilReported(client, name, undefined);
      }
    });
  }

  for (const kind of ["prefix", "key", "file"] as const) {
    test(`the report follows any sequence of faults in a ${kind}, and is written only if it changes`, async () => {
      const [client, name] = [await world.connect(), `${world.prefix()}shop`];
      const [key, file] = [`config/${name}`, join(mkdtempSync(join(directory, "file-")), "config.json")];
      const source = { prefix: `cluster ${key}/*`, key: `cluster ${key}`, file: `file ${file}` }[kind];
      const write = async (settings: object): Promise<void> => {
        const values: Record<string, unknown> = { price: 1, ...settings };
        if (kind === "file") return writeFileSync(file, JSON.stringify(values));
        if (kind === "key") return void (await client.kv.put(key, JSON.stringify(values)));
        const steps = Object.keys(schema.shape).map((field) =>
          values[field] === undefined
            ? op.delete(`${key}/${field}`)
            : op.put(`${key}/${field}`, JSON.stringify(values[field])),
        );
        await client
          .txn()
          .then(...steps)
          .commit();
      };
      await write({});
      const sources = (own: Client) => [
        defaultsSource({}),
        kind === "file" ? fileSource(file) : clusterSource(own, kind === "key" ? { key } : { prefix: `${key}/` }),
      ];
      await using service = await start(name, sources, { apply: apply as () => void });
      await service.serve({ port: 1 });
      const registration = await client.kv.get(service.registration!.key);
      let last: { expected: object | undefined; modRevision: bigint | undefined } | undefined;
      for (const fault of [...faults, ...(await fc.sample(fc.constantFrom(...faults), { numRuns: 40 }))]) {
        await write(fault.settings);
        const { config } = service;
        const { items } = await client.kv.list({ prefix: key });
        const isHandled = ({ modRevision }: (typeof items)[number]) =>
          (config.rejection ?? config).revision >= modRevision;
        await waitFor("the update is handled", () => items.every(isHandled));
        await config.reload();
        // `apply` may fail for any setting that differs from those in effect.
        const changed =
          fault.code === "applyFailed" && (config.current as { price: number }).price !== 1 ? ["price"] : [];
        const keys = [...changed, ...fault.keys];
        const settings = [...changed, ...fault.paths].map((path, index) => ({
          source,
          path,
          ...(kind === "file" ? {} : { key: kind === "key" ? key : `${key}/${keys[index]}` }),
        }));
        const expected = settings.length === 0 ? undefined : { code: fault.code ?? "invalid", settings };
        const modRevision = (await untilReported(client, name, expected))?.modRevision;
        if (isDeepStrictEqual(expected, last?.expected)) assert.equal(modRevision, last?.modRevision);
        last = { expected, modRevision };
      }
      assert.deepEqual(await client.kv.get(service.registration!.key), registration);
    });
  }

  test("the report names the responsible source and key, except a name below a secret", async () => {
    const [client, name] = [await world.connect(), `${world.prefix()}shop`];
    const [prefix, shared] = [`config/${name}/`, `shared/${name}`];
    await client.kv.put(`${prefix}price`, "1");
    const sources = (own: Client) => [
      defaultsSource({ price: "placeholder" }),
      clusterSource(own, { prefix, required: true }),
      clusterSource(own, { key: shared, required: false }),
    ];
    const strict = z.strictObject({ ...schema.shape, tokens: z.record(z.string(), z.number()).optional() });
    await using _service = await start(name, sources, { schema: strict, secrets: ["tokens"] });
    const inPrefix = (path: string, key: string) => ({ source: `cluster ${prefix}*`, path, key: prefix + key });
    const cases = [
      [`${prefix}http/port`, secret, [inPrefix("http.port", "http/port")]],
      [`${prefix}http`, `port: ${secret}`, [inPrefix("http.port", "http")]],
      [`${prefix}limits/acme`, secret, [inPrefix("limits.acme", "limits/acme")]],
      [`${prefix}tokens/${secret}`, "x", [inPrefix("tokens.*", "tokens/*")]],
      [`${prefix}prise`, secret, [inPrefix("", "*"), inPrefix("prise", "prise")]],
      [`${prefix}price/net`, secret, [inPrefix("price.net", "price/net")]],
      [`${prefix}binary`, Uint8Array.of(255), [inPrefix("binary", "binary")]],
      [shared, `{"price": ${secret}`, [{ source: `cluster ${shared}`, path: "", key: shared }]],
      [shared, `{"${secret}": 1}`, ["", "*"].map((path) => ({ source: `cluster ${shared}`, path, key: shared }))],
    ] as const;
    for (const [key, value, settings] of cases) {
      await client.kv.put(key, Buffer.from(value), { codec: bytesCodec });
      await untilReported(client, name, { code: "invalid", settings });
      await client.kv.delete(key);
      await untilReported(client, name, undefined);
    }
    const tooDeep = { binary: Uint8Array.of(255), deep: Buffer.from(`${'{"a":'.repeat(5000)}1${"}".repeat(5000)}`) };
    const puts = Object.entries(tooDeep).map(([key, value]) => op.put(prefix + key, value, { codec: bytesCodec }));
    await client
      .txn()
      .then(...puts)
      .commit();
    await untilReported(client, name, {
      code: "invalid",
      settings: Object.keys(tooDeep).map((key) => inPrefix(key, key)),
    });
    for (const key of Object.keys(tooDeep)) await client.kv.delete(prefix + key);
    await untilReported(client, name, undefined);
    await client.kv.delete(`${prefix}price`);
    await untilReported(client, name, { code: "invalid", settings: [inPrefix("", "*")] });
    await client.kv.put(`${prefix}url`, "x");
    await untilReported(client, name, { code: "invalid", settings: [inPrefix("price", "price")] });
    await client.kv.put(`${prefix}price`, "1");
    const names = Array.from({ length: 10 }, (_, index) => `${index}${"n".repeat(2000)}`);
    await client
      .txn()
      .then(...names.map((one) => op.put(`${prefix}limits/${one}`, "x")))
      .commit();
    const cut = (text: string) => `${text.slice(0, 500)}…`;
    const settings = names
      .slice(0, 6)
      .map((one) => ({ source: `cluster ${prefix}*`, path: cut(`limits.${one}`), key: cut(`${prefix}limits/${one}`) }));
    await untilReported(client, name, { code: "invalid", settings });
  });

  test("an instance that starts from its lastGood file reports that, until its source is valid or responds", async () => {
    const [client, name] = [await world.connect(), `${world.prefix()}shop`];
    const [key, lastGood] = [`config/${name}`, join(mkdtempSync(join(directory, "cache-")), "last-good.json")];
    await client.kv.put(key, "price: 1");
    const sources = (own: Client) => [clusterSource(own, { key })];
    await (await start(name, sources, { lastGood })).close();
    await client.kv.put(key, `price: ${secret}`);
    const rejected = { code: "invalidWithFallback", settings: [{ source: `cluster ${key}`, path: "price", key }] };
    {
      await using _service = await start(name, sources, { lastGood });
      await untilReported(client, name, rejected);
    }
    await untilReported(client, name, undefined);
    const proxy = await TcpProxy.start(world.server.endpoint);
    after(() => proxy.close());
    await proxy.refuse();
    await using remote = await world.connect({ endpoints: proxy.endpoint, lazy: true });
    await using _service = await start(name, () => sources(remote), { lastGood, timeout: 1 });
    await untilReported(client, name, { code: "unavailable", settings: [{ source: `cluster ${key}`, path: "" }] });
    await proxy.accept();
    await untilReported(client, name, rejected);
    await client.kv.put(key, "price: 2");
    await untilReported(client, name, undefined);
  });

  test("an instance that starts from an earlier release reports that", async () => {
    const [client, name] = [await world.connect(), `${world.prefix()}shop`];
    const releases = new ConfigReleases(client, `releases/${name}`);
    await releases.publish({ price: 1 });
    await releases.publish({ price: secret });
    await using _service = await start(name, (own) => [releaseSource(own, `releases/${name}`)]);
    const settings = [{ source: `releases releases/${name}`, path: "price" }];
    await untilReported(client, name, { code: "invalidWithFallback", settings });
    await releases.publish({ price: 2 });
    await untilReported(client, name, undefined);
  });

  test("the report outlasts a lost session, ends with the instance, and is invisible to readers", async () => {
    const [client, name] = [await world.connect(), `${world.prefix()}shop`];
    const registry = new Registry(client);
    await using _other = await registry.register({ service: name, address: "a:1" });
    await using resolver = await registry.resolve(name);
    await using catalog = await registry.openCatalog({ startsWith: name });
    const events: string[] = [];
    for (const event of ["change", "warning"] as const) {
      resolver.on(event, () => events.push(`resolver ${event}`));
      catalog.on(event, () => events.push(`catalog ${event}`));
    }
    await using service = await startMisconfigured(name, { endpoints: world.server.endpoint });
    const prefix = `settings/${name}/`;
    const expected = {
      code: "invalid",
      settings: [{ source: `cluster ${prefix}*`, path: "price", key: `${prefix}price` }],
    };
    assert.equal((await registry.inspect(name)).length, 1);
    await client.lease.revoke((await defaultSession(service.client)).id);
    await untilReported(client, name, expected);
    await service.close();
    assert.deepEqual(await client.kv.keys({ prefix: `services/${name}/.registry/` }), []);
    // The watches are ordered, so this change follows all writes of the report.
    const changed = Promise.all([once(resolver, "change"), once(catalog, "change")]);
    await using _last = await registry.register({ service: name, address: "b:1" });
    await changed;
    assert.deepEqual(events.sort(), ["catalog change", "resolver change"]);
  });
});
