// Validates the merged sources of a configuration. It has no side effects, and its errors contain no secrets.
import { CodecError, type StandardSchema } from "../../sdk/index.ts";
import { validate } from "../../sdk/internal.ts";
import { reasonOf } from "../errors.ts";
import { ConfigError, type ConfigIssue } from "./config-error.ts";
import type { ConfigSourceState, SourceImplementation, SourceProblem } from "./config-sources.ts";
import {
  type ConfigTree,
  isWithin,
  mergeTrees,
  type Path,
  type PathPatterns,
  pathId,
  pathText,
  redactText,
  valueAt,
  withValueAt,
} from "./config-tree.ts";
import { parseDocument } from "./config-value.ts";
import type { SavedSource } from "./last-good.ts";

/** A configuration source and its current status. */
export interface Slot {
  readonly source: SourceImplementation;
  /** The latest state received; `undefined` before the first. */
  state?: ConfigSourceState;
  /** The error that ended its watch; cleared when it delivers a state again. */
  lastError?: unknown;
  /**
   * The last revision applied from this source, in this or an earlier run. The same cluster must not report an older
   * one.
   */
  applied?: Omit<SavedSource, "tree" | "texts"> | undefined;
  /** The state that `current` was built from. */
  inEffect?: ConfigSourceState | undefined;
  /** The state that was in effect when the source's keys were last deleted. */
  kept?: ConfigSourceState;
  /** The state in the `lastGood` file at startup. */
  saved?: ConfigSourceState | undefined;
}

type Checked<T> = { readonly value: T } | { readonly issues: readonly SourceProblem[] };

/**
 * Every combination of this many ambiguous values is tried when an issue names only their parent, as a union's does.
 * If there are more, only the reading with all of them as numbers is.
 */
const maxCombinedValues = 6;

export class ConfigValidator<T> {
  readonly #schema: StandardSchema;
  readonly #secrets: PathPatterns;

  constructor(schema: StandardSchema, secrets: PathPatterns) {
    this.#schema = schema;
    this.#secrets = secrets;
  }

  treeOf(state: ConfigSourceState): ConfigTree {
    return state.tree;
  }

  /** Merges the states, later ones winning, and returns the schema's output or the reason for rejecting them. */
  async validate(
    slots: readonly Slot[],
    states: readonly (ConfigSourceState | undefined)[],
  ): Promise<{ readonly value: T; readonly warnings: readonly string[] } | ConfigError> {
    const problem = this.#problemOf(slots, states);
    if (problem !== undefined) return problem;
    const all = states as readonly ConfigSourceState[];
    const first = await this.#check(all);
    const outcome = "issues" in first ? await this.#reinterpret([...all], first.issues) : first;
    if ("value" in outcome) return { ...outcome, warnings: [] };
    const merged = mergeTrees(all.map(({ tree }) => tree));
    return ConfigError.of(
      outcome.issues.map((issue) => ({
        ...this.#hidden(issue, merged),
        source: issue.path.length === 0 ? undefined : slots[supplierOf(all, issue.path)]?.source.name,
      })),
    );
  }

  #problemOf(slots: readonly Slot[], states: readonly (ConfigSourceState | undefined)[]): ConfigError | undefined {
    const silent = slots.filter((_, index) => states[index] === undefined).map(describeUnavailable);
    if (silent.length > 0)
      return new ConfigError("CONFIG_UNAVAILABLE", `no response from ${silent.join(", ")}`, [], { retryable: true });
    for (const [index, slot] of slots.entries()) {
      const state = states[index]!;
      if (state.problems.length > 0) {
        return ConfigError.of(
          state.problems.map(({ path, message }) => ({
            path: pathText(path),
            message: redactText(message, [state.tree], this.#secrets),
          })),
          slot.source.name,
        );
      }
      const older = olderThanApplied(slot, state);
      if (older !== undefined) return older;
    }
    return undefined;
  }

