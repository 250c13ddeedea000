// What a JSON Schema says about one value. It depends on no configuration, so all validations share it.
import type { SchemaObject as Schema } from "@cfworker/json-schema";
import { valueAt } from "./config-tree.ts";
import { fold } from "./config-variables.ts";
import { branchesOf, childrenOf } from "./json-schema.ts";

/** A set of names that can be searched regardless of case and punctuation. */
export class Names extends Set<string> {
  /** Built by the first search, which only variables and misspelled names need. */
  byFolded: Map<string, readonly string[]> | undefined;

  override add(name: string): this {
    if (this.byFolded !== undefined && !this.has(name)) this.#index(name);
    return super.add(name);
  }

  matching(name: string): readonly string[] | undefined {
    if (this.byFolded === undefined) {
      this.byFolded = new Map();
      for (const each of this) this.#index(each);
    }
    return this.byFolded.get(fold(name));
  }

  /** The copy returns the same arrays from {@link matching}, until they change. */
  copy(): Names {
    const copy = new Names();
    for (const name of this) copy.add(name);
    copy.byFolded = this.byFolded && new Map(this.byFolded);
    return copy;
  }

  #index(name: string): void {
    this.byFolded!.set(fold(name), [...(this.matching(name) ?? []), name]);
  }
}

export const constantsOf = (schema: Schema): readonly unknown[] | undefined =>
  "const" in schema ? [schema.const] : schema.enum;

export function fits(value: unknown, schema: Schema): boolean {
  const type = value === null ? "null" : Array.isArray(value) ? "array" : typeof value;
  return constantsOf(schema)?.includes(value) ?? String(schema.type).replace("integer", "number").includes(type);
}

export type Preprocessor = (input: unknown, context: object) => unknown;

export const referenceKeywords: readonly string[] = ["$ref", "allOf", "anyOf", "oneOf"];
const typeKeywords = ["type", "const", "enum", ...referenceKeywords];

export class SchemaShape {
  readonly root: Schema;
  /** The schemas that apply to the value. */
  readonly branches: readonly Schema[];
  /** The properties. Never modified. */
  readonly names = new Names();
  readonly isUnion: boolean;
  /** Whether every branch limits the type. */
  readonly isTyped: boolean;
  readonly preprocessor: Preprocessor | undefined;
  /** The `typeof` of all valid values, if there is only one and every value of it may be tried. */
  readonly soleType: string | undefined;
  /** By property. Other names come from the sources, so there is no limit to them. */
  readonly #children = new Map<string, SchemaShape>();
  /** The shapes of single schemas. All shapes of a root share it, which keeps their number finite for most recursive ones. */
  readonly #known: Map<unknown, SchemaShape>;

  constructor(root: Schema, schemas: readonly unknown[] = [root], known = new Map<unknown, SchemaShape>()) {
    const branches = branchesOf(schemas, root);
    this.root = root;
    this.branches = branches;
    this.#known = known;
    for (const { properties = {}, propertyNames } of branches) {
      const listed = branchesOf([propertyNames], root).flatMap((schema) => constantsOf(schema) ?? []);
      for (const name of [...Object.keys(properties), ...listed]) this.names.add(String(name));
    }
    this.isUnion = branches.filter(({ properties }) => properties).length > 1;
    this.isTyped = branches.length > 0 && branches.every((schema) => typeKeywords.some((word) => word in schema));
    this.preprocessor = branches.map((schema) => schema["preprocess"]).find(Boolean);
    const isPlain = this.isTyped && this.preprocessor === undefined && !branches.some(constantsOf);
    const types = new Set(
      branches.flatMap(({ type }) => type ?? []).map((type) => String(type).replace("integer", "number")),
    );
    this.soleType = isPlain && types.size === 1 ? [...types][0] : undefined;
  }

  /** @param selected The branches that give the types of the children. */
  child(name: string, selected: readonly Schema[]): SchemaShape {
    const isCached = selected === this.branches && this.names.has(name);
    const cached = isCached ? this.#children.get(name) : undefined;
    if (cached !== undefined) return cached;
    // A setting of another branch keeps its names, which `secrets` may list.
    const isSelected =
      selected === this.branches || selected.some(({ properties }) => valueAt(properties, [name]) !== undefined);
    const schemas: unknown[] = [];
    for (const schema of isSelected ? selected : this.branches)
      schemas.push(...childrenOf(schema, name, fits([], schema)));
    const child = this.#shapeOf(schemas);
    if (isCached) this.#children.set(name, child);
    return child;
  }

  #shapeOf(schemas: readonly unknown[]): SchemaShape {
    if (schemas.length > 1) return new SchemaShape(this.root, schemas, this.#known);
    return this.#known.getOrInsertComputed(schemas[0], () => new SchemaShape(this.root, schemas, this.#known));
  }
}
