// Generates configurations: a schema in several libraries, a valid value, and the ways in which people write it.
import { type } from "arktype";
import Joi from "joi";
import * as v from "valibot";
import { z } from "zod";
import { z as mini } from "zod/mini";
import { z as z3 } from "zod/v3";
import type { StandardSchema } from "../../../sdk/index.ts";
import { fc } from "../../support/fast-check.ts";

type ScalarKind = "string" | "number" | "boolean";
export type Shape =
  | { readonly kind: ScalarKind }
  | { readonly kind: "list"; readonly item: Shape }
  | { readonly kind: "object"; readonly fields: readonly Field[] };

interface Field {
  readonly name: string;
  readonly shape: Shape;
  readonly isOptional: boolean;
}

/** The variable of each name. */
export const names: Readonly<Record<string, string>> = {
  port: "PORT",
  timeoutMs: "TIMEOUT_MS",
  baseURL: "BASE_URL",
  useSSL: "USE_SSL",
  client_secret: "CLIENT_SECRET",
  DATABASE_URL: "DATABASE_URL",
  "max-age": "MAX_AGE",
  "log.level": "LOG_LEVEL",
  s3Bucket: "S3_BUCKET",
  OAuth2: "OAUTH_2",
};

const scalar = fc.record({ kind: fc.constantFrom<ScalarKind>("string", "number", "boolean") });
const listOf = (item: fc.Arbitrary<Shape>) => fc.record({ kind: fc.constant("list" as const), item });

export function objectShape(depth: number): fc.Arbitrary<Shape> {
  const nested = depth === 0 ? [] : [objectShape(depth - 1), objectShape(depth - 1), listOf(objectShape(0))];
  const shape = fc.oneof(scalar, scalar, scalar, listOf(scalar), ...nested);
  const field = fc.record({ name: fc.constantFrom(...Object.keys(names)), shape, isOptional: fc.boolean() });
  const fields = fc.uniqueArray(field, { selector: ({ name }) => name, minLength: 1, maxLength: 4 });
  return fields.map((list) => ({ kind: "object", fields: list }));
}

/** The constructors of a library, whose own types would differ for every generated schema. */
interface Library extends Record<ScalarKind, () => unknown> {
  array(item: never): unknown;
  object(fields: never): unknown;
  optional(schema: never): unknown;
  required?(schema: never): unknown;
  finish?(schema: StandardSchema): StandardSchema;
}

/** Leaves only `validate`, which is all that Standard Schema requires. */
const withoutTypes = (schema: StandardSchema): StandardSchema => ({
  "~standard": { version: 1, vendor: "test", validate: schema["~standard"].validate },
});

const dropEmpty = (value: unknown): unknown => (value === "" ? undefined : value);
const countIssues = ({ error }: { error: { issues: readonly unknown[] } }): number => -error.issues.length;

/** Both majors have these functions, but their types differ. */
const zodStyles = (title: string, zod: typeof z): Record<string, Library> => ({
  [title]: zod,
  [`${title} that accepts anything`]: {
    ...zod,
    string: zod.coerce.string,
    number: () => zod.number().catch(-7),
    boolean: zod.coerce.boolean,
    array: (item: z.ZodType) => zod.array(item).catch([]),
  },
  [`${title} with callbacks and unions`]: {
    ...zod,
    number: () => zod.number().readonly().catch(countIssues),
    boolean: () => zod.lazy(() => zod.coerce.boolean().refine(() => true)),
    object: (fields: z.ZodRawShape) => zod.union([zod.object({ other: zod.number() }), zod.object(fields)]),
  },
  [`${title} with preprocessors`]: {
    ...zod,
    number: () => zod.preprocess(dropEmpty, zod.number().catch(-7)),
    boolean: () => zod.preprocess(dropEmpty, zod.coerce.boolean()),
    array: (item: z.ZodType) => zod.preprocess((value) => value ?? [], zod.array(item).catch([])),
  },
});

export const libraries: Readonly<Record<string, Library>> = {
  ...zodStyles("zod", z),
  ...zodStyles("zod 3", z3 as unknown as typeof z),
  "zod/mini that accepts anything": {
    array: mini.array,
    object: mini.object,
    optional: mini.optional,
    string: mini.coerce.string,
    number: () => mini.catch(mini.number(), -7),
    boolean: mini.coerce.boolean,
  },
  "a library that declares no types": { ...z3, finish: withoutTypes },
  Valibot: v,
  "Valibot with fallbacks and unions": {
    ...v,
    number: () => v.lazy(() => v.fallback(v.number(), -7)),
    object: (fields: v.ObjectEntries) => v.union([v.object({ other: v.number() }), v.object(fields)]),
  },
  ArkType: {
    string: () => type.string,
    number: () => type.number,
    boolean: () => type.boolean,
    array: (item: type.Any) => item.array(),
    object: (fields: object) => type.raw(fields).onUndeclaredKey("delete"),
    optional: (schema: type.Any) => schema.optional(),
  },
  Joi: {
    string: () => Joi.string().allow(""),
    number: () => Joi.number(),
    boolean: () => Joi.boolean(),
    array: (item: Joi.Schema) => Joi.array().items(item),
    object: (fields: Joi.SchemaMap) => Joi.object(fields).prefs({ stripUnknown: true }),
    optional: (schema: Joi.Schema) => schema,
    required: (schema: Joi.Schema) => schema.required(),
  },
};

