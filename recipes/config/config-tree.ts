// Merging, comparing, masking and freezing of unvalidated configuration trees. A path is an array of property names and
// is displayed with dots.
import { isDeepStrictEqual } from "node:util";

/** Unvalidated configuration: an object whose values are nested objects or other JSON values. */
export interface ConfigTree {
  readonly [name: string]: unknown;
}

export type Path = readonly string[];

export const pathText = (path: Path): string => path.join(".");

/** Property names that would allow prototype pollution. */
const forbidden: ReadonlySet<string> = new Set(["__proto__", "constructor", "prototype"]);

/** Returns why a path is invalid, or `undefined` if it is valid. */
export function problemOf(path: Path): string | undefined {
  if (path.some((name) => name === "")) return "empty path segment";
  return path.some((name) => forbidden.has(name)) ? "reserved property name" : undefined;
}

export function isTree(value: unknown): value is ConfigTree {
  if (typeof value !== "object" || value === null) return false;
  const prototype: unknown = Object.getPrototypeOf(value);
  return prototype === Object.prototype || prototype === null;
}

/**
 * Deep-merges trees; later trees win. Objects are merged, all other values are replaced, and `undefined` is skipped.
 * The result shares no plain objects or arrays with the inputs.
 */
export function mergeTrees(trees: readonly ConfigTree[]): ConfigTree {
  const merged: Record<string, unknown> = {};
  for (const tree of trees) {
    for (const name of Object.keys(tree)) {
      const value = tree[name];
      if (value === undefined || forbidden.has(name)) continue;
      const below = merged[name];
      merged[name] = isTree(value) ? mergeTrees(isTree(below) ? [below, value] : [value]) : copyOf(value);
    }
  }
  return merged;
}

function copyOf(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(copyOf);
  return isTree(value) ? mergeTrees([value]) : value;
}

/** Recursively freezes plain objects and arrays. Dates, maps and class instances are left unchanged. */
export function freezeDeep<T>(value: T): DeepReadonly<T> {
  if (Array.isArray(value) || isTree(value)) {
    for (const inner of Object.values(value)) freezeDeep(inner);
    Object.freeze(value);
  }
  return value as DeepReadonly<T>;
}

/** `T` with all nested objects and arrays read-only. */
export type DeepReadonly<T> = T extends (...args: never[]) => unknown
  ? T
  : T extends readonly (infer Item)[]
    ? readonly DeepReadonly<Item>[]
    : T extends Date | RegExp | URL | Map<unknown, unknown> | Set<unknown>
      ? T
      : T extends object
        ? { readonly [Name in keyof T]: DeepReadonly<T[Name]> }
        : T;

/** Returns the paths at which two values differ, descending while both sides are plain objects. */
export function differingPaths(before: unknown, after: unknown, at: Path = [], found: Path[] = []): readonly Path[] {
  if (isTree(before) && isTree(after)) {
    const added = Object.keys(after).filter((name) => !Object.hasOwn(before, name));
    for (const name of Object.keys(before).concat(added)) {
      if (!Object.is(before[name], after[name])) differingPaths(before[name], after[name], [...at, name], found);
    }
  } else if (!isDeepStrictEqual(before, after)) found.push(at);
  return found;
}

/** Returns the value at `path`, or `undefined` if there is none. */
export function valueAt(value: unknown, path: Path): unknown {
  let current = value;
  for (const name of path)
    current =
      typeof current === "object" && current !== null && Object.hasOwn(current, name)
        ? (current as ConfigTree)[name]
        : undefined;
  return current;
}

/** Returns a copy of `value` with `inner` at `path`. Missing parents are created; other branches are shared. */
export function withValueAt<T>(value: T, [name, ...rest]: Path, inner: unknown): T {
  if (name === undefined) return inner as T;
  const child = withValueAt(valueAt(value, [name]), rest, inner);
  if (Array.isArray(value)) return value.map((item, index) => (String(index) === name ? child : item)) as T;
  return { ...(isTree(value) ? value : {}), [name]: child } as T;
}

/** Returns the paths of the outermost values below `value` that satisfy `isMatch`. */
export function findPaths(value: unknown, isMatch: (value: unknown, path: Path) => boolean, at: Path = []): Path[] {
  if (at.length > 0 && isMatch(value, at)) return [at];
  if (!Array.isArray(value) && !isTree(value)) return [];
  return Object.entries(value).flatMap(([name, inner]) => findPaths(inner, isMatch, [...at, name]));
}

/** Returns whether `path` is `ancestor` or lies below it. */
export const isWithin = (path: Path, ancestor: Path): boolean => ancestor.every((name, index) => name === path[index]);

/** A string that identifies a path, even if its names contain dots. */
export const pathId = (path: Path): string => JSON.stringify(path);

/**
 * Matches paths against patterns such as `db.password` or `services.*.token`. A pattern also matches all descendants.
 * A name with dots, such as the key `"db.password"`, matches as it is displayed too.
 */
export class PathPatterns {
  readonly #patterns: Path[];

  constructor(patterns: readonly (string | Path)[]) {
    this.#patterns = patterns.map((pattern) => (typeof pattern === "string" ? pattern.split(".") : pattern));
  }

  add(path: Path): void {
    if (!this.has(path)) this.#patterns.push(path);
  }

  /** Returns whether a pattern matches the path or one of its ancestors. */
  has(path: Path): boolean {
    return this.#matches(path, false);
  }

  /** Returns whether a pattern matches the path, one of its ancestors or one of its descendants. */
  touches(path: Path): boolean {
    return this.#matches(path, true);
  }

  #matches(path: Path, mayBeLonger: boolean): boolean {
    const isMatch = this.#patterns.some((pattern) =>
      pattern.every((name, index) => (index < path.length ? name === "*" || name === path[index] : mayBeLonger)),
    );
    return (
      isMatch || (path.some((name) => name.includes(".")) && this.#matches(pathText(path).split("."), mayBeLonger))
    );
  }
}

/** Placeholder for secret values. */
export const masked = "***";

/** Returns a copy of `value` with secrets masked. */
export function maskSecrets(value: unknown, secrets: PathPatterns, at: Path = []): unknown {
  if (at.length > 0 && secrets.has(at)) return value === undefined ? undefined : masked;
  if (Array.isArray(value)) return value.map((item, index) => maskSecrets(item, secrets, [...at, String(index)]));
  if (!isTree(value)) return value;
  const copy: Record<string, unknown> = {};
  for (const [name, inner] of Object.entries(value)) copy[name] = maskSecrets(inner, secrets, [...at, name]);
  return copy;
}

/** Shorter strings occur in messages by chance, and masking them there would reveal them. */
const minRedactedLength = 4;

/** Masks the secret strings and numbers of `value` where `text` quotes them. */
export function redactText(text: string, value: unknown, secrets: PathPatterns): string {
  return findPaths(value, (inner, path) => typeof inner !== "object" && secrets.has(path))
    .map((path) => String(valueAt(value, path)))
    .filter((secret) => secret.length >= minRedactedLength)
    .sort((a, b) => b.length - a.length)
    .reduce((redacted, secret) => redacted.replaceAll(secret, masked), text);
}
