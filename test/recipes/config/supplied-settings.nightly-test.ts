// The checker of the rule that a supplied setting is used, or is an error. It generates schemas and settings, delivers
// them through every source, and compares the outcome with a model of the rule.
import assert from "node:assert/strict";
import { existsSync, mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, test } from "node:test";
import { isDeepStrictEqual } from "node:util";
import { z } from "zod";
import { createRandom, type SeededRandom } from "../../../lib/seeded-random.ts";
import { type Path, valueAt, withValueAt } from "../../../recipes/config/config-tree.ts";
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
import { connect, type StandardSchema } from "../../../sdk/index.ts";
import { startTestServer } from "../../../server/testing/index.ts";
import { iterations } from "../../support/iterations.ts";
import { searchSeed } from "../../support/seed.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { waitFor } from "../../support/wait.ts";
import { libraries, names, type Shape, schemaOf } from "./config-binding-cases.ts";
import { silent } from "./releases/releases-support.ts";
import { type Carrier, carriers, type Entry, foreignEntries, type SourceChoices } from "./supplied-settings-cases.ts";

const server = await startTestServer();
const client = await connect(server.endpoint);
after(async () => {
  await client.close();
  await server.close();
});

const pick = <T>(random: SeededRandom, choices: readonly T[]): T => choices[random.below(choices.length)]!;
const texts = ["abc", '"abc"', '"a b"', "pa$$word", "a#b", " x ", "True", "007", "null", "a: b", '{"a":1}', "é\nb"];
const spell = (path: Path): string => path.map((name) => names[name]).join("__");

/** Each returns another way to separate the words of a variable. */
const slips: readonly ((variable: string) => string)[] = [
  (variable) => variable.replaceAll("__", "_"),
  (variable) => variable.replaceAll("__", ".").toLowerCase(),
  (variable) => variable.replace("__", "-"),
  (variable) => variable.replace("__", ""),
  (variable) => variable.replaceAll(/_+/g, "__"),
  (variable) => variable.replace("__", "____"),
];

function shapeOf(paths: readonly Path[]): Shape {
  if (paths.some((path) => path.length === 0)) return { kind: "string" };
  const fields = [...new Set(paths.map(([name]) => name!))].map((name) => {
    const below = paths.filter(([first]) => first === name).map((path) => path.slice(1));
    return { name, shape: shapeOf(below), isOptional: true };
  });
  return { kind: "object", fields };
}

/** An error with this message; or the value of the setting, and whether there must be a warning. */
type Expected = { readonly error: RegExp } | { readonly value: string; readonly warns?: boolean };

interface Case {
  readonly title: string;
  readonly entries: readonly Entry[];
  readonly choices: SourceChoices;
  readonly expected: Expected;
}

/** Generates what is supplied for the setting at `path`. `other` is a correct setting, so that the source is not empty. */
function generateCase(random: SeededRandom, { naming }: Carrier, path: Path, other: Entry): Case {
  const exact = { path, variable: spell(path), text: pick(random, texts) };
  const hasVariables = naming !== "path" && naming !== "derived";
  const kind = pick(random, ["exact", "inexact", "inexact", "blank", "unread"]);
  if (kind === "unread") {
    const [title, retired] = pick(random, [
      ["a retired key", { path: ["retired"], variable: "RETIRED", text: "1" }],
      ["a parent prefix", { ...exact, path: ["shop", ...path], variable: `SHOP__${exact.variable}` }],
    ] as const);
    return { title, entries: [retired], choices: {}, expected: { error: /required.* the schema reads/ } };
  }
  if (kind === "blank") {
    const blank = { ...exact, text: pick(random, ["", " "]) };
    const allowBlank = hasVariables ? pick(random, [undefined, undefined, true, false]) : undefined;
    const isValue = !hasVariables || allowBlank === true;
    const isError = naming === "file" && allowBlank === undefined;
    return {
      title: "a blank value",
      entries: [other, blank],
      choices: allowBlank === undefined ? {} : { allowBlank },
      expected: isError ? { error: /blank.*allowBlank/ } : { value: isValue ? blank.text : "default" },
    };
  }
  const variable = pick(random, slips)(exact.variable);
  const isSlip = variable !== exact.variable && !(naming === "unprefixed" && variable.includes("____"));
  if (kind === "exact" || !isSlip || naming === "derived") {
    const title = exact.text.startsWith('"') ? "a value in quotes" : "a correct setting";
    return { title, entries: [other, exact], choices: {}, expected: { value: exact.text } };
  }
  const inexact = { path: [path.join("_")], variable, text: "inexact" };
  const title = "other separators";
  if (random.below(4) === 0)
    return { title: "both spellings", entries: [other, inexact, exact], choices: {}, expected: { value: exact.text } };
  const entries = [other, inexact];
  const inexactNames = hasVariables ? pick(random, [undefined, undefined, "accept", "ignore"] as const) : undefined;
  if (inexactNames !== undefined) {
    const expected = { value: inexactNames === "accept" ? inexact.text : "default", warns: false };
    return { title, entries, choices: { inexactNames }, expected };
  }
  const isError = naming === "file" || naming === "prefixed";
  const expected = isError ? { error: /rename it to (\S+),/ } : { value: "default", warns: true };
  return { title, entries, choices: {}, expected };
}

