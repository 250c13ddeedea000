// Exports an application's JSON Schema, which publishers check a release against before they write it.
import type { SchemaObject as Schema } from "@cfworker/json-schema";
import type { StandardSchema } from "../../../sdk/index.ts";
import { type ConfigTree, findPaths, isTree, mergeTrees, type Path } from "../../config/config-tree.ts";
import { jsonSchemaOf } from "../../config/json-schema.ts";

const exported = new WeakMap<StandardSchema, object>();

/** Returns the JSON Schema of the schema's input, or `undefined` if its library has no export. The library may throw. */
export function exportJsonSchema(schema: StandardSchema): object | undefined {
  const result = exported.get(schema) ?? withoutDefaults(jsonSchemaOf(schema, loosenZodExport));
  if (result !== undefined) exported.set(schema, result);
  return result;
}

/** Keywords whose members are names, not keywords. */
const schemaMaps = /^(properties|patternProperties|dependentSchemas|dependentRequired|\$defs|definitions)$/;

/** Validation ignores default values, and one may be a secret from the environment. */
function withoutDefaults<T>(schema: T, isMap = false): T {
  if (Array.isArray(schema)) return schema.map((item) => withoutDefaults(item)) as T;
  if (!isTree(schema)) return schema;
  const entries = Object.entries(schema).flatMap(([name, value]) => {
    if (isMap) return [[name, withoutDefaults(value)]];
    if (name === "default") return [];
    return [[name, name === "const" || name === "enum" ? value : withoutDefaults(value, schemaMaps.test(name))]];
  });
  return Object.fromEntries(entries) as T;
}

interface ZodInternals {
  readonly _zod?: {
    readonly def?: {
      readonly type?: string;
      readonly in?: ZodInternals;
      readonly check?: string;
      readonly checks?: readonly ZodInternals[];
      readonly pattern?: RegExp;
    };
  };
}

/**
 * zod's JSON Schema can be stricter than zod itself, for example after a transform. Drops those rules; instances still
 * validate with zod.
 */
function loosenZodExport({ zodSchema, jsonSchema }: { readonly zodSchema: unknown; jsonSchema: Schema }): void {
  const def = (zodSchema as ZodInternals)._zod?.def;
  if (def === undefined) return;
  const parts = [def, ...(def.checks ?? []).map((check) => check._zod?.def)];
  const drop = (...keywords: readonly string[]): void => {
    for (const keyword of keywords) delete jsonSchema[keyword];
  };
  // The rules of `preprocess`, `trim` and `toLowerCase` apply to the converted value.
  if (def.in?._zod?.def?.type === "transform") drop(...Object.keys(jsonSchema));
  if (parts.some((part) => part?.check === "overwrite")) drop("pattern", "allOf", "format", "minLength", "maxLength");
  // A pattern loses its flags, so `/^eu-/i` would reject "EU-west".
  if (parts.some((part) => /[ims]/.test(part?.pattern?.flags ?? ""))) drop("pattern", "allOf");
  // Zod checks these two with `new URL`, which accepts more than RFC 3986 and the exported pattern do.
  if (jsonSchema.format === "ipv6") drop("pattern");
  if (jsonSchema.format === "uri") jsonSchema.pattern ??= "^\\s*[A-Za-z][A-Za-z0-9+.-]*:";
  // The pattern is what zod checks; the validator's definition of the format may differ.
  if (jsonSchema.pattern !== undefined) drop("format");
}

/** Returns the paths that the trees set. An array counts as one value, because merging replaces it. */
export const pathsSetBy = (trees: readonly ConfigTree[]): readonly Path[] =>
  findPaths(mergeTrees(trees), (value) => !isTree(value) || Object.keys(value).length === 0);
