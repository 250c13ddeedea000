// What a schema expects at each path. These are only hints: `validate` decides whether a configuration is valid.
import { isDeepStrictEqual } from "node:util";
import type { Schema } from "@cfworker/json-schema";
import type { StandardSchema } from "../../sdk/index.ts";
import { isTypo } from "../../sdk/internal/options.ts";
import { validate } from "../../sdk/internal.ts";
import { isTree, type Path, valueAt } from "./config-tree.ts";
import { branchesOf, childrenOf, isZodPreprocessor, jsonSchemaOf } from "./json-schema.ts";

/** Describes the schema's input as JSON Schema, as far as its library allows. */
export function hintsOf(schema: StandardSchema): Schema {
  const preprocessors: unknown[] = [];
  try {
    const exported = jsonSchemaOf(schema, ({ zodSchema, jsonSchema }) => {
      // The export keeps only JSON, so it refers to the preprocessor by its index.
      if (isZodPreprocessor(zodSchema)) jsonSchema["preprocessor"] = preprocessors.push(zodSchema) - 1;
    });
    if (exported !== undefined) return { ...exported, preprocessors };
    return schema["~standard"].vendor === "valibot" ? describeValibot(schema) : {};
  } catch {
    // The library cannot export this schema. Its reads and issues still guide the binding.
    return {};
  }
}

/** Valibot's own export is a separate package, but its schemas are plain objects with public properties. */
function describeValibot(schema: object): Schema {
  const { type = "", literal } = schema as { type?: string; literal?: unknown };
  const { options, items } = schema as Record<string, object[]>;
  const { wrapped, entries, key = {}, value, item, rest } = schema as Record<string, object>;
  const each = (schemas: readonly object[] = []): Schema[] => schemas.map(describeValibot);
  if (/^(string|number|boolean|null)$/.test(type)) return { type } as Schema;
  if (/^(literal|picklist|enum)$/.test(type)) return { enum: options ?? [literal] };
  if (options) return { anyOf: each(options) };
  if (wrapped) return { anyOf: each(/^null/.test(type) ? [wrapped, { type: "null" }] : [wrapped]) };
  if (item ?? items) return { type: "array", prefixItems: each(items), items: describeValibot(item ?? rest ?? {}) };
  if (!entries && type !== "record") return {};
  const properties = Object.entries(entries ?? {}).map(([name, inner]) => [name, describeValibot(inner)]);
  const propertyNames = describeValibot(key);
  const additionalProperties = !/^(strict_)?object$/.test(type) && describeValibot(value ?? rest ?? {});
  return { type: "object", properties: Object.fromEntries(properties), additionalProperties, propertyNames };
}

/** Removes what a variable's name cannot express: case and punctuation. */
const fold = (name: string): string => name.toLowerCase().replace(/[^\p{L}\p{N}]/gu, "");

/** A set of names that can be searched regardless of case and punctuation. */
class Names extends Set<string> {
  readonly #byFolded = new Map<string, readonly string[]>();

  override add(name: string): this {
    if (!this.has(name)) this.#byFolded.set(fold(name), [...(this.matching(name) ?? []), name]);
    return super.add(name);
  }

  matching(name: string): readonly string[] | undefined {
    return this.#byFolded.get(fold(name));
  }
}

function fits(value: unknown, schema: Schema): boolean {
  const choices = "const" in schema ? [schema.const] : schema.enum;
  const type = value === null ? "null" : Array.isArray(value) ? "array" : typeof value;
  return choices?.includes(value) ?? String(schema.type).replace("integer", "number").includes(type);
}

/** Passes a copy, because a preprocessor may change its input. */
const outputOf = async (schema: StandardSchema, input: unknown) => validate(schema, structuredClone(input));

const typeKeywords = ["type", "const", "enum", "$ref", "allOf", "anyOf", "oneOf"];

/** One path of a configuration, during one binding. */
export class SchemaNode {
  readonly path: Path;
  /** The nodes from the root to this one. */
  readonly lineage: readonly SchemaNode[];
  /** The properties in the JSON Schema, and the names that the validator has read. */
  readonly declared = new Names();
  /** The names that the sources have, apart from variables. */
  readonly supplied = new Names();
  readonly #root: Schema;
  readonly #branches: readonly Schema[];
  readonly #children = new Map<string, SchemaNode>();
  #isRead = false;
  #isListed = false;