async function outcomeOf(schema: StandardSchema, createSources: () => Promise<ConfigSource[]>, lastGood: string) {
  const warnings: string[] = [];
  const logger = { ...silent, warn: (_: object, text: string) => void warnings.push(text) };
  try {
    const sources = await createSources();
    await using config = await loadConfig({ schema, sources, lastGood, logger, timeout: "1m" });
    return { current: config.current, warnings };
  } catch (error) {
    return { error: error instanceof ConfigError ? error.message : `unexpected ${error}`, warnings };
  }
}

let keyCount = 0;

/** Runs one generated case, and describes how it has broken the rule, if it has. */
async function check(
  random: SeededRandom,
  carrier: Carrier,
  dir: string,
): Promise<[kind: string, details: string] | undefined> {
  const [first, ...rest] = Object.keys(names)
    .map((name) => [random.next(), name] as const)
    .sort(([a], [b]) => a - b)
    .map(([, name]) => name);
  const path = rest.slice(0, 2 + random.below(2));
  const other = { path: [first!], variable: spell([first!]), text: "other" };
  const paths = [other.path, path, [path[0]!, rest.at(-1)!]];
  const [libraryName, library] = pick(random, Object.entries(libraries));
  const schema = schemaOf(shapeOf(paths), library);
  const defaults = defaultsSource(paths.reduce((tree, at) => withValueAt(tree, at, "default"), {}));
  const { title, entries, choices, expected } = generateCase(random, carrier, path, other);
  const hasForeign = title === "a correct setting" && carrier.naming !== "path" && carrier.naming !== "derived";
  const foreign = hasForeign ? [pick(random, foreignEntries)] : [];
  const deliver = async (supplied: readonly Entry[]) => {
    const [key, place] = [`checker/${++keyCount}`, join(dir, String(keyCount))];
    mkdirSync(place);
    const delivery = { entries: supplied, choices, foreign, client, endpoint: server.endpoint, key, dir: place };
    const lastGood = join(place, "last-good.json");
    const outcome = await outcomeOf(schema, async () => [defaults, await carrier.deliver(delivery)], lastGood);
    return { ...outcome, isSaved: existsSync(lastGood) };
  };
  const outcome = await deliver(entries);
  const fault = (reason: string): [string, string] => [
    `${title}${foreign.map((one) => ` beside ${one.title}`)}: ${reason}`,
    JSON.stringify({ libraryName, entries, choices, outcome }),
  ];
  if ("value" in expected) {
    if (outcome.error !== undefined) return fault("refused");
    const values = [valueAt(outcome.current, path), valueAt(outcome.current, other.path)];
    if (!isDeepStrictEqual(values, [expected.value, other.text])) return fault("wrong value");
    const isWarningWrong = expected.warns !== undefined && expected.warns !== outcome.warnings.length > 0;
    return isWarningWrong ? fault(expected.warns ? "no warning" : "a warning") : undefined;
  }
  if (outcome.error === undefined) return fault(carrier.isLive && outcome.isSaved ? "no error, and saved" : "no error");
  if (outcome.isSaved) return fault("saved");
  const match = expected.error.exec(outcome.error);
  if (match === null) return fault("another error");
  if (match[1] === undefined) return undefined;
  const renamed = await deliver([other, { path, variable: match[1].replace(/^SHOP_/, ""), text: "renamed" }]);
  return valueAt(renamed.current, path) === "renamed" ? undefined : fault("the suggested name does not work");
}

const seed = searchSeed();

for (const [index, [title, carrier]] of Object.entries(carriers).entries()) {
  test(`a supplied setting is used, or is an error: ${title} (seed ${seed})`, async (t) => {
    const [random, dir] = [createRandom(seed + index), tempDir(t)];
    const runs = carrier.runs ?? (carrier.naming === "path" ? 30 : 400);
    const faults = new Map<string, string>();
    for (let run = 0; run < iterations(runs, runs * 30); run++) {
      const fault = await check(random, carrier, dir);
      if (fault !== undefined) faults.set(...fault);
    }
    assert.equal(faults.size, 0, [...faults].map(([kind, details]) => `\n- ${kind}\n    ${details}`).join(""));
  });
}

