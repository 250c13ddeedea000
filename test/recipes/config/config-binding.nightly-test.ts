// Any valid configuration loads as itself, however it is written, and a key that the schema never reads is reported.
import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect } from "node:util";
import { type } from "arktype";
import Joi from "joi";
import * as v from "valibot";
import { z } from "zod";
import { z as z3 } from "zod/v3";
import { globalClock } from "../../../lib/time/global-clock.ts";
import { type ConfigSourceState, type StaticConfigSource, treeOf } from "../../../recipes/config/config-sources.ts";
import { isTree, PathPatterns, pathText, withValueAt } from "../../../recipes/config/config-tree.ts";
import { ConfigValidator } from "../../../recipes/config/config-validator.ts";
import { parseDocument } from "../../../recipes/config/config-value.ts";
import { PassPacer } from "../../../recipes/config/pass-pacer.ts";
import { ConfigError, type ConfigSource, envSource, loadConfig } from "../../../recipes/index.ts";
import type { StandardSchema } from "../../../sdk/index.ts";
import { toVariables } from "../../../tools/cli/config/environment.ts";
import { fc } from "../../support/fast-check.ts";
import {
  type Choose,
  libraries,
  names,
  objectShape,
  type Setting,
  schemaOf,
  settingsOf,
  taggedUnions,
} from "./config-binding-cases.ts";
import { silent } from "./releases/releases-support.ts";

type Texts = Record<string, string>;
type State = ConfigSourceState | Promise<ConfigSourceState>;

const base = { problems: [], revision: 0n };
const env = (variables: Texts, prefix = "SHOP_"): State =>
  (envSource({ prefix, variables, allowBlank: true }) as ConfigSource & StaticConfigSource).read();
/** What the `lastGood` file keeps of a state. */
const saved = ({ tree, texts, isDocument }: Partial<ConfigSourceState>): State => ({
  ...base,
  ...JSON.parse(JSON.stringify({ tree, texts, isDocument })),
});
const keys = (texts: Texts): State => saved(treeOf(Object.entries(texts).map(([key, text]) => [key.split("/"), text])));
const document = async (text: string) => saved(await parseDocument(text));

async function validate(schema: StandardSchema, ...pending: State[]) {
  const states = await Promise.all(pending);
  const slots = states.map((state) => ({ source: { kind: "static", name: "test", read: () => state } as const }));
  return new PassPacer(globalClock).run(new ConfigValidator(schema, new PathPatterns([])).validate(slots, states));
}

async function load(schema: StandardSchema, ...states: State[]) {
  const outcome = await validate(schema, ...states);
  if (outcome instanceof ConfigError) throw outcome;
  return outcome;
}

const nest = (settings: readonly Setting[], form: "value" | "yaml") =>
  settings.reduce((tree, setting) => withValueAt(tree, setting.path, setting[form]), {});
const yamlOf = (value: unknown, indent = "\n"): string =>
  isTree(value)
    ? Object.entries(value)
        .map(([name, inner]) => `${indent}${name}: ${yamlOf(inner, `${indent}  `)}`)
        .join("")
    : String(value);
const variableOf = ({ path }: Setting): string => `SHOP_${path.map((name) => names[name] ?? name).join("__")}`;

const formats: Record<string, (settings: readonly Setting[]) => State> = {
  keys: (settings) => keys(Object.fromEntries(settings.map(({ path, text }) => [path.join("/"), text]))),
  variables: (settings) => env(Object.fromEntries(settings.map((setting) => [variableOf(setting), setting.text]))),
  exec: (settings) => env(toVariables(nest(settings, "value"), "SHOP_")),
  yaml: (settings) => document(yamlOf(nest(settings, "yaml")) || "{}"),
  json: (settings) => document(JSON.stringify(nest(settings, "value"))),
  defaults: (settings) => ({ ...base, tree: nest(settings, "value") }),
};

