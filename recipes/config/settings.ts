// The schema's output. A configuration compares only its own frozen value, and the application gets copies, because
// libraries change their options: pg makes `ssl.key` non-enumerable, which would hide a rotation from the comparison.
import { isDeepStrictEqual } from "node:util";
import {
  type ConfigTree,
  type DeepReadonly,
  differingPaths,
  findPaths,
  isTree,
  isWithin,
  mergeTrees,
  type Path,
  valueAt,
} from "./config-tree.ts";

/** The input from which the schema made each opaque object. */
const inputs = new WeakMap<object, unknown>();
const comparableClasses = [Array, Date, RegExp, URL, Uint8Array];

/** Whether `value` may have state that a comparison does not see, such as a secret in a private field. */
function isOpaque(value: unknown): boolean {
  if (value instanceof Map || value instanceof Set) return opaquePaths([...value.values()]).length > 0;
  if (typeof value !== "object" || value === null || isTree(value)) return false;
  return !comparableClasses.some((type) => value instanceof type);
}

/** Copies plain objects and arrays, and passes each copy to `finish`. `structuredClone` would fail on a `URL`. */
export function copySettings<T>(value: T, finish?: (copy: object) => void): T {
  if (!Array.isArray(value) && !isTree(value)) return value;
  const copy = (Array.isArray(value) ? [...value] : { ...value }) as Record<string, unknown>;
  const prototype: object | null = Object.getPrototypeOf(value);
  if (prototype !== Object.getPrototypeOf(copy)) Object.setPrototypeOf(copy, prototype);
  for (const name of Object.keys(copy)) {
    const inner = copy[name];
    if (typeof inner === "object") copy[name] = copySettings(inner, finish);
  }
  finish?.(copy);
  return copy as T;
}

/** Returns a frozen copy of what the schema made of the merged `trees`, for use with {@link changedPaths}. */
export function freezeSettings<T>(output: T, trees: readonly ConfigTree[]): DeepReadonly<T> {
  if (hasOpaque(output)) recordInputs(output, mergeTrees(trees));
  return copySettings(output, Object.freeze) as DeepReadonly<T>;
}

function recordInputs(output: unknown, input: ConfigTree): void {
  // A single text may have become a list of objects.
  const inputOf = (path: Path) => path.reduce<unknown>((value, name) => (isTree(value) ? value[name] : value), input);
  // Besides the input at its own path, an object may have been made from any input that the output lacks.
  const isMoved = (_: unknown, path: Path): boolean =>
    valueAt(output, path) === undefined && isTree(valueAt(output, path.slice(0, -1)));
  const moved = findPaths(input, isMoved).map((path) => valueAt(input, path));
  for (const path of opaquePaths(output)) inputs.set(valueAt(output, path) as object, [inputOf(path), moved]);
}

/** Most settings have no opaque object, and this search builds no paths. */
const hasOpaque = (value: unknown): boolean =>
  typeof value === "object" &&
  (Array.isArray(value) || isTree(value) ? Object.values(value).some(hasOpaque) : isOpaque(value));

function opaquePaths(value: unknown): readonly Path[] {
  if (!hasOpaque(value)) return [];
  return isOpaque(value) ? [[]] : findPaths(value, isOpaque);
}

/** Returns the paths at which settings, or parts of them, differ. Opaque objects also differ if their inputs do. */
export function changedPaths(before: unknown, after: unknown): readonly Path[] {
  const visible = differingPaths(before, after);
  const inputAt = (value: unknown, path: Path): unknown => inputs.get(valueAt(value, path) as object);
  const hidden = opaquePaths(after).filter((path) => !isDeepStrictEqual(inputAt(before, path), inputAt(after, path)));
  return visible.concat(hidden.filter((path) => !visible.some((other) => isWithin(path, other))));
}

/** A selector may return an object of the application, whose cycles only the first two tests can handle. */
export const isSamePart = (before: unknown, after: unknown): boolean =>
  before === after || (isDeepStrictEqual(before, after) && changedPaths(before, after).length === 0);