const schema = z.object({ db: z.object({ host: z.string().default("default") }).prefault({}) });
const shop = (variables: Record<string, string>, choices: SourceChoices = {}) =>
  envSource({ prefix: "SHOP_", variables, ...choices });

async function load(shape: StandardSchema, ...sources: ConfigSource[]): Promise<unknown> {
  await using config = await loadConfig({ schema: shape, sources, logger: silent, timeout: "1m" });
  return config.current;
}

test("the exact name excuses an inexact one only if it takes precedence", async () => {
  const [exact, inexact] = [shop({ SHOP_DB__HOST: "exact" }), shop({ SHOP_DB_HOST: "inexact" })];
  assert.deepEqual(await load(schema, inexact, exact), { db: { host: "exact" } });
  await assert.rejects(load(schema, exact, inexact), /rename it to SHOP_DB__HOST,/);
  const both = shop({ SHOP_DB__HOST: "a", SHOP_DB_HOST: "b" }, { inexactNames: "accept" });
  await assert.rejects(load(schema, both), /conflicts with/);
  assert.throws(() => shop({}, { inexactNames: true as never }), /invalid inexactNames/);
});

test("an inexact name is found in a map, in an open schema and outside ASCII, and may be ambiguous", async () => {
  const tenants = z.object({ tenants: z.record(z.string(), schema) });
  await assert.rejects(load(tenants, shop({ SHOP_TENANTS__A__DB_HOST: "a" })), /to SHOP_TENANTS__A__DB__HOST,/);
  await assert.rejects(load(schema.loose(), shop({ SHOP_DB_HOST: "a" })), /to SHOP_DB__HOST,/);
  const limits = z.object({ limits: z.record(z.string(), z.number()) });
  const known = defaultsSource({ limits: { größe: 1 } });
  await assert.rejects(load(limits, known, shop({ SHOP_LIMITS_größe: "2" })), /to SHOP_LIMITS__größe,/);
  const two = z.object({ a: z.object({ bC: z.string() }), aB: z.object({ c: z.string() }) }).partial();
  await assert.rejects(load(two, shop({ SHOP_A_B_C: "a" }, { inexactNames: "accept" })), /A__B_C or SHOP_A_B__C,/);
});

test("the variables of Kubernetes are no inexact names", async () => {
  const service = z.object({ db: z.object({ service: z.object({ host: z.string() }) }).optional() });
  const variables = { SHOP_DB_PORT: "tcp://10.0.0.1:5432", SHOP_DB_SERVICE_HOST: "10.0.0.1" };
  for (const choices of [{}, { inexactNames: "accept" } as const])
    assert.deepEqual(await load(service, shop(variables, choices)), {});
});

test("a directory in place of a file is an error if the schema needs it", async (t) => {
  const dir = tempDir(t);
  writeFileSync(join(dir, "config.yaml"), "db:\n  host: a\n");
  await assert.rejects(load(schema, fileSource(dir)), /required.* the schema reads.*config\.yaml/);
  mkdirSync(join(dir, "kubernetes.io"));
  assert.deepEqual(Object.keys((await load(z.looseObject({}), fileSource(dir))) as object), ["config.yaml"]);
  mkdirSync(join(dir, "db__host"));
  await assert.rejects(load(schema, fileSource(dir)), /db\.host: it is not a file/);
});

test("settings that the schema does not read never replace the lastGood file", async (t) => {
  const lastGood = join(tempDir(t), "last-good.json");
  const start = (prefix: string, required = true) =>
    loadConfig({ schema, sources: [clusterSource(client, { prefix, required })], lastGood, logger: silent });
  await client.kv.put("config/shop/db/host", "stored");
  await client.kv.put("config/shop/retired", "1");
  await using running = await start("config/shop/");
  await assert.rejects(start("config/"), /required.* the schema reads/);
  await (await start("config/", false)).close();
  await client.kv.delete("config/shop/db/host");
  await waitFor("the deletion is rejected", () => running.rejection !== undefined);
  await using restarted = await start("config/shop/");
  assert.deepEqual([running.current.db.host, restarted.current.db.host], ["stored", "stored"]);
});

test("an instance rejects a release of which its schema reads no setting", async () => {
  const releases = new ConfigReleases(client, "releases/unread");
  await releases.publish({ db: { host: "stored" } });
  await using config = await loadConfig({
    schema,
    sources: [releaseSource(client, "releases/unread")],
    logger: silent,
  });
  await releases.publish({ shop: { db: { host: "nested" } } });
  await waitFor("the release is rejected", () => config.rejection !== undefined);
  assert.equal(config.current.db.host, "stored");
});