for (const [title, library] of Object.entries(libraries)) {
  test(`${title}: layers of text load as the values that they spell`, async () => {
    const layers = fc.array(fc.constantFrom(...Object.keys(formats)), { minLength: 1, maxLength: 4 });
    const property = fc.property(objectShape(2), layers, fc.gen(), async (shape, kinds, generate) => {
      const choose: Choose = (choices) => choices[generate(fc.nat, choices.length - 1)]!;
      const written = kinds.map((_, at) => settingsOf(shape, choose).filter(() => at === 0 || choose([true, false])));
      const expected = nest(written.flat(), "value");
      const typos = choose([[], [choose(written[0]!)]]);
      for (const typo of typos) choose(written).push({ ...typo, path: typo.path.with(-1, `${typo.path.at(-1)}x`) });
      const states = kinds.map((kind, at) => formats[kind]!(written[at]!));
      const { value, warnings } = await load(schemaOf(shape, library), ...states);
      assert.deepEqual(value, expected);
      assert.equal(warnings.length, typos.length, warnings.join("\n"));
      for (const warning of warnings) assert.match(warning, /did you mean/);
    });
    await fc.assert(property, { numRuns: 60 });
  });

  test(`${title}: a secret is masked under every name and reading`, async () => {
    const secrets = [
      [{ kind: "string" }, "483920"],
      [{ kind: "number" }, "04839.20e2"],
      [{ kind: "list", item: { kind: "string" } }, "hunter2, 483920"],
      [{ kind: "list", item: { kind: "number" } }, "1,0483920.0"],
      [{ kind: "list", item: { kind: "number" } }, "48,39,20"],
    ] as const;
    for (const [name, variable] of Object.entries(names).slice(2, 8)) {
      for (const [shape, text] of secrets) {
        const schema = schemaOf({ kind: "object", fields: [{ name, shape, isOptional: true }] }, library);
        const inner = schema["~standard"];
        const followedBy = (last: (quoted: string) => { value: unknown } | { issues: { message: string }[] }) => {
          const validate = async (input: unknown) => {
            const result = await inner.validate(input);
            return result.issues ? result : last(JSON.stringify(result.value));
          };
          const standard = { value: { ...inner, validate } };
          return Object.create(null, { ...Object.getOwnPropertyDescriptors(schema), "~standard": standard });
        };
        const sources = [envSource({ prefix: "SHOP_", variables: { [`SHOP_${variable}`]: text } })];
        const options = { sources, secrets: [pathText([name])] };
        const outcomes = await Promise.allSettled([
          loadConfig({ ...options, schema: followedBy((moved) => ({ value: { moved } })) }),
          loadConfig({ ...options, schema: followedBy((message) => ({ issues: [{ message }] })) }),
          loadConfig({
            ...options,
            schema,
            apply: (next) => assert.fail(JSON.stringify(next)),
          }),
        ]);
        for (const outcome of outcomes) {
          assert.match(inspect(outcome), /\*\*\*/);
          assert.doesNotMatch(inspect(outcome, { depth: 9 }), /48,?39[.,]?2|hunter2/);
        }
      }
    }
  });
}

for (const [title, unionOf] of Object.entries(taggedUnions)) {
  test(`${title}: only the branch that the tag selects gives the types`, async () => {
    const format = fc.constantFrom(...Object.keys(formats));
    const shapes = fc.array(objectShape(1), { minLength: 2, maxLength: 3 });
    const property = fc.property(shapes, format, format, fc.gen(), async (shapes, first, second, generate) => {
      const choose: Choose = (choices) => choices[generate(fc.nat, choices.length - 1)]!;
      const fields = shapes.map((shape) => (shape.kind === "object" ? shape.fields : []));
      const branches = fields.map((list) =>
        Object.fromEntries(list.map(({ name, shape }) => [name, schemaOf(shape, libraries[title]!) as never])),
      );
      const at = choose([...shapes.keys()]);
      const setting = (name: string, text: string): Setting => ({ path: [name], value: text, text, yaml: text });
      const [settings, tag] = [settingsOf(shapes[at]!, choose), setting("kind", `k${at}`)];
      const others = fields.flat().filter(({ name }) => !(name in branches[at]!));
      const unread = others.slice(0, choose([0, 1])).map(({ name }) => setting(name, "x"));
      const states = [formats[first]!([...settings, ...unread]), formats[second]!([tag])];
      const { value, warnings } = await load(unionOf(branches) as StandardSchema, ...states);
      assert.deepEqual(value, nest([...settings, tag], "value"));
      // Another environment may select the branch that reads them.
      assert.deepEqual(warnings, []);
    });
    await fc.assert(property, { numRuns: 60 });
  });
}

