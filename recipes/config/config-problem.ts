// Describes why a configuration does not follow its sources, for readers that may not read those sources. The
// description therefore holds no value and no message, and no name that is part of a value.

import { isDeepStrictEqual } from "node:util";
import type { ConfigSourceState, Slot } from "./config-sources.ts";
import {
  type ConfigTree,
  differingPaths,
  findPaths,
  isTree,
  type Path,
  type PathPatterns,
  pathId,
  pathText,
  valueAt,
} from "./config-tree.ts";
import type { SchemaNode } from "./schema-node.ts";

/**
 * - `invalid`: the sources are invalid, and a new instance has nothing else to start with.
 * - `invalidWithFallback`: the same, but a new instance may have a `lastGood` file or another release.
 * - `applyFailed`: `apply` fails for the newest state.
 * - `unavailable`: the instance runs on a fallback, because a source has not responded since startup.
 */
export type ProblemCode = "invalid" | "invalidWithFallback" | "applyFailed" | "unavailable";

export interface SettingLocation {
  readonly source: string;
  /** Empty for the whole source. It ends in `*` where names are withheld. */
  readonly path: string;
  /** Set for plain keys, with the namespace. It ends in `*` if it is a prefix. */
  readonly key?: string | undefined;
}

export interface ConfigProblem {
  readonly code: ProblemCode;
  readonly settings: readonly SettingLocation[];
}

/** One more than reports show, so that they can tell that there are more. */
export const maxSettings = 6;

/** Deeper names are withheld. The cost of a location grows with the square of its depth. */
const maxDepth = 16;

export interface ValidationContext {
  /** Must not have observed a validation: a schema may read a name because a secret refers to it. */
  readonly root: SchemaNode;
  readonly secrets: PathPatterns;
  /** Returns a state's values under the names and readings of the validation. */
  readonly treeOf: (state: ConfigSourceState | undefined) => ConfigTree;
  /** Whether a state has no setting that the schema reads. */
  readonly isEmpty: (state: ConfigSourceState) => boolean;
}

/** Returns where to correct the newest states, whose validation or `apply` has just failed for the settings at `paths`. */
export function locateFailure(
  slots: readonly Slot[],
  paths: readonly Path[],
  context: ValidationContext,
): readonly SettingLocation[] {
  const unusable = slots.find(
    ({ source, state }) => state && (state.problems[0] ?? (source.required && context.isEmpty(state))),
  );
  const rejected =
    unusable?.state?.problems.map(({ path }) => locateSetting(unusable, path, context, { isMalformed: true })) ??
    paths.map((path) => locateSetting(responsibleSlot(slots, path, context), path, context));
  const updated = slots.filter(({ state, inEffect }) => state !== inEffect);
  if (rejected.length === 0) return (unusable ? [unusable] : updated).map((slot) => locateSetting(slot, [], context));
  // The validation has thrown, so the trees may be too deep to compare.
  if (paths.length === 0) return rejected;
  // A setting that has not changed was made invalid by one that has.
  const placeOf = ({ source, key }: SettingLocation): string => JSON.stringify([source, key]);
  const changes = updated.flatMap((slot) => changedLeaves(slot).map((path) => locateSetting(slot, path, context)));
  const causes = new Map(changes.map((change) => [placeOf(change), change]));
  const isExplained = rejected.every((setting) => causes.has(placeOf(setting)));
  for (const setting of rejected) causes.delete(placeOf(setting));
  const settings = isExplained ? rejected : [...rejected, ...causes.values()];
  return [...new Map(settings.map((setting) => [JSON.stringify(setting), setting])).values()];
}

function changedLeaves({ state, inEffect }: Slot): readonly Path[] {
  if (state === undefined || inEffect === undefined) return [];
  const leavesAt = (path: Path) => findPaths(valueAt(state.tree, path), (value) => !isTree(value), path);
  return differingPaths(inEffect.tree, state.tree).flatMap(leavesAt);
}

function responsibleSlot(slots: readonly Slot[], path: Path, { treeOf }: ValidationContext): Slot {
  const isResponsible = ({ inEffect, state = inEffect }: Slot): boolean => {
    const [value, previous] = [valueAt(treeOf(state), path), valueAt(treeOf(inEffect), path)];
    // A single value overrides all earlier sources. An object or a missing value is due to the source that has changed.
    return (value !== undefined && !isTree(value)) || !isDeepStrictEqual(value, previous);
  };
  return slots.findLast(isResponsible) ?? slots.findLast(({ source }) => source.kind === "live") ?? slots.at(-1)!;
}

/** A malformed key exists, but is missing from the tree. */
function locateSetting(slot: Slot, fullPath: Path, context: ValidationContext, { isMalformed = false } = {}) {
  const { source, state, inEffect } = slot;
  const path = fullPath.slice(0, maxDepth + 1);
  const { client, range } = (source.kind === "live" && source.location) || {};
  // A deleted key is found only in the state that is still in effect.
  const holder = [state, inEffect].find((one) => valueAt(context.treeOf(one), path) !== undefined) ?? state;
  const keyPath = typeof range !== "object" ? [] : isMalformed ? path : keyPathOf(holder, path);
  // A schema can put a value into the path of an issue, so the key must exist.
  const isKeyName = (at: Path): boolean =>
    at.length <= keyPath.length && !context.secrets.has(at) && (isMalformed || valueAt(state?.tree, at) !== undefined);
  const withheldAt = path.findIndex((name, index) => {
    const parent = path.slice(0, index).reduce((node, part) => node.child(part), context.root);
    return index === maxDepth || !(isKeyName([...parent.path, name]) || parent.declared.has(name));
  });
  const shown = withheldAt === -1 ? path : path.slice(0, withheldAt);
  const text = withheldAt === -1 ? pathText(path) : [pathText(shown), "*"].filter(Boolean).join(".");
  if (range === undefined) return { source: source.name, path: text };
  if (typeof range === "string") return { source: source.name, path: text, key: client!.namespace + range };
  const isDirectory = isTree(valueAt(holder?.tree, keyPath)) && holder?.texts?.[pathId(keyPath)] === undefined;
  const names = isDirectory || shown.length < keyPath.length ? [...shown, "*"] : keyPath;
  return { source: source.name, path: text, key: client!.namespace + range.prefix + names.join("/") };
}

/** Returns the start of `path` that is a key below a prefix. The rest lies inside that key's value. */
function keyPathOf(state: ConfigSourceState | undefined, path: Path): Path {
  const { tree, texts } = state ?? {};
  const prefixes = path.map((_, index) => path.slice(0, index + 1));
  const isKey = (at: Path): boolean => texts?.[pathId(at)] !== undefined || !isTree(valueAt(tree, at) ?? {});
  return prefixes.find(isKey) ?? path;
}
