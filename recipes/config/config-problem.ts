// Describes why a configuration does not follow its sources, for readers that may not read those sources. The
// description therefore holds no value and no message, and no name that is part of a value.

import { isDeepStrictEqual } from "node:util";
import type { ConfigSourceState, Slot } from "./config-sources.ts";
import {
  type ConfigTree,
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

export interface ValidationContext {
  /** The schema, with the names that it has read in the validation. */
  readonly root: SchemaNode;
  readonly secrets: PathPatterns;
  /** Returns a state's values under the names and readings of the validation. */
  readonly treeOf: (state: ConfigSourceState | undefined) => ConfigTree;
}

/** Returns the source in which to correct `path`. */
export function responsibleSlot(slots: readonly Slot[], path: Path, { treeOf }: ValidationContext): Slot {
  const isResponsible = ({ inEffect, state = inEffect }: Slot): boolean => {
    const [value, previous] = [valueAt(treeOf(state), path), valueAt(treeOf(inEffect), path)];
    // A single value overrides all earlier sources. An object or a missing value is due to the source that has changed.
    return (value !== undefined && !isTree(value)) || !isDeepStrictEqual(value, previous);
  };
  return slots.findLast(isResponsible) ?? slots.findLast(({ source }) => source.kind === "live") ?? slots.at(-1)!;
}

export function locateSetting(slot: Slot, path: Path, context: ValidationContext): SettingLocation {
  const { source, state, inEffect } = slot;
  const { client, range } = (source.kind === "live" && source.location) || {};
  // A deleted key is found only in the state that is still in effect.
  const holder = [state, inEffect].find((one) => valueAt(context.treeOf(one), path) !== undefined) ?? state;
  // A malformed key is missing from the tree.
  const isMalformed = state?.problems.some((problem) => problem.path === path) === true;
  const keyPath = typeof range !== "object" ? [] : isMalformed ? path : keyPathOf(holder, path);
  // A schema can put a value into the path of an issue, so the name must exist.
  const isKeyName = (at: Path): boolean =>
    at.length <= keyPath.length && !context.secrets.has(at) && (isMalformed || valueAt(holder?.tree, at) !== undefined);
  const withheldAt = path.findIndex((_, index) => {
    const at = path.slice(0, index + 1);
    return !isKeyName(at) && !isDeclared(at, context.treeOf(holder), context.root);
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

/** Whether the last name of `path` is an index, or comes from the schema. The keys of a record do not. */
function isDeclared(path: Path, tree: ConfigTree, root: SchemaNode): boolean {
  const [parentPath, name] = [path.slice(0, -1), path.at(-1)!];
  if (Array.isArray(valueAt(tree, parentPath))) return valueAt(tree, path) !== undefined;
  const parent = parentPath.reduce((node, part) => node.child(part), root);
  // A hand-written schema may have read the name because a value refers to it.
  const isValue = (): boolean => findPaths(tree, (value) => value === name).length > 0;
  return parent.declared.has(name) && (parent.child(name).isDescribed || !isValue());
}