/** Builds a union of objects with the given fields. Their field `kind` is `k0`, `k1` and so on. */
type TaggedUnion = (branches: readonly Record<string, never>[]) => unknown;

const zodUnion =
  (zod: typeof z): TaggedUnion =>
  (branches) => {
    const objects = branches.map((fields, at) => zod.object({ ...fields, kind: zod.literal(`k${at}`) }));
    return zod.discriminatedUnion("kind", objects as never);
  };

/** By the name of a library. */
export const taggedUnions: Readonly<Record<string, TaggedUnion>> = {
  "zod that accepts anything": zodUnion(z),
  "zod 3 that accepts anything": zodUnion(z3 as unknown as typeof z),
  Valibot: (branches) =>
    v.variant(
      "kind",
      branches.map((fields, at) => v.object({ ...fields, kind: v.literal(`k${at}`) })),
    ),
};

export function schemaOf(shape: Shape, library: Library): StandardSchema {
  const schema = partOf(shape, library);
  return library.finish?.(schema) ?? schema;
}

function partOf(shape: Shape, library: Library): StandardSchema {
  if (shape.kind === "list") return library.array(partOf(shape.item, library) as never) as StandardSchema;
  if (shape.kind !== "object") return library[shape.kind]() as StandardSchema;
  const fields = shape.fields.map(({ name, shape: inner, isOptional }) => {
    const schema = partOf(inner, library) as never;
    return [name, isOptional ? library.optional(schema) : (library.required?.(schema) ?? schema)];
  });
  return library.object(Object.fromEntries(fields) as never) as StandardSchema;
}

export type Choose = <T>(choices: readonly T[]) => T;

/** A value, as it is written in a key or variable, and in YAML. */
export interface Written {
  readonly value: unknown;
  readonly text: string;
  readonly yaml: string;
}

const words = ["soon", "483920", "007", "1.10", "1e5", "true", "False", "no", "null", "12345678901234567890"];
const phrases = ["", " padded ", "a,b", "a: b", '{"a":1}', "[1]", "[x"];
const spellings = {
  number: ["0", "1", "8080", "-1.5", "1.0", "0.50", "19.90", "1e6", "+5", ".5", "010"],
  boolean: ["true", "True", "1", "yes", "ON", "false", "False", "0", "no", "off"],
};

function write(shape: Shape, choose: Choose, isItem = false): Written {
  if (shape.kind === "object") {
    const fields = shape.fields.map(({ name, shape: inner }) => ({ name, ...write(inner, choose) }));
    const value = Object.fromEntries(fields.map((field) => [field.name, field.value]));
    const lines = fields.map(({ name, yaml }) => `${name}: ${yaml}`);
    return { value, text: JSON.stringify(value), yaml: `{ ${lines.join(", ")} }` };
  }
  if (shape.kind === "list") {
    const items = Array.from({ length: choose([0, 1, 2, 3]) }, () => write(shape.item, choose, true));
    const value = items.map((item) => item.value);
    const joined = shape.item.kind === "object" ? [] : [items.map(({ text }) => text).join(choose([",", ", "]))];
    return { value, text: choose([...joined, JSON.stringify(value)]), yaml: `[${items.map(({ yaml }) => yaml)}]` };
  }
  if (shape.kind === "string") {
    const text = choose(isItem ? words : [...words, ...phrases]);
    return { value: text, text, yaml: words.includes(text) && text !== "null" ? text : JSON.stringify(text) };
  }
  const text = choose(spellings[shape.kind]);
  return { value: shape.kind === "number" ? Number(text) : /^(t|1|y|on)/i.test(text), text, yaml: text };
}

export interface Setting extends Written {
  readonly path: readonly string[];
}

/** Returns a value for every setting of the shape. */
export const settingsOf = (shape: Shape, choose: Choose, path: readonly string[] = []): Setting[] =>
  shape.kind === "object"
    ? shape.fields.flatMap((field) => settingsOf(field.shape, choose, [...path, field.name]))
    : [{ path, ...write(shape, choose) }];
