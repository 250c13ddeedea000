// Every reader of nested input accepts its stated depth and names the limit beyond it, and no writer stores more.
import assert from "node:assert/strict";
import { truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { z } from "zod";
import { isTooDeep } from "../../../lib/text/json-fields.ts";
import { parseDocument } from "../../../recipes/config/config-value.ts";
import {
  ConfigReleases,
  type ConfigSource,
  clusterSource,
  defaultsSource,
  envSource,
  fileSource,
  loadConfig,
  Registry,
} from "../../../recipes/index.ts";
import { jsonCodec } from "../../../sdk/index.ts";
import { fc } from "../../support/fast-check.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { eachTarget } from "../support.ts";
import { silent } from "./releases/releases-support.ts";

const nested = (depth: number): string => `${'{"a":'.repeat(depth)}1${"}".repeat(depth)}`;
const lines = (count: number, line: (index: number) => string): string =>
  Array.from({ length: count }, (_, index) => line(index)).join("\n");

/** Each returns a document whose value has the given depth. */
const shapes: Record<string, (depth: number) => string> = {
  JSON: nested,
  "flow sequences": (depth) => `a: ${"[".repeat(depth - 1)}${"]".repeat(depth - 1)}`,
  "flow mappings": (depth) => `a: ${"{a: ".repeat(depth - 1)}1${"}".repeat(depth - 1)}`,
  "block sequences": (depth) => `a:\n${"- ".repeat(depth - 1)}1`,
  "block mappings": (depth) => `${lines(depth, (index) => `${" ".repeat(index)}a:`)} 1`,
  aliases: (depth) => {
    const wrap = (count: number, inner: string): string => "[".repeat(count) + inner + "]".repeat(count);
    return `a: &a ${wrap(60, "1")}\nb: ${wrap(depth - 61, "*a")}`;
  },
};

const tooDeep = /nested more than 100 levels deep/;
const schema = z.object({ a: z.looseObject({}).or(z.array(z.unknown())) });
const load = (source: ConfigSource) =>
  loadConfig({ schema, sources: [source], logger: silent }).then((config) => config.close());

test("the depth of a JSON text is that of its value, whatever its strings hold", async () => {
  const depthOf = (value: unknown): number =>
    typeof value === "object" && value !== null ? 1 + Math.max(0, ...Object.values(value).map(depthOf)) : 0;
  const text = fc.string({ unit: fc.constantFrom('"', "\\", "[", "{", "]", "a") });
  const property = fc.property(fc.jsonValue(), text, text, fc.nat(5), (inner, name, sibling, limit) => {
    const value = { [name]: [sibling, inner] };
    return isTooDeep(JSON.stringify(value), limit) === depthOf(value) > limit;
  });
  await fc.assert(property, { numRuns: 500 });
});

test("a YAML document has limits of size and aliases, and a cycle is rejected", async () => {
  await assert.rejects(parseDocument(`a: ${"x".repeat(2 ** 21)}`), /2097152 bytes of YAML/);
  await assert.rejects(
    parseDocument(lines(1001, (index) => `a${index}: &a${index} 1\nb${index}: *a${index}`)),
    /1000 aliases/,
  );
  await assert.rejects(parseDocument("a: &a [*a]"), /refers to itself/);
  await assert.rejects(parseDocument("a: &a { <<: *a }"), /refers to itself/);
  for (const wrap of [(items: string) => `[${items}]`, (items: string) => `{ <<: [${items}] }`]) {
    const doubling = lines(30, (index) => `a${index + 1}: &a${index + 1} ${wrap(`*a${index}, *a${index}`)}`);
    await assert.rejects(parseDocument(`a0: &a0 {}\n${doubling}`), /aliases expand to more than/);
  }
  await parseDocument(`a: |\n${lines(1001, () => "  * item")}`);
});

test("jsonCodec neither writes nor reads a value that is nested more than 1,000 levels deep", () => {
  const codec = jsonCodec();
  assert.equal(JSON.stringify(codec.decode(codec.encode(JSON.parse(nested(1000))))), nested(1000));
  assert.throws(() => codec.encode(JSON.parse(nested(1001))), /more than 1000 levels/);
  assert.throws(() => codec.decode(Buffer.from(nested(1001))), /more than 1000 levels/);
});

eachTarget((world) => {
  test("each source accepts 100 levels in each syntax, and names the limit beyond", async (t) => {
    const [client, path] = [await world.connect(), join(tempDir(t), "settings")];
    for (const [name, shape] of Object.entries(shapes)) {
      for (const depth of [100, 101, 1000, 1000]) {
        const key = world.prefix();
        await client.kv.put(key, shape(depth));
        writeFileSync(path, shape(depth));
        for (const source of [clusterSource(client, { key }), fileSource(path)]) {
          if (depth === 100) await load(source);
          else await assert.rejects(load(source), { name: "ConfigError", message: tooDeep }, `${name} ${depth}`);
        }
      }
    }
    for (const [key, value] of [
      ["a", nested(5000)],
      ["a", shapes["flow sequences"]!(1000)],
      [`${"a/".repeat(5000)}a`, "1"],
    ]) {
      const prefix = world.prefix();
      await client.kv.put(prefix + key, value!);
      const variables = { [`X_${key!.replaceAll("/", "__")}`]: value };
      for (const source of [clusterSource(client, { prefix }), envSource({ prefix: "X_", variables })]) {
        await assert.rejects(load(source), { code: "CONFIG_INVALID", message: tooDeep });
      }
    }
    writeFileSync(path, nested(101));
    await assert.rejects(load(fileSource(path, { parse: JSON.parse })), tooDeep);
    assert.throws(() => defaultsSource(JSON.parse(nested(101))), tooDeep);
    truncateSync(path, 100_000_000);
    await assert.rejects(load(fileSource(path)), /exceeds the limit of 33554432 bytes/);
  });

  test("a release is either rejected or readable", async () => {
    const shop = new ConfigReleases(await world.connect(), `${world.prefix()}shop`);
    await shop.publish(JSON.parse(nested(100)));
    const calls = [101, 20_000].flatMap((depth) => [
      () => shop.publish(JSON.parse(nested(depth))),
      () => shop.set({ b: JSON.parse(nested(depth - 1)) }),
      () => shop.set({ [`${"b.".repeat(depth - 1)}b`]: 1 }),
    ]);
    for (const call of calls) await assert.rejects(call, { code: "INVALID_ARGUMENT", message: tooDeep });
    for (const canary of [{ instances: [1] }, { labels: { zone: 1 } }]) {
      await assert.rejects(shop.publish({ a: 1 }, { canary: canary as never }), { code: "INVALID_ARGUMENT" });
    }
    assert.equal(JSON.stringify((await shop.get())?.values), nested(100));
  });

  test("an instance is either rejected or listed", async () => {
    const registry = new Registry(await world.connect());
    const cycle: object[] = [];
    cycle.push(cycle);
    const deep = [97, 98, 99, 100, 20_000].map((depth) => JSON.parse(nested(depth)));
    const cases = [
      ...[...deep, { toJSON: () => deep[3] }, cycle, { id: 1n }, "\ud800"].map((metadata) => ({ metadata })),
      ...["unix:a", "http:", ".registry", "a#12345678", "\ufeff"].map((id) => ({ id })),
      { zone: 1 as never },
    ];
    const writers = {
      register: (instance: Parameters<Registry["register"]>[0]) => registry.register(instance),
      add: (instance: Parameters<Registry["register"]>[0]) => registry.persistent.add(instance),
    };
    for (const [name, write] of Object.entries(writers)) {
      const accepted: number[] = [];
      for (const [index, options] of cases.entries()) {
        const service = `${world.prefix()}shop`;
        const [result] = await Promise.allSettled([
          (async () => write({ service, address: "127.0.0.1:1", ...options }))(),
        ]);
        if (result.status === "rejected") assert.equal(result.reason.code, "INVALID_ARGUMENT", `${name} ${index}`);
        else accepted.push(index);
        await using resolver = await registry.resolve(service);
        assert.equal(resolver.endpoints.length, result.status === "rejected" ? 0 : 1, `${name} ${index}`);
      }
      assert.deepEqual(accepted, [0, 1, 8, 9, 10, 11, 12, 13]);
    }
    const service = `${world.prefix()}shop`;
    const registration = await registry.register({ service, address: "127.0.0.1:1" });
    await assert.rejects(registration.update({ metadata: deep[3] }), /at most 98 levels/);
  });
});