test("a setting with several choices is not taken for the tag of a union", async () => {
  const other = z.object({ type: z.literal("mysql"), ssl: z.enum(["off", "preferred"]), verify: z.string() });
  for (const ssl of [
    z.literal(false),
    z.union([z.literal(false), z.literal("require")]),
    z.preprocess((text) => (text === "off" ? false : text), z.literal([false, "require"])),
  ]) {
    const schema = z.discriminatedUnion("type", [other, z.object({ type: z.literal("pg"), ssl, verify: z.boolean() })]);
    const { value } = await load(schema, env({ SHOP_SSL: "off", SHOP_TYPE: "pg", SHOP_VERIFY: "False" }));
    assert.deepEqual(value, { type: "pg", ssl: false, verify: false });
  }
});

test("a schema that a function builds recursively keeps its types", async () => {
  const zodTree = (): z.ZodType => z.object({ a: z.number().catch(5), below: z.lazy(zodTree).optional() });
  const valibotTree = (): v.GenericSchema =>
    v.object({ a: v.fallback(v.number(), 5), below: v.optional(v.lazy(valibotTree)) });
  for (const schema of [zodTree(), valibotTree()]) {
    assert.deepEqual((await load(schema, keys({ a: "1.0", "below/a": "2.0" }))).value, { a: 1, below: { a: 2 } });
  }
});

test("an integer of any size keeps its digits, and a number that prints as one stays a number", async () => {
  const property = fc.property(fc.double({ min: -1e20, max: 1e20, noNaN: true }), async (double) => {
    // These digits are the shortest that identify the double, and usually not its exact value.
    const text = String(Math.trunc(double) + 2 ** 57);
    const object = `{"x": ${text}}`;
    for (const state of [
      keys({ "a/x": text }),
      keys({ a: object }),
      document(`{"a": ${object}}`),
      document(`a: ${object}`),
    ]) {
      for (const [x, expected] of [
        [z.coerce.bigint(), BigInt(text)],
        [z.number(), Number(text)],
      ] as const) {
        assert.deepEqual((await load(z.object({ a: z.object({ x }) }), state)).value, { a: { x: expected } });
      }
    }
  });
  await fc.assert(property, { numRuns: 20 });
});

test("a secret is masked in every container that the schema puts it into", async () => {
  class Database {
    constructor(fields: object) {
      Object.assign(this, fields);
    }
  }
  const containers: ((db: { password: string }) => unknown)[] = [
    (db) => new Database(db),
    (db) => new Database({ options: [db] }),
    (db) => new Map(Object.entries(db)),
    (db) => new Set([db.password]),
    (db) => new URL(`postgres://app:${encodeURIComponent(db.password)}@db/orders`),
    (db) => Object.assign(new URL("postgres://app@db/orders"), db),
    (db) => Buffer.from(db.password),
  ];
  const input = z.object({ db: z.object({ password: z.string() }) });
  const placements = [(db: unknown) => db, (db: unknown) => ({ db }), (db: unknown) => ({ moved: [db] })];
  for (const contain of containers) {
    for (const place of placements) {
      const variables = { X_DB__PASSWORD: "hunter2+/=" };
      const schema = input.transform(({ db }) => place(contain(db)));
      const sources = [envSource({ prefix: "X_", variables })];
      await using config = await loadConfig({ schema, sources, secrets: ["db.password"] });
      const shown: unknown[] = [config.toJSON()];
      config.on("change", (_next, _previous, change) => shown.push(change));
      variables.X_DB__PASSWORD = `hunter3+\n${"x".repeat(200)}`;
      await config.reload();
      assert.equal(shown.length, 2);
      assert.doesNotMatch(inspect([shown, config], { depth: 9 }), /hunter|68 75 6e/, `${place}: ${contain}`);
    }
  }
});

test("a secret that the schema passes on is masked, although it is misspelled or belongs to another branch", async () => {
  const zodBranches = [
    z.looseObject({ kind: z.literal("a") }),
    z.object({ kind: z.literal("b"), db: z.object({ secret_key: z.string() }) }),
  ];
  for (const schema of [
    type({ kind: "'a'", "db?": { "secret_key?": "string" } }),
    type({ kind: "'a'" }).or({ kind: "'b'", db: { secret_key: "string" } }),
    z.looseObject({ db: z.looseObject({ secret_key: z.string().optional() }).optional() }),
    z.union(zodBranches),
  ]) {
    for (const name of ["X_DB__SECRET_KEY", "X_DB_SECRT_KEY", "X_DB__SECRT_KEY"]) {
      const sources = [envSource({ prefix: "X_", variables: { X_KIND: "a", [name]: "hunter2" } })];
      await using config = await loadConfig({ schema, sources, secrets: ["db.secret_key"], logger: silent });
      assert.match(JSON.stringify(config), /\*\*\*/);
      assert.doesNotMatch(JSON.stringify(config), /hunter2/);
    }
  }
});

