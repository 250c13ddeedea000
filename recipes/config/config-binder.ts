// Chooses the name of each variable and the reading of each text, so that a configuration satisfies its schema.
import type { Clock } from "../../lib/time/clock.ts";
import { yieldIfBusy } from "../../lib/time/time-slice.ts";
import { type ConfigSourceState, type SourceProblem, treeOf } from "./config-sources.ts";
import { type ConfigTree, isReserved, isTree, mergeTrees, type Path, pathId, valueAt } from "./config-tree.ts";
import {
  isExcessive,
  isInexactInteger,
  parseDocument,
  parseValue,
  readingsOf,
  type SourceTexts,
  yamlMapping,
} from "./config-value.ts";
import { type Variable, variableName } from "./config-variables.ts";
import { maxSettings, settingsProblem } from "./document-limits.ts";
import { type Steps, wait } from "./pass-pacer.ts";
import type { SchemaNode } from "./schema-node.ts";
import { fits } from "./schema-shape.ts";

export type Checked<T> = { readonly value: T } | { readonly issues: readonly SourceProblem[] };

/** A state under the chosen names and readings. */
export interface BoundState {
  tree: ConfigTree;
  /** The variable that supplies each path or one below it. */
  readonly variables: Map<SchemaNode, Variable>;
  /** Each variable, with the path that it was read as. */
  readonly named: { readonly variable: Variable; readonly node: SchemaNode }[];
  /** The problems of variables, which count only if the schema reads them; see `supplied-settings.ts`. */
  readonly defects: { readonly node: SchemaNode; readonly message: string }[];
  /** The names that the schema was not known to declare, each with its parent. */
  readonly undeclared: [parent: SchemaNode, name: string][];
  readonly problems: SourceProblem[];
}

/** A value that was written as text, and the index of the reading to try. */
interface Choice {
  readonly id: string;
  readonly readings: readonly unknown[];
  index: number;
}

/** Independent settings advance in the same attempt, so this limits only the combinations below one issue. */
const maxAttempts = 64;
/** Deeper values keep their first reading. The cost of a value grows with the length of its path. */
const maxDepth = 64;

/** The number of values between two readings of the clock. */
const valuesPerCheck = 64;

/** Binds one list of states. It is never reused, so that a running instance gets what a new one would load. */
export class ConfigBinder {
  readonly #root: SchemaNode;
  readonly #states: readonly ConfigSourceState[];
  readonly #clock: Clock;
  /** By the index of the state, the path and the text. */
  readonly #choices = new Map<string, Choice>();
  /** The values of the current attempt that have several readings. */
  #ambiguous: [node: SchemaNode, layer: number, choice: Choice][] = [];
  /** The objects of the current attempt that several branches of the schema describe. */
  readonly #unions = new Set<SchemaNode>();
  readonly #searches = new Map<string, Iterator<void>>();
  /** The names that matched each part of each variable in the current attempt. */
  #matches: [parent: SchemaNode, part: string, names: readonly string[] | undefined][] = [];
  /** The settings that each variable with the option `inexactNames` resembled in the current attempt. */
  #respelled: [node: SchemaNode, settings: readonly SchemaNode[]][] = [];
  #bound: readonly BoundState[] = [];
  /** Set once a name turns up that the JSON Schema does not describe. */
  #needsReads = false;
  /** The values of the state that is being bound. */
  #valueCount = 0;

  constructor(root: SchemaNode, states: readonly ConfigSourceState[], clock: Clock) {
    this.#root = root;
    this.#states = states;
    this.#clock = clock;
  }

