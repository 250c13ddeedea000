// What a schema expects at each path. These are only hints: `validate` decides whether a configuration is valid.
import { isDeepStrictEqual } from "node:util";
import type { SchemaObject as Schema } from "@cfworker/json-schema";
import { isTypo } from "../../sdk/internal/options.ts";
import { isTree, type Path, valueAt } from "./config-tree.ts";
import { fold } from "./config-variables.ts";
import { branchesOf, childrenOf } from "./json-schema.ts";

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

const constantsOf = (schema: Schema): readonly unknown[] | undefined =>
  "const" in schema ? [schema.const] : schema.enum;

function fits(value: unknown, schema: Schema): boolean {
  const type = value === null ? "null" : Array.isArray(value) ? "array" : typeof value;
  return constantsOf(schema)?.includes(value) ?? String(schema.type).replace("integer", "number").includes(type);
}

type Preprocessor = (input: unknown, context: object) => unknown;

/** Returns `undefined` if the preprocessor throws. It gets a copy, because it may change its input. */
async function outputOf(preprocess: Preprocessor, input: unknown): Promise<unknown> {
  try {
    return await preprocess(structuredClone(input), { issues: [], addIssue() {} });
  } catch {
    // The validation reports the error if this reading is tried.
    return undefined;
  }
}

const referenceKeywords = ["$ref", "allOf", "anyOf", "oneOf"];
const typeKeywords = ["type", "const", "enum", ...referenceKeywords];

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
  /** The branches that give the types of the children. */
  #selected: readonly Schema[];
  readonly #children = new Map<string, SchemaNode>();
  #isRead = false;
  #isListed = false;

  constructor(root: Schema, schemas: readonly unknown[] = [root], path: Path = [], above: readonly SchemaNode[] = []) {
    this.path = path;
    this.lineage = [...above, this];
    this.#root = root;
    this.#branches = branchesOf(schemas, root);
    this.#selected = this.#branches;
    for (const { properties = {}, propertyNames } of this.#branches) {
      const listed = branchesOf([propertyNames], root).flatMap((schema) => constantsOf(schema) ?? []);
      for (const name of [...Object.keys(properties), ...listed]) this.declared.add(String(name));
    }
  }

  /** Deselects the branches of a union that the tags in `value` rule out, and returns whether there were any. */
  narrow(value: unknown): boolean {
    const tags = Object.entries(isTree(value) ? value : {}).filter(([, tag]) => typeof tag !== "object");
    const selected = this.#selected.filter(({ properties }) =>
      tags.every(([name, tag]) => !this.#isOtherConstant(valueAt(properties, [name]), tag)),
    );
    // If no branch is left, the schema may convert the tag.
    if (selected.length === this.#selected.length || !selected.some(({ properties }) => properties)) return false;
    this.#selected = selected;
    this.#children.clear();
    return true;
  }

  #isOtherConstant(schema: unknown, tag: unknown): boolean {
    const leaves = branchesOf([schema], this.#root).filter((part) => !referenceKeywords.some((word) => word in part));
    const constants = leaves.length === 1 ? constantsOf(leaves[0]!) : undefined;
    // The tag may not have its final reading yet.
    return constants?.length === 1 && String(constants[0]) !== String(tag);
  }

  child(name: string): SchemaNode {
    if (!this.#children.has(name)) {
      // A setting of another branch keeps its names, which `secrets` may list.
      const isSelected = this.#selected.some(({ properties }) => valueAt(properties, [name]) !== undefined);
      const branches = isSelected ? this.#selected : this.#branches;
      const schemas = branches.flatMap((schema) => childrenOf(schema, name, fits([], schema)));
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

  get preprocessor(): Preprocessor | undefined {
    return this.#branches.map((schema) => schema["preprocess"]).find(Boolean);
  }

  /** Returns the readings to try, best first. A coercing schema would accept one of the wrong type. */
  async select(readings: readonly unknown[]): Promise<readonly unknown[]> {
    const fitting = readings.filter((reading) => this.#branches.some((schema) => fits(reading, schema)));
    // A refinement that rejects null must not get "null" instead.
    if (fitting[0] === null) return [null];
    const isTyped = this.isDescribed && this.#branches.every((schema) => typeKeywords.some((word) => word in schema));
    const preprocess = this.preprocessor;
    if (preprocess !== undefined) {
      // The types describe its output. It gets the text first, unless it has nothing to add to the typed reading.
      const texts = readings.filter((reading) => typeof reading === "string");
      const typed = isTyped ? fitting[0] : readings[0];
      const isPlain = typed === readings[0] || typeof typed === "boolean";
      const isEnough = isPlain || typeof (await outputOf(preprocess, texts[0])) === "string";
      const isKept = typed !== undefined && isEnough && isDeepStrictEqual(await outputOf(preprocess, typed), typed);
      return [...new Set([...(isKept ? [typed] : []), ...texts, ...readings])];
    }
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