test("a setting gets the first reading that its schema accepts", async () => {
  const split = z.preprocess((text) => (text as string).split(";"), z.array(z.string()));
  for (const [schema, text, expected] of [
    [z.union([z.string(), z.number()]), "1", 1],
    [z.union([z.string(), z.array(z.string())]), "a,b", "a,b"],
    [z.union([z.literal("auto"), z.number()]).catch(5), "1.0", 1],
    [z.tuple([z.string(), z.number(), z.boolean()]), "1,1,1", ["1", 1, true]],
    [z.object({ a: z.number(), b: z.string() }), "a: 0x1F\nb: 0x1F", { a: 31, b: "0x1F" }],
    [z.preprocess((text) => text === "true", z.boolean()), "true", true],
    [z.coerce.bigint().nullable(), "9007199254740993", 9007199254740993n],
    [z.stringbool(), "0", false],
    [z.string(), '"1"', "1"],
    [split, "1", ["1"]],
    [z.preprocess((x) => (typeof x === "string" ? x.split(",") : x), z.array(z.string())), '["a","b"]', ["a", "b"]],
    [z.preprocess((text) => text !== "false", z.boolean()), "false", false],
    [z.preprocess((x) => x || undefined, z.number().catch(5)), "7", 7],
    [z.preprocess((x) => x, z.union([z.number(), z.boolean()])), "1", 1],
    [z.string().catch("none"), "null", "null"],
    [z.array(z.string()), "a, b,", ["a", "b"]],
  ] as const) {
    const outcome = await load(z.object({ x: schema }), keys({ x: text }));
    assert.deepEqual(outcome, { value: { x: expected }, warnings: [] });
  }
});

test("zod's constructors reveal the same types in both majors", async () => {
  const Level = { Low: 1, High: 2 } as const;
  for (const zod of [z, z3 as unknown as typeof z]) {
    const number = zod.number().catch(-7);
    const tree: z.ZodType = zod.lazy(() => zod.object({ a: number, below: tree.optional() }));
    const octal = (x: unknown) => (typeof x === "string" ? Number.parseInt(x, 8) : x);
    for (const [schema, texts, expected] of [
      [number.nullable().optional().default(3), { x: "1.0" }, 1],
      [number.nullable(), { x: "null" }, null],
      [number.brand("id"), { x: "1.0" }, 1],
      [number.transform((x) => x + 1).pipe(zod.number()), { x: "1.0" }, 2],
      [zod.literal(1).catch(-7 as 1), { x: "1.0" }, 1],
      [zod.enum(["1", "2"]).catch("2"), { x: "1" }, "1"],
      [zod.nativeEnum(Level).catch(Level.High), { x: "1.0" }, Level.Low],
      [zod.tuple([zod.coerce.boolean()]).rest(number), { x: "off,1.0" }, [false, 1]],
      [zod.record(zod.string(), number), { "x/a": "1.0" }, { a: 1 }],
      [zod.object({}).catchall(number), { "x/a": "1.0" }, { a: 1 }],
      [zod.object({}).passthrough(), { "x/a": "1" }, { a: 1 }],
      [zod.object({ a: number }).and(zod.object({ b: number })), { "x/a": "1.0", "x/b": "2.0" }, { a: 1, b: 2 }],
      [
        zod.discriminatedUnion("a", [zod.object({ a: zod.literal(1), b: number })]),
        { x: "a: 1\nb: 2.0" },
        { a: 1, b: 2 },
      ],
      [tree, { "x/a": "1.0", "x/below/a": "2.0" }, { a: 1, below: { a: 2 } }],
      [zod.preprocess((x) => [x].flat(), zod.array(zod.number())), { x: "80" }, [80]],
      [zod.union([zod.number(), zod.string()]), { x: "10000000000000000" }, 1e16],
      [zod.preprocess(octal, number), { x: "0644" }, 0o644],
      [zod.preprocess((x) => (x as string).trim(), zod.coerce.number()), { x: " 1.0" }, 1],
    ] as const) {
      assert.deepEqual(await load(zod.object({ x: schema }), keys(texts)), { value: { x: expected }, warnings: [] });
    }
  }
});