  /** Returns the first attempt that passes `check`, or else the earliest one with the fewest issues. */
  *bind<T>(check: (input: unknown) => Steps<Checked<T>>): Steps<Checked<T> & { bound: readonly BoundState[] }> {
    let best: { issues: readonly SourceProblem[]; bound: readonly BoundState[] } | undefined;
    for (let attempt = 1; attempt <= maxAttempts; attempt++) {
      const bound = yield* this.#bindStates();
      const input = mergeTrees(bound.map(({ tree }) => tree));
      // The other branches of a tagged union may have suggested the wrong readings.
      if ([...this.#unions].filter((node) => node.narrow(valueAt(input, node.path))).length > 0) {
        this.#choices.clear();
        this.#searches.clear();
        continue;
      }
      // Only the reads count: the output may contain proxies, and some schemas throw on them.
      if (this.#needsReads) yield* check(this.#root.observe(input));
      // The reads, or a later source, may have revealed the name of a variable.
      if (this.#matches.some(([node, part, names]) => node.matching(part) !== names)) continue;
      if (this.#respelled.some(([node, settings]) => node.respellings().length !== settings.length)) continue;
      if (bound.some(({ problems }) => problems.length > 0))
        return { issues: bound.flatMap(({ problems }) => problems), bound };
      const outcome = yield* check(input);
      if ("value" in outcome) return { value: outcome.value, bound };
      if (best === undefined || costOf(outcome.issues) < costOf(best.issues)) best = { ...outcome, bound };
      if (!this.#advance(outcome.issues)) break;
    }
    const message = `failed to match the variables to the schema in ${maxAttempts} attempts; use a document instead`;
    return best ?? { issues: [{ path: [], message }], bound: this.#bound };
  }

  *#bindStates(): Steps<readonly BoundState[]> {
    this.#ambiguous = [];
    this.#unions.clear();
    this.#matches = [];
    this.#respelled = [];
    this.#bound = this.#states.map(({ tree }) => ({
      tree,
      variables: new Map(),
      named: [],
      defects: [],
      undeclared: [],
      problems: [],
    }));
    for (const [index, state] of this.#states.entries()) {
      const bound = this.#bound[index]!;
      this.#valueCount = 0;
      const { tree, texts } = state.variables ? this.#nameVariables(state.variables, bound) : state;
      bound.tree = (yield* this.#bindValue(tree, this.#root, index, texts, [])) as ConfigTree;
    }
    return this.#bound;
  }

  #nameVariables(variables: readonly Variable[], bound: BoundState): Omit<ConfigSourceState, "revision"> {
    const byNode = new Map<SchemaNode, Variable>();
    for (const variable of variables) {
      const node = this.#settingOf(variable, bound.problems);
      if (node === undefined) continue;
      bound.named.push({ variable, node });
      if (variable.problem !== undefined) bound.defects.push({ node, message: variable.problem });
      const other = byNode.get(node);
      // Without a prefix, the other one may belong to the system, as HOSTNAME does beside HOST_NAME.
      const isUsual = ({ name, isFromFile }: Variable): boolean => !isFromFile && name === variableName("", node.path);
      const usual = other && [other, variable].find(isUsual);
      if (other && !usual && other.text !== variable.text) {
        bound.defects.push({ node, message: `${variable.name} conflicts with ${other.name}; unset one` });
      }
      byNode.set(node, usual ?? variable);
      for (const ancestor of node.lineage) bound.variables.set(ancestor, usual ?? variable);
    }
    const entries = [...byNode].map(([{ path }, { text }]) => [path, text] as const);
    const named = treeOf(entries.sort(([a], [b]) => a.length - b.length));
    for (const { path, message } of named.problems) bound.defects.push({ node: this.#root.descendant(path), message });
    return named;
  }

  /** Returns the path that `variable` sets, or `undefined` if it is skipped. */
  #settingOf(variable: Variable, problems: SourceProblem[]): SchemaNode | undefined {
    const node = this.#nodeOf(variable, problems);
    this.#needsReads ||= !node.isDescribed;
    if (variable.isInjected) return this.#root.declared.has(node.path[0]!) ? node : undefined;
    if (variable.inexactNames === undefined) return node;
    const settings = node.respellings();
    this.#respelled.push([node, settings]);
    if (variable.inexactNames === "ignore" && settings.length > 0) return undefined;
    return settings.length === 1 ? settings[0] : node;
  }

  #nodeOf({ name, path }: Variable, problems: SourceProblem[]): SchemaNode {
    return path.reduce((node, part) => {
      this.#matches.push([node, part, node.matching(part)]);
      const matches = node.matching(part) ?? [part];
      if (matches.length > 1) {
        const message = `failed to read ${name}: it matches ${matches.join(" and ")}; rename one, or use another source`;
        problems.push({ path: [], message });
      }
      return node.child(matches[0]!);
    }, this.#root);
  }

  /** `path` locates the value in `texts`. It differs from that of `node` inside a key that holds a document. */
  *#bindValue(
    parsed: unknown,
    node: SchemaNode,
    layer: number,
    texts: SourceTexts | undefined,
    path: Path,
  ): Steps<unknown> {
    const value = texts === undefined ? parsed : yield* this.#read(parsed, texts[pathId(path)], node, layer);
    if (value === yamlMapping) {
      // Malformed YAML stays text, which the schema then rejects.
      const parsing = parseDocument(parsed as string).catch((error: Error) => {
        if (isExcessive(error)) this.#bound[layer]!.problems.push({ path: node.path, message: error.message });
      });
      const document = yield* wait(parsing);
      return document ? yield* this.#bindValue(document.tree, node, layer, document.texts, []) : parsed;
    }
    if ((!isTree(value) && !Array.isArray(value)) || node.depth >= maxDepth) return value;
    if (node.shape.isUnion) this.#unions.add(node);
    const { problems, defects, undeclared, variables } = this.#bound[layer]!;
    const isList = Array.isArray(value);
    // The source could not count the values of a text that is read as a list or as YAML.
    if (this.#valueCount + (isList ? value.length : 0) > maxSettings) {
      if (problems.length === 0) problems.push({ path: [], message: settingsProblem });
      return undefined;
    }
    const entries: [string, unknown][] = Object.entries(value);
    for (const entry of entries) {
      const pause = ++this.#valueCount % valuesPerCheck === 0 ? yieldIfBusy(this.#clock) : undefined;
      if (pause !== undefined) yield pause;
      const name = entry[0];
      const inner = entry[1];
      const child = node.child(name);
      // The merge would drop it.
      if (isReserved(name)) {
        if (variables.size > 0) defects.push({ node, message: `${name} is a reserved property name` });
        else problems.push({ path: child.path, message: "reserved property name" });
      }
      if (!isList && inner !== undefined && !node.declared.has(name)) {
        this.#needsReads ||= !child.isDescribed;
        undeclared.push([node, name]);
        if (!variables.has(child)) node.supply(name);
      }
      if (!isSettled(inner, child, texts, path, name))
        entry[1] = yield* this.#bindValue(inner, child, layer, texts, [...path, name]);
    }
    return isList ? entries.map(([, item]) => item) : Object.fromEntries(entries);
  }

  *#read(parsed: unknown, text: string | undefined, node: SchemaNode, layer: number): Steps<unknown> {
    if (text === undefined && typeof parsed !== "string" && !isInexactInteger(parsed)) return parsed;
    const id = JSON.stringify([layer, node.path, parsed]);
    if (!this.#choices.has(id)) {
      const { isDocument, variables } = this.#states[layer]!;
      const keepsQuotes = variables !== undefined && text?.includes('"') && areQuotesData(parsed, node);
      const readings = yield* node.select(keepsQuotes ? [text, parsed] : readingsOf(parsed, text, isDocument));
      this.#choices.set(id, { id, readings, index: 0 });
    }
    const choice = this.#choices.get(id)!;
    if (choice.readings.length > 1) this.#ambiguous.push([node, layer, choice]);
    return choice.readings[choice.index];
  }

  /**
   * For each issue, selects the next combination of the readings at or below its path. Once those are exhausted, the
   * search moves to an enclosing union or preprocessor, which may blame the wrong value. Returns `false` if nothing is
   * left to try.
   */
  #advance(issues: readonly SourceProblem[]): boolean {
    const blamed = new Set(issues.map(({ path }) => this.#root.descendant(path)));
    const nodes = [...blamed].flatMap(({ lineage }) =>
      lineage.filter((node) => blamed.has(node) || node.shape.isUnion || node.shape.preprocessor),
    );
    nodes.sort((a, b) => b.path.length - a.path.length);
    const groups = new Map(nodes.map((node) => [node, [] as Choice[]]));
    for (const [{ lineage }, layer, choice] of this.#ambiguous) {
      // The readings of a value that a later source replaces would only use up attempts.
      const later = this.#bound.slice(layer + 1).flatMap(({ tree }) => lineage.map(({ path }) => valueAt(tree, path)));
      if (later.some((value) => value !== undefined && !isTree(value))) continue;
      for (const node of lineage) groups.get(node)?.push(choice);
    }
    const changed = new Set<SchemaNode>();
    for (const [node, choices] of groups) {
      // A list, a document or a renamed variable changes the choices, which starts another search.
      const id = `${pathId(node.path)}${choices.map((choice) => choice.id)}`;
      const search = this.#searches.getOrInsertComputed(id, () => combine(choices));
      if (!changed.has(node) && !search.next().done) for (const one of node.lineage) changed.add(one);
    }
    return changed.size > 0;
  }
}

/**
 * Whether the quotes around the value of a variable belong to it. A shell or a `.env` file has already removed its own, so
 * they are syntax only where they select a string, as `"1"` does for `string | number`.
 */
function areQuotesData(unquoted: unknown, { shape }: SchemaNode): boolean {
  if (typeof unquoted !== "string") return false;
  const other = parseValue(unquoted);
  return typeof other === "string" || (shape.isTyped && !shape.branches.some((schema) => fits(other, schema)));
}

/** Whether a scalar has the one type that the schema allows, and no other reading of that type. That is the usual case. */
function isSettled(
  value: unknown,
  node: SchemaNode,
  texts: SourceTexts | undefined,
  parent: Path,
  name: string,
): boolean {
  if (typeof value !== node.shape.soleType) return false;
  // A quoted text may also be meant with its quotes.
  if (typeof value === "string") return texts?.[pathId([...parent, name])] === undefined;
  return typeof value === "boolean" || typeof value === "number";
}

/** A wrong type may be due to the reading, so an issue such as "too small" is the better one to report. */
const costOf = (issues: readonly SourceProblem[]): number =>
  issues.length +
  issues.filter(({ message }) => /expected \w+(,| but) received/i.test(message)).length / (issues.length + 1);

/** Selects each combination in turn. Lists come last: almost any text could be one, which would use up the attempts. */
function* combine(choices: readonly Choice[]): Generator<void> {
  for (const withLists of [false, true]) {
    const sizes = choices.map(({ readings }) => readings.length - Number(!withLists && Array.isArray(readings.at(-1))));
    const count = sizes.reduce((product, size) => product * size, 1);
    for (let combination = 1; combination < count; combination++) {
      let rest = combination;
      for (const [at, size] of sizes.entries()) {
        choices[at]!.index = rest % size;
        rest = Math.floor(rest / size);
      }
      yield;
    }
  }
}