  async #check(states: readonly ConfigSourceState[]): Promise<Checked<T>> {
    try {
      return { value: (await validate(this.#schema, mergeTrees(states.map(({ tree }) => tree)))) as T };
    } catch (error) {
      if (!(error instanceof CodecError) || error.issues === undefined) {
        // The schema threw instead of reporting issues. Its message may contain a secret, so only the error name is
        // used.
        const message = `failed to validate configuration: the schema threw ${error instanceof Error ? error.name : typeof error}`;
        return { issues: [{ path: [], message }] };
      }
      const { issues } = error;
      return { issues };
    }
  }

  /** Validates again with the other reading of each rejected value that was parsed from text. */
  async #reinterpret(states: ConfigSourceState[], rejected: readonly SourceProblem[]): Promise<Checked<T>> {
    /** The first issue of each value that was reread. */
    const reread = new Map<string, SourceProblem>();
    let issues = rejected;
    for (;;) {
      const { size } = reread;
      for (const issue of issues) {
        const isNew = !reread.has(pathId(issue.path));
        if (isNew && (await useOtherReading(states, issue.path))) reread.set(pathId(issue.path), issue);
      }
      if (reread.size === size) break;
      const outcome = await this.#check(states);
      if ("value" in outcome) return outcome;
      issues = outcome.issues;
    }
    for (const paths of combinationsToTry(states, issues, reread)) {
      const attempt = [...states];
      for (const path of paths) await useOtherReading(attempt, path);
      const outcome = await this.#check(attempt);
      if ("value" in outcome) return outcome;
    }
    // The value failed both as a parsed value and as a string. Report the first issue, unless it only asked for a
    // string.
    const relevant = issues.map((issue) => {
      const first = reread.get(pathId(issue.path));
      return first === undefined || /string/i.test(first.message) ? issue : first;
    });
    return { issues: [...new Set(relevant)] };
  }

  /** Replaces the message of an issue about a secret, because it may quote the value. */
  #hidden({ path, message }: SourceProblem, values: ConfigTree): ConfigIssue {
    const isSecret = this.#secrets.touches(path) && path.length > 0;
    return { path: pathText(path), message: isSecret ? "invalid value" : redactText(message, [values], this.#secrets) };
  }
}

/** Returns the index of the state that supplies the value at `path`, or -1. */
const supplierOf = (states: readonly ConfigSourceState[], path: Path): number =>
  states.findLastIndex(({ tree }) => valueAt(tree, path) !== undefined);

/**
 * An issue may name only the parent of ambiguous values, so it does not show which of them to read differently. Returns the
 * sets of paths to try, apart from those that were `reread` already.
 */
function combinationsToTry(
  states: readonly ConfigSourceState[],
  issues: readonly SourceProblem[],
  reread: ReadonlyMap<string, SourceProblem>,
): Path[][] {
  const ambiguous = states
    .flatMap(({ texts = {} }) => Object.keys(texts).filter((id) => !reread.has(id)))
    .map((id) => JSON.parse(id) as Path)
    .filter((path) => issues.some((issue) => isWithin(path, issue.path)));
  if (ambiguous.length > maxCombinedValues) {
    const isText = (path: Path): boolean => typeof valueAt(states[supplierOf(states, path)]?.tree, path) === "string";
    return [ambiguous.filter(isText)];
  }
  let subsets: Path[][] = [[]];
  for (const path of ambiguous) subsets = [...subsets, ...subsets.map((subset) => [...subset, path])];
  // The empty set is the reading that has just failed.
  return subsets.slice(1);
}

/**
 * Replaces a parsed value by its text, or a string by the number or the YAML document that it holds. Returns `false` if
 * the value has no other reading.
 */
async function useOtherReading(states: ConfigSourceState[], path: Path): Promise<boolean> {
  const index = supplierOf(states, path);
  const state = states[index];
  if (state?.texts === undefined) return false;
  const value = valueAt(state.tree, path);
  const text = state.texts[pathId(path)];
  if (text !== undefined) {
    states[index] = { ...state, tree: withValueAt(state.tree, path, typeof value === "string" ? Number(text) : text) };
  } else {
    if (typeof value !== "string" || !/:\s/.test(value)) return false;
    const document = await parseDocument(value).catch(() => undefined);
    if (document === undefined) return false;
    const texts = { ...state.texts };
    for (const [id, inner] of Object.entries(document.texts)) texts[pathId([...path, ...JSON.parse(id)])] = inner;
    states[index] = { ...state, tree: withValueAt(state.tree, path, document.tree), texts };
  }
  return true;
}

function describeUnavailable({ source, lastError }: Slot): string {
  const cause = lastError ?? (source.kind === "live" ? source.lastError?.() : undefined);
  return cause === undefined ? source.name : `${source.name} (${reasonOf(cause)})`;
}

/** Rejects a state older than the one already applied from the same cluster: the store has lost data. */
function olderThanApplied({ source, applied }: Slot, { revision }: ConfigSourceState): ConfigError | undefined {
  if (source.kind !== "live" || applied === undefined) return undefined;
  const clusterId = source.clusterId() ?? applied.clusterId;
  if (clusterId !== applied.clusterId || revision >= applied.revision) return undefined;
  const text = `${source.name} is at revision ${revision}, but revision ${applied.revision} was already applied`;
  const remedy =
    "if the store was reset or restored on purpose, delete the `lastGood` file and restart to use its values";
  return new ConfigError("CONFIG_INVALID", `${text}; ${remedy}`, []);
}
