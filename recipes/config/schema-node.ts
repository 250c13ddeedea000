// What a schema expects at each path. These are only hints: `validate` decides whether a configuration is valid.
import { isDeepStrictEqual } from "node:util";
import type { SchemaObject as Schema } from "@cfworker/json-schema";
import { isTypo } from "../../sdk/internal/options.ts";
import { isTree, type Path, valueAt } from "./config-tree.ts";
import { fold } from "./config-variables.ts";
import { branchesOf } from "./json-schema.ts";
import { type Steps, wait } from "./pass-pacer.ts";
import { constantsOf, fits, Names, type Preprocessor, referenceKeywords, type SchemaShape } from "./schema-shape.ts";

/** Returns `undefined` if the preprocessor throws. It gets a copy, because it may change its input. */
async function outputOf(preprocess: Preprocessor, input: unknown): Promise<unknown> {
  try {
    return await preprocess(structuredClone(input), { issues: [], addIssue() {} });
  } catch {
    // The validation reports the error if this reading is tried.
    return undefined;
  }
}

/** The longest name of a setting that is looked for inside another name. */
const maxNameLength = 100;

/** One path of a configuration, during one binding. Most are leaves, so each part is created on first use. */
export class SchemaNode {
  readonly shape: SchemaShape;
  readonly depth: number;
  readonly parent: SchemaNode | undefined;
  readonly name: string;
  #path: Path | undefined;
  #declared: Names;
  #supplied: Names | undefined;
  /** The branches that give the types of the children. */
  #selected: readonly Schema[];
  #children: Map<string, SchemaNode> | undefined;
  #isRead = false;
  #isListed = false;

  constructor(shape: SchemaShape, parent?: SchemaNode, name = "") {
    this.shape = shape;
    this.depth = parent === undefined ? 0 : parent.depth + 1;
    this.parent = parent;
    this.name = name;
    this.#declared = shape.names;
    this.#selected = shape.branches;
  }

  get path(): Path {
    this.#path ??= this.parent === undefined ? [] : [...this.parent.path, this.name];
    return this.#path;
  }

  /** The nodes from the root to this one. */
  get lineage(): readonly SchemaNode[] {
    const nodes: SchemaNode[] = [];
    for (let node: SchemaNode | undefined = this; node !== undefined; node = node.parent) nodes.push(node);
    return nodes.reverse();
  }

  /** The properties in the JSON Schema, and the names that the validator has read. */
  get declared(): ReadonlySet<string> {
    return this.#declared;
  }

  /** Records a name that a source has, apart from variables. */
  supply(name: string): void {
    this.#supplied ??= new Names();
    this.#supplied.add(name);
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
    this.#children?.clear();
    return true;
  }

  #isOtherConstant(schema: unknown, tag: unknown): boolean {
    const leaves = branchesOf([schema], this.shape.root).filter(
      (part) => !referenceKeywords.some((word) => word in part),
    );
    const constants = leaves.length === 1 ? constantsOf(leaves[0]!) : undefined;
    // The tag may not have its final reading yet.
    return constants?.length === 1 && String(constants[0]) !== String(tag);
  }

  child(name: string): SchemaNode {
    this.#children ??= new Map();
    let child = this.#children.get(name);
    if (child === undefined) {
      child = new SchemaNode(this.shape.child(name, this.#selected), this, name);
      this.#children.set(name, child);
    }
    return child;
  }

  /** Returns the names that a part of a variable may mean. The array is replaced whenever they change. */
  matching(part: string): readonly string[] | undefined {
    return this.#declared.matching(part) ?? this.#supplied?.matching(part);
  }

  /** Whether the JSON Schema has an entry for this path. */
  get isDescribed(): boolean {
    return this.shape.branches.length > 0;
  }

  /** Returns the readings to try, best first. A coercing schema would accept one of the wrong type. */
  *select(readings: readonly unknown[]): Steps<readonly unknown[]> {
    const fitting = readings.filter((reading) => this.shape.branches.some((schema) => fits(reading, schema)));
    // A refinement that rejects null must not get "null" instead.
    if (fitting[0] === null) return [null];
    const { isTyped, preprocessor: preprocess } = this.shape;
    if (preprocess !== undefined) {
      // The types describe its output. It gets the text first, unless it has nothing to add to the typed reading.
      const texts = readings.filter((reading) => typeof reading === "string");
      const typed = isTyped ? fitting[0] : readings[0];
      const isPlain = typed === readings[0] || typeof typed === "boolean";
      const isEnough = isPlain || typeof (yield* wait(outputOf(preprocess, texts[0]))) === "string";
      const isKept =
        typed !== undefined && isEnough && isDeepStrictEqual(yield* wait(outputOf(preprocess, typed)), typed);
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
      if (this.#declared === this.shape.names) this.#declared = this.#declared.copy();
      this.#declared.add(name);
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
    return (
      this.shape.branches.some(({ properties }) => properties) && !this.lineage.some((node) => node.shape.preprocessor)
    );
  }

  /** Returns the node at `path` below this one. */
  descendant(path: Path): SchemaNode {
    return path.reduce<SchemaNode>((node, name) => node.child(name), this);
  }

  /** Whether the schema {@link ignores} this name or one above it. */
  isIgnored(output: unknown): boolean {
    return this.lineage.some((node) => node.parent?.ignores(node.name, output));
  }

  /**
   * Returns the settings whose paths differ from this one only in their separators, as `db.host` and `dbHost` do. There
   * are none if this path is a setting itself.
   */
  respellings(): readonly SchemaNode[] {
    const [root, ...nodes] = this.lineage;
    if (nodes.every((node) => node.parent!.hasSetting(node.name))) return [];
    const names = nodes.map((node) => fold(node.name));
    // The search starts at every level, because a path may lead through a new key of a map.
    const found = [root!, ...nodes.slice(0, -1)].flatMap((node, depth) =>
      node.settingsSpelled(names.slice(depth).join("")),
    );
    return [...new Set(found)].filter((node) => node !== this);
  }

  /** Whether `name` is declared, or is a key that another source has and the schema may use. */
  hasSetting(name: string): boolean {
    return this.#declared.has(name) || (this.#supplied?.has(name) === true && !this.ignores(name, undefined));
  }

  /** Returns the settings below this node whose names, when folded and joined, are `letters`. */
  settingsSpelled(letters: string): SchemaNode[] {
    if (this.#declared.size === 0 && this.#supplied === undefined) return [];
    const found: SchemaNode[] = [];
    for (let length = 1; length <= Math.min(letters.length, maxNameLength); length++) {
      for (const name of this.matching(letters.slice(0, length)) ?? []) {
        if (!this.hasSetting(name)) continue;
        const child = this.child(name);
        found.push(...(length === letters.length ? [child] : child.settingsSpelled(letters.slice(length))));
      }
    }
    return found;
  }

  /** Returns the declared path that `name` probably means. It may be several names with the wrong separator. */
  nearest(name: string): Path | undefined {
    const [folded, names] = [fold(name), [...this.declared].filter((other) => fold(other) !== "")];
    const meant = this.#declared.matching(name)?.[0] ?? names.find((other) => isTypo(folded, fold(other)));
    if (meant !== undefined) return [...this.path, meant];
    const parents = names.filter((other) => folded.startsWith(fold(other)));
    return parents.map((parent) => this.child(parent).nearest(folded.slice(fold(parent).length))).find(Boolean);
  }
}
