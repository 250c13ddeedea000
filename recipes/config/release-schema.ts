// JSON Schemas of applications: exported by each instance, and checked by the publisher before it writes a release.
import { isDeepStrictEqual } from "node:util";
import { runInNewContext } from "node:vm";
import type { OutputUnit, Schema } from "@cfworker/json-schema";
import type { StandardSchema } from "../../sdk/index.ts";
import { reasonOf } from "../errors.ts";
import type { SourceProblem } from "./config-sources.ts";
import {
  type ConfigTree,
  findPaths,
  isTree,
  mergeTrees,
  type Path,
  type PathPatterns,
  valueAt,
  withValueAt,
} from "./config-tree.ts";
import type { Requirements } from "./release-layout.ts";

/** The part of Standard JSON Schema (https://standardschema.dev/json-schema) that is used. */
interface JsonSchemaExport {
  readonly jsonSchema?: { input(options: { target: string; libraryOptions: object }): object };
}

const exported = new WeakMap<StandardSchema, object>();

/** Returns the JSON Schema of the schema's input, or `undefined` if its library has no export. The library may throw. */
export function exportJsonSchema(schema: StandardSchema): object | undefined {
  // Zod and Valibot then accept anything for types that JSON Schema cannot express, instead of throwing.
  const libraryOptions = { unrepresentable: "any", errorMode: "ignore", override: loosenZodExport };
  const { jsonSchema } = schema["~standard"] as JsonSchemaExport;
  const result =
    exported.get(schema) ?? withoutDefaults(jsonSchema?.input({ target: "draft-2020-12", libraryOptions }));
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
      readonly check?: string;
      readonly checks?: readonly ZodInternals[];
      readonly pattern?: RegExp;
      readonly in?: ZodInternals;
    };
  };
}

/** Removes the rules by which zod's export rejects values that zod accepts. Only the instances check these. */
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

/** A schema comes from an application, and its patterns may backtrack without end. */
const maxValidationMs = 5000;

/**
 * Returns why an application would reject `values`. The values at `unknown` and those that its other sources supply
 * are not known here, so they are assumed to be valid.
 */
export async function checkJsonSchema(
  { jsonSchema, below, above }: Requirements,
  values: ConfigTree,
  unknown: readonly Path[],
  secrets: PathPatterns,
): Promise<readonly SourceProblem[]> {
  if (jsonSchema === undefined) return [];
  const { Validator } = await import("@cfworker/json-schema");
  const isVisible = (path: Path): boolean =>
    valueAt(values, path) === undefined &&
    path.every((_, depth) => [undefined, true].includes(isObjectAt(values, path.slice(0, depth))));
  const supplied = [...below.filter(isVisible), ...above];
  const merged = supplied.reduce((tree, path) => withValueAt(tree, path, null), values);
  const validate = (): OutputUnit[] => {
    const root = JSON.parse(JSON.stringify(jsonSchema), dropForeignPatterns) as Schema;
    const relaxed = { ...relax(root, [...supplied, ...unknown], root), $defs: root["$defs"] };
    return new Validator(JSON.parse(JSON.stringify(relaxed)) as Schema, "2020-12", false).validate(merged).errors;
  };
  try {
    const errors = runInNewContext("validate()", { validate }, { timeout: maxValidationMs }) as OutputUnit[];
    return problemsOf(errors, secrets);
  } catch (error) {
    return [{ path: [], message: `failed to evaluate the registered schema: ${reasonOf(error).split("\n")[0]}` }];
  }
}

function isObjectAt(values: ConfigTree, path: Path): boolean | undefined {
  const value = valueAt(values, path);
  return value === undefined ? undefined : isTree(value);
}

/** The validator compiles patterns with the flag `u`, which rejects escapes that are common without it, such as `\_`. */
function dropForeignPatterns(name: string, value: unknown): unknown {
  if (name !== "pattern" || typeof value !== "string") return value;
  try {
    return new RegExp(value, "u") && value;
  } catch {
    // The instances still check it.
    return undefined;
  }
}