test("text that spells no value of the type is rejected", async () => {
  for (const [schema, texts] of [
    [z.object({ x: z.number() }), ["", "12abc", "0x1F", "1,5", "1e999", "1e-999", "+9007199254740993", '"1"']],
    [z.object({ x: z.coerce.number() }), ["yes"]],
    [z.object({ x: z.boolean() }), ["", "2", "nope"]],
    [z.object({ x: z.array(z.string()) }), ['["a",', '"a,b"', "[1.10]", "- a\n- b"]],
    [v.object({ x: v.record(v.string(), v.string()) }), ["a,b", ""]],
    [type({ x: { "a?": "string" } }), ["a,b"]],
  ] as const) {
    for (const x of texts) await assert.rejects(load(schema, keys({ x })), /^ConfigError: x/, x);
  }
});

test("another reading does not make an invalid document pass", async () => {
  for (const word of ["null", "~", "false"]) {
    await assert.rejects(load(z.object({ x: z.array(z.string()) }), document(`x: ${word}`)), /^ConfigError: x/, word);
  }
  for (const word of ["null", "Null", "~", ""]) {
    const schema = z.object({ a: z.object({ x: z.string().optional() }) });
    for (const state of [document(`a:\n  x: ${word}`), keys({ a: `x: ${word}\n` })]) {
      await assert.rejects(load(schema, state), /^ConfigError: a\.x/, word);
    }
  }
  for (const name of ["__proto__", "constructor", "prototype"]) {
    for (const state of [document(`a: { ${name}: 1 }`), keys({ a: `{"${name}": 1}` })]) {
      await assert.rejects(load(z.unknown(), state), /reserved property name/, name);
    }
  }
  const tls = z.object({ tls: z.boolean(), key: z.string().nullable() });
  for (const path of [[], ["tls"], ["key"]]) {
    const schema = tls.refine(({ key }) => key !== null, { path, message: "requires a key" });
    await assert.rejects(load(schema, document("tls: true\nkey: null")), /requires a key/);
  }
});

test("a hundred unions are resolved independently of each other", async () => {
  const ids = Array.from({ length: 100 }, (_, index) => `s${index}`);
  const each = <T>(value: T) => Object.fromEntries(ids.map((id) => [id, value]));
  const texts = ids.flatMap((id) => Object.entries({ [`${id}/tag`]: "b", [`${id}/x`]: "1", [`${id}/y`]: "1.0" }));
  const zodUnion = ({ union, object, literal, string, number }: typeof z) =>
    union([
      object({ tag: literal("a"), x: number(), y: string() }),
      object({ tag: literal("b"), x: string(), y: number() }),
    ]);
  const joiUnion = Joi.alternatives(
    Joi.object({ tag: "a", x: Joi.number(), y: Joi.string() }),
    Joi.object({ tag: "b", x: Joi.string(), y: Joi.number() }),
  );
  for (const schema of [
    ...[z, z3, v].map((library) => (library as typeof z).object(each(zodUnion(library as typeof z)))),
    type.raw(each(type({ tag: "'a'", x: "number", y: "string" }).or({ tag: "'b'", x: "string", y: "number" }))),
    Joi.object(each(joiUnion)),
  ]) {
    assert.deepEqual((await load(schema, keys(Object.fromEntries(texts)))).value, each({ tag: "b", x: "1", y: 1 }));
  }
});

test("the numbers of validations and of warnings are limited", async () => {
  const state = keys(Object.fromEntries(Array.from({ length: 100 }, (_, index) => [`k${index}`, "1"])));
  let calls = 0;
  await assert.rejects(
    load(
      z.unknown().refine(() => ++calls < 0),
      state,
    ),
  );
  assert.equal(calls, 2 * 64);
  assert.equal((await load(z.object({}), state)).warnings.length, 20);
});

test("an unread name is reported with the nearest one, also if the validation fails", async () => {
  const schema = z.object({ http: z.object({ timeoutMs: z.number() }) });
  for (const [state, message] of [
    [keys({ "http/timeoutMS": "1" }), /http\.timeoutMS: .*did you mean http\.timeoutMs\?/],
    [keys({ "http.timeoutMs": "1" }), /"http\.timeoutMs": .*did you mean http\.timeoutMs\?/],
    [env({ SHOP_HTTP_TIMEUOT_MS: "1" }), /did you mean SHOP_HTTP__TIMEOUT_MS\? .*SHOP_HTTP_TIMEUOT_MS/],
  ] as const) {
    assert.match((await load(schema, keys({ "http/timeoutMs": "2" }), state)).warnings.join(), message);
    await assert.rejects(load(schema, state), message);
  }
});