  constructor(root: Schema, schemas: readonly unknown[] = [root], path: Path = [], above: readonly SchemaNode[] = []) {
    this.path = path;
    this.lineage = [...above, this];
    this.#root = root;
    this.#branches = branchesOf(schemas, root);
    for (const { properties = {}, propertyNames } of this.#branches) {
      for (const name of [...Object.keys(properties), ...(propertyNames?.enum ?? [])]) this.declared.add(String(name));
    }
  }

  child(name: string): SchemaNode {
    if (!this.#children.has(name)) {
      const schemas = this.#branches.flatMap((schema) => childrenOf(schema, name, fits([], schema)));
      this.#children.set(name, new SchemaNode(this.#root, schemas, [...this.path, name], this.lineage));
    }
    return this.#children.get(name)!;
  }

  /** Returns the names that a part of a variable may mean. The array is replaced whenever they change. */
  matching(part: string): readonly string[] | undefined {
    return this.declared.matching(part) ?? this.supplied.matching(part);
  }

  /** Whether the JSON Schema has an entry for this path. */
  get isDescribed(): boolean {
    return this.#branches.length > 0;
  }

  get isUnion(): boolean {
    return this.#branches.filter(({ properties }) => properties).length > 1;
  }

  get preprocessor(): StandardSchema | undefined {
    return this.#branches.map((schema) => this.#root["preprocessors"]?.[schema["preprocessor"]]).find(Boolean);
  }

  /** Returns the readings to try, best first. A coercing schema would accept one of the wrong type. */
  async select(readings: readonly unknown[], isDocument = false): Promise<readonly unknown[]> {
    const fitting = readings.filter((reading) => this.#branches.some((schema) => fits(reading, schema)));
    // A refinement that rejects null must not get "null" instead.
    if (fitting[0] === null) return [null];
    // A schema may replace a document's null, although its types exclude it.
    if (isDocument && readings[0] === null) return [null, ...(await this.select(readings.slice(1)))];
    const preprocessor = this.preprocessor;
    if (preprocessor !== undefined) {
      // The types describe its output. It usually expects text, unless it returns the typed value unchanged.
      const typed = typeof fitting[0] === "boolean" ? fitting[0] : readings[0];
      const output = await outputOf(preprocessor, typed).catch(() => undefined);
      const first = isDeepStrictEqual(output, typed) ? [typed] : [];
      return [...new Set([...first, ...readings.filter((reading) => typeof reading === "string"), ...readings])];
    }
    const isTyped = this.isDescribed && this.#branches.every((schema) => typeKeywords.some((word) => word in schema));
    if (!isTyped) return [...new Set([...fitting, ...readings])];
    if (fitting.length > 0) return fitting;
    // The schema may convert text itself.
    return readings.filter((reading, index) => index === 0 || typeof reading === "string");
  }

  /** Returns a copy of `value` that records which names the validator reads. */
  observe(value: unknown): unknown {
    if (Array.isArray(value)) return value.map((item, index) => this.child(String(index)).observe(item));
    if (!isTree(value)) return value;
    const entries = Object.entries(value).map(([name, inner]) => [name, this.child(name).observe(inner)]);
    let isListed = false;
    const record = (name: string | symbol): string | symbol => {
      // After listing an object, a validator reads all of its names, declared or not.
      if (typeof name === "symbol" || name === "then" || name in (isListed ? value : {})) return name;
      this.declared.add(name);
      this.#isRead = true;
      return name;
    };
    return new Proxy(Object.fromEntries(entries), {
      get: (target, name) => target[record(name)],
      has: (target, name) => record(name) in target,
      ownKeys: (target) => {
        isListed = this.#isListed = true;
        return Reflect.ownKeys(target);
      },
    });
  }

  /** Whether the schema is known to have no use for `name`. */
  ignores(name: string, output: unknown): boolean {
    if (this.declared.has(name) || this.child(name).isDescribed) return false;
    // A hand-written schema may check a few names and return all of its input.
    if (this.#isRead && !this.#isListed && valueAt(output, [...this.path, name]) === undefined) return true;
    return this.#branches.some(({ properties }) => properties) && !this.lineage.some((node) => node.preprocessor);
  }

  /** Returns the declared path that `name` probably means. It may be several names with the wrong separator. */
  nearest(name: string): Path | undefined {
    const [folded, names] = [fold(name), [...this.declared].filter((other) => fold(other) !== "")];
    const meant = this.declared.matching(name)?.[0] ?? names.find((other) => isTypo(folded, fold(other)));
    if (meant !== undefined) return [...this.path, meant];
    const parents = names.filter((other) => folded.startsWith(fold(other)));
    return parents.map((parent) => this.child(parent).nearest(folded.slice(fold(parent).length))).find(Boolean);
  }
}