/** Returns a schema that accepts any value at `paths`. Filtering the errors instead would fail for unions. */
function relax(schema: Schema, paths: readonly Path[], root: Schema): Schema {
  if (paths.length === 0 || !isTree(schema)) return schema;
  if (paths.some((path) => path.length === 0)) return {};
  const { $ref, oneOf, anyOf, allOf = [], ...own } = schema as Schema;
  const target = $ref?.startsWith("#") ? (valueAt(root, parsePointer($ref)) as Schema | undefined) : undefined;
  // A branch that depends on an unknown value can no longer be excluded, so `oneOf` becomes `anyOf`.
  const unions = [oneOf, anyOf].flatMap((union) => (union ? { anyOf: union.map((s) => relax(s, paths, root)) } : []));
  const parts = [...allOf, ...(target === undefined ? [] : [target])].map((part) => relax(part, paths, root));
  const result: Schema = { ...own, allOf: [...parts, ...unions], ...(target === undefined && $ref && { $ref }) };
  // Conditions could test an unknown value.
  for (const keyword of ["if", "not", "uniqueItems", "contains", "patternProperties"]) delete result[keyword];
  if (own.patternProperties !== undefined) delete result.additionalProperties;
  for (const name of new Set(paths.map((path) => path[0]!))) {
    const rest = paths.filter((path) => path[0] === name).map((path) => path.slice(1));
    const property = valueAt(own.properties, [name]) ?? result.additionalProperties ?? {};
    result.properties = { ...result.properties, [name]: relax(property as Schema, rest, root) };
    if (!/^\d{1,4}$/.test(name) || (own.items ?? own.prefixItems) === undefined) continue;
    const items = [...((result.prefixItems ?? []) as Schema[])];
    while (items.length <= Number(name)) items.push((own.items ?? {}) as Schema);
    result.prefixItems = items.map((item, index) => (index === Number(name) ? relax(item, rest, root) : item));
  }
  return result;
}

const parsePointer = (pointer: string): Path =>
  pointer
    .split("/")
    .slice(1)
    .map((name) => decodeURIComponent(name).replaceAll("~1", "/").replaceAll("~0", "~"));

/** Keywords whose errors only announce the errors of their subschemas. */
const wrappers = /^(\$ref|allOf|anyOf|if|properties|patternProperties|additionalProperties|items|prefixItems)$/;
const maxProblems = 20;

function problemsOf(errors: readonly OutputUnit[], secrets: PathPatterns): readonly SourceProblem[] {
  const isWrapper = ({ keyword, error }: OutputUnit): boolean =>
    wrappers.test(keyword) || error.includes("(0 matches)");
  const causes = errors.filter((error) => !isWrapper(error));
  const problems = (causes.length > 0 ? causes : errors).map(({ keyword, instanceLocation, error }): SourceProblem => {
    const path = parsePointer(instanceLocation);
    const missing = keyword === "required" ? /"(.*)"\.$/s.exec(error)?.[1] : undefined;
    if (missing !== undefined) return { path: [...path, missing], message: "required" };
    // The validator's messages quote numbers and lengths.
    if (secrets.has(path)) return { path, message: `invalid value (${keyword})` };
    if (keyword === "false") return { path, message: "not allowed" };
    const type = /^Instance type "(\w+)" is invalid. Expected (.*)\.$/.exec(error);
    const message = type
      ? `expected ${type[2]!.replaceAll('"', "")}, got ${type[1]}`
      : error.replace(/^Instance |\.$/g, "");
    return { path, message };
  });
  const isFirst = (problem: SourceProblem, index: number, all: readonly SourceProblem[]): boolean =>
    all.findIndex((other) => isDeepStrictEqual(other, problem)) === index;
  return problems.slice(0, maxProblems).filter(isFirst);
}