test("names that a schema passes on or renames are not reported, nor is the rest of the environment", async () => {
  const inner = z.object({ a: z.number() });
  for (const schema of [
    inner.loose(),
    v.looseObject({ a: v.number() }),
    z3.record(z3.number()),
    Joi.object({ a: Joi.number() }).pattern(/^o/, Joi.number()),
    type({ a: "number", "[string]": "number" }),
    z.looseRecord(z.string().regex(new RegExp(["^o", "_?"].join("\\"))), z.number()),
    z.preprocess((input) => ({ a: (structuredClone(input) as { old: number }).old }), inner),
  ]) {
    assert.deepEqual((await load(schema, keys({ a: "1", old: "2" }))).warnings, []);
  }
  assert.deepEqual(await load(inner, env({ A: "1", __B: "", no_proxy: "a", NO_PROXY: "b" }, "")), {
    value: { a: 1 },
    warnings: [],
  });
});

test("a variable takes its name from the schema or else from another source, and never from two", async () => {
  const record = z.record(z.string(), z.number());
  const { value } = await load(record, env({ SHOP_EU_WEST: "1", SHOP_US_EAST: "1" }), keys({ "eu-west": "2" }));
  assert.deepEqual(value, { "eu-west": 2, usEast: 1 });
  for (const schema of [
    z.partialRecord(z.enum(["eu_west"]), z.number()),
    v.record(v.picklist(["eu_west"]), v.number()),
  ]) {
    assert.deepEqual((await load(schema, env({ SHOP_EU_WEST: "1" }))).value, { eu_west: 1 });
  }
  const both = z.object({ baseURL: z.string(), baseUrl: z.string() }).partial();
  await assert.rejects(load(both, env({ SHOP_BASE_URL: "a" })), /SHOP_BASE_URL.*baseURL and baseUrl/);
  const twice = env({ SHOP_BASE_URL: "a", SHOP_BASEURL: "b" });
  await assert.rejects(load(both.omit({ baseUrl: true }), twice), /baseURL: SHOP_BASE_URL conflicts with SHOP_BASEURL/);
  for (const name of ["HOST_NAME", "hostName"]) {
    const outcome = await load(z.object({ [name]: z.string() }), env({ HOSTNAME: "pod", HOST_NAME: "a" }, ""));
    assert.deepEqual(outcome.value, { [name]: "a" });
  }
  const mixed = { AcmeCorp: 1, baseURL: 2, maxIdle: 3, My_Name: 4 };
  assert.deepEqual((await load(record, env(toVariables(mixed, "SHOP_")))).value, mixed);
});

test("the variables of Kubernetes Services are ignored, unless the schema declares them", async () => {
  const url = "tcp://10.0.0.1:80";
  const link = { PORT: url, PORT_80_TCP: url, PORT_80_TCP_ADDR: "10.0.0.1", PORT_80_TCP_PROTO: "tcp" };
  const service = { ...link, SERVICE_HOST: "10.0.0.1", SERVICE_PORT: "80", SERVICE_PORT_HTTP: "80" };
  const injected = { ...toVariables(service, "SHOP_"), ...toVariables(service, "SHOP_DB_") };
  const schema = z.strictObject({ port: z.number().default(1), dbServicePort: z.number().optional() });
  assert.deepEqual(await load(schema, env(injected)), { value: { port: 1, dbServicePort: 80 }, warnings: [] });
  assert.deepEqual((await load(schema, env({ ...injected, SHOP_PORT: "2" }))).value, { port: 2, dbServicePort: 80 });
  await assert.rejects(load(schema, env({ SHOP_PORT: url })), /SHOP_PORT.*enableServiceLinks/);
});

test("a state that an earlier version has saved is bound like a live one", async () => {
  const schema = z.object({ pin: z.string(), mask: z.number(), rate: z.number().catch(5), id: z.string() });
  const tree = { pin: 483920, mask: "0x1F", rate: "1.0", id: "80" };
  const { value } = await load(schema, saved({ tree, texts: { '["pin"]': "483920", '["mask"]': "31" } }));
  assert.deepEqual(value, { pin: "483920", mask: 31, rate: 1, id: "80" });
});
