// Evaluates a registered JSON Schema. The time that this takes depends on the schema, so only `schema-threads.ts` may
// run it. It imports nothing from the SDK, so that a thread starts quickly.
import { isDeepStrictEqual } from "node:util";
import { type OutputUnit, type SchemaObject as Schema, Validator } from "@cfworker/json-schema";
import { type ConfigTree, isTree, type Path, valueAt, withValueAt } from "../../config/config-tree.ts";
import { branchesOf, childrenOf, compilePattern, parsePointer } from "../../config/json-schema.ts";
import type { Requirements } from "./release-layout.ts";

export interface SchemaProblem {
  readonly path: Path;
  readonly message: string;
  /** Set if the message may quote a number or a length. */
  readonly keyword?: string;
}

export interface SchemaVerdict {
  /** Why the application would reject the values. */
  readonly problems: readonly SchemaProblem[];
  /** The outermost paths that the schema does not describe. */
  readonly unknownKeys: readonly Path[];
  /** The `additions` that the schema lists as properties. */
  readonly namedKeys?: readonly Path[];
}

export interface SchemaJob {
  readonly schemas: readonly Requirements[];
  readonly values: ConfigTree;
  /** Paths whose values are not known here. */
  readonly opaque: readonly Path[];
  /** Paths to look up in the schema. */
  readonly additions?: readonly Path[];
}

/** The values at `opaque`, and those that the application's other sources supply, are assumed to be valid. */
export function checkSchema({ jsonSchema, below, above }: Requirements, job: SchemaJob): SchemaVerdict {
  const { values, opaque, additions = [] } = job;
  try {
    const supplied = [...below.filter((path) => !isOverridden(values, path)), ...above];
    const merged = supplied.reduce((tree, path) => withValueAt(tree, path, null), values);
    const root = JSON.parse(JSON.stringify(jsonSchema), dropForeignPatterns) as Schema;
    const relaxed = { ...relax(root, [...supplied, ...opaque], root), $defs: root["$defs"] };
    const validator = new Validator(JSON.parse(JSON.stringify(relaxed)) as Schema, { shortCircuit: false });
    const { errors } = validator.validate(merged);
    const visible = opaque.reduce((tree, path) => withValueAt(tree, path, null), values);
    const namedKeys = additions.filter((path) => isNamed(path, [root], root));
    return { problems: problemsOf(errors), unknownKeys: unknownKeysOf(visible, [root], root, []), namedKeys };
  } catch (error) {
    const message = `failed to evaluate the registered schema: ${(error as Error).message.split("\n")[0]}`;
    return { problems: [{ path: [], message }], unknownKeys: [] };
  }
}

/** Returns whether the last name of the path is a listed property. A map accepts any name, including a misspelled one. */
function isNamed([name = "", ...rest]: Path, schemas: readonly unknown[], root: Schema): boolean {
  const branches = branchesOf(schemas, root);
  if (rest.length === 0) return branches.some(({ properties }) => valueAt(properties, [name]) !== undefined);
  const children = branches.flatMap((schema) => childrenOf(schema, name, false));
  return isNamed(rest, children, root);
}

/** Returns the keys below `value` that none of `schemas` describes. A schema that lists no properties describes all. */
function unknownKeysOf(value: unknown, schemas: readonly unknown[], root: Schema, at: Path): Path[] {
  if (!isTree(value) && !Array.isArray(value)) return [];
  const branches = branchesOf(schemas, root);
  const isClosed = isTree(value) && branches.some(({ properties }) => properties !== undefined);
  return Object.entries(value).flatMap(([name, inner]) => {
    const children = branches.flatMap((schema) => childrenOf(schema, name, Array.isArray(value)));
    if (children.length === 0) return isClosed ? [[...at, name]] : [];
    return unknownKeysOf(inner, children, root, [...at, name]);
  });
}

/** Returns whether `values` hides what a lower source has at `path`: it sets the path, or replaces one of its parents. */
function isOverridden(values: ConfigTree, path: Path): boolean {
  if (valueAt(values, path) !== undefined) return true;
  const parents = path.map((_, depth) => valueAt(values, path.slice(0, depth)));
  return parents.some((parent) => parent !== undefined && !isTree(parent));
}

/** The instances still check such a pattern with their own schema. */
const dropForeignPatterns = (name: string, value: unknown): unknown =>
  name === "pattern" && typeof value === "string" && compilePattern(value) === undefined ? undefined : value;

/** Returns a schema that accepts any value at `paths`. Filtering the errors instead would fail for unions. */
function relax(schema: Schema, paths: readonly Path[], root: Schema): Schema {
  if (paths.length === 0 || !isTree(schema)) return schema;
  if (paths.some((path) => path.length === 0)) return {};
  const { $ref, oneOf, anyOf, allOf = [], ...own } = schema as Schema;
  const target = $ref?.startsWith("#") ? (valueAt(root, parsePointer($ref)) as Schema | undefined) : undefined;
  const relaxPart = (part: unknown): Schema => relax(part as Schema, paths, root);
  // A branch that depends on an unknown value can no longer be excluded, so `oneOf` becomes `anyOf`.
  const unions = [oneOf, anyOf].flatMap((union) => (union ? { anyOf: union.map(relaxPart) } : []));
  const parts = [...allOf, ...(target === undefined ? [] : [target])].map(relaxPart);
  const result: Schema = { ...own, allOf: [...parts, ...unions], ...(target === undefined && $ref && { $ref }) };
  // These keywords could depend on a value that only the instances know, so the publisher cannot evaluate them.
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

/** Keywords whose errors only announce the errors of their subschemas. */
const wrappers = /^(\$ref|allOf|anyOf|if|properties|patternProperties|additionalProperties|items|prefixItems)$/;
const maxProblems = 20;

function problemsOf(errors: readonly OutputUnit[]): readonly SchemaProblem[] {
  const isWrapper = ({ keyword, error }: OutputUnit): boolean =>
    wrappers.test(keyword) || error.includes("(0 matches)");
  const causes = errors.filter((error) => !isWrapper(error));
  const problems = (causes.length > 0 ? causes : errors).map(({ keyword, instanceLocation, error }): SchemaProblem => {
    const path = parsePointer(instanceLocation);
    const missing = keyword === "required" ? /"(.*)"\.$/s.exec(error)?.[1] : undefined;
    if (missing !== undefined) return { path: [...path, missing], message: "required" };
    if (keyword === "false") return { path, message: "not allowed" };
    const type = /^Instance type "(\w+)" is invalid. Expected (.*)\.$/.exec(error);
    const message = type
      ? `expected ${type[2]!.replaceAll('"', "")}, got ${type[1]}`
      : error.replace(/^Instance |\.$/g, "");
    return { path, message, keyword };
  });
  const isFirst = (problem: SchemaProblem, index: number, all: readonly SchemaProblem[]): boolean =>
    all.findIndex((other) => isDeepStrictEqual(other, problem)) === index;
  return problems.slice(0, maxProblems).filter(isFirst);
}
