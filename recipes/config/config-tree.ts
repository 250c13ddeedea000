// Merging, comparing and masking of unvalidated configuration trees.
import { unescape as percentDecode } from "node:querystring";
import { inspect, isDeepStrictEqual } from "node:util";
import { anyName, type Path, type Pattern, parseStoredPattern, pathText } from "./config-path.ts";
import { depthProblem, maxDocumentDepth, maxSettings, settingsProblem } from "./document-limits.ts";

export { type Path, pathText };

/** Unvalidated configuration: an object whose values are nested objects or other JSON values. */
export interface ConfigTree {
  readonly [name: string]: unknown;
}

/** Property names that would allow prototype pollution. */
const forbidden: ReadonlySet<string> = new Set(["__proto__", "constructor", "prototype"]);

export const isReserved = (name: string): boolean => forbidden.has(name);

/** Returns why a path is invalid, or `undefined` if it is valid. */
export function problemOf(path: Path): string | undefined {
  if (path.includes("")) return "empty path segment";
  return path.some(isReserved) ? "reserved property name" : undefined;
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
    const names = Object.keys(before);
    for (const name of Object.keys(after)) if (!Object.hasOwn(before, name)) names.push(name);
    for (const name of names) {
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

/** Returns whether plain objects and arrays are nested more than `maxDepth` levels deep, as they are in a cycle. */
export const exceedsDepth = (value: unknown, maxDepth: number): boolean =>
  (isTree(value) || Array.isArray(value)) &&
  (maxDepth <= 0 || Object.values(value).some((inner) => exceedsDepth(inner, maxDepth - 1)));

/** Describes the limit of a source that `tree` exceeds, if any. It stops there, so shared parts and cycles cost no more. */
export function describeExcess(tree: unknown): string | undefined {
  let count = 0;
  const visit = (value: unknown, depth: number): string | undefined => {
    if (!isTree(value) && !Array.isArray(value)) return undefined;
    if (depth === maxDocumentDepth) return depthProblem;
    const children: readonly unknown[] = Array.isArray(value) ? value : Object.values(value);
    count += children.length;
    if (count > maxSettings) return settingsProblem;
    for (const child of children) {
      const excess = visit(child, depth + 1);
      if (excess !== undefined) return excess;
    }
    return undefined;
  };
  return visit(tree, 0);
}

/** Returns the paths of the outermost values below `value` that satisfy `isMatch`. */
export function findPaths(value: unknown, isMatch: (value: unknown, path: Path) => boolean, at: Path = []): Path[] {
  const found: Path[] = [];
  const visit = (inner: unknown, path: Path): void => {
    if (path.length > 0 && isMatch(inner, path)) found.push(path);
    else if (Array.isArray(inner) || isTree(inner))
      for (const name of Object.keys(inner)) visit((inner as ConfigTree)[name], [...path, name]);
  };
  visit(value, at);
  return found;
}

/** Returns whether `path` is `ancestor` or lies below it. */
export const isWithin = (path: Path, ancestor: Path): boolean => ancestor.every((name, index) => name === path[index]);

/** A string that identifies a path, even if its names contain dots. */
export const pathId = (path: Path): string => JSON.stringify(path);

/**
 * Matches paths against patterns such as `db.password` or `services.*.token`. A pattern also matches all descendants.
 * The key `"db.password"` also matches the pattern without the quotes, so that forgetting them unmasks no secret.
 */
export class PathPatterns {
  /** A tree, so that a match does not take longer with many patterns: applications register them. */
  readonly #root: PatternNode = { isEnd: false, children: new Map() };

  constructor(patterns: readonly (string | Path)[]) {
    for (const pattern of patterns) this.add(typeof pattern === "string" ? parseStoredPattern(pattern) : pattern);
  }

  get isEmpty(): boolean {
    return !this.#root.isEnd && this.#root.children.size === 0;
  }

  add(path: Pattern): void {
    let node = this.#root;
    for (const name of path) {
      node = node.children.getOrInsertComputed(name, () => ({ isEnd: false, children: new Map() }));
    }
    node.isEnd = true;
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
    if (this.isEmpty) return false;
    const visit = (node: PatternNode | undefined, depth: number): boolean => {
      if (node === undefined || node.isEnd) return node !== undefined;
      const name = path[depth];
      if (name === undefined) return mayBeLonger && node.children.size > 0;
      return visit(node.children.get(name), depth + 1) || visit(node.children.get(anyName), depth + 1);
    };
    return (
      visit(this.#root, 0) ||
      (path.some((name) => name.includes(".")) && this.#matches(path.join(".").split("."), mayBeLonger))
    );
  }
}

interface PatternNode {
  isEnd: boolean;
  readonly children: Map<Pattern[number], PatternNode>;
}

/** Placeholder for secret values. */
export const masked = "***";

/** Whether `value` is an instance of a class, such as `Map` or `URL`, which has no paths below it. */
const isInstance = (value: unknown): value is object =>
  typeof value === "object" && value !== null && !isTree(value) && !Array.isArray(value);

/** Returns a copy of `value` with secrets masked. An instance of a class that may hold one is masked as a whole. */
export function maskSecrets(value: unknown, secrets: PathPatterns, at: Path = []): unknown {
  if (at.length > 0 && secrets.has(at)) return value === undefined ? undefined : masked;
  if (isInstance(value) && secrets.touches(at)) return masked;
  if (Array.isArray(value)) return value.map((item, index) => maskSecrets(item, secrets, [...at, String(index)]));
  if (!isTree(value)) return value;
  const copy: Record<string, unknown> = {};
  for (const [name, inner] of Object.entries(value)) copy[name] = maskSecrets(inner, secrets, [...at, name]);
  return copy;
}

/** Describes how the value at `path` has changed, with secrets masked. */
export const differenceAt = (path: Path, before: unknown, after: unknown, secrets: PathPatterns) => ({
  path: pathText(path),
  before: maskSecrets(valueAt(before, path), secrets, path),
  after: maskSecrets(valueAt(after, path), secrets, path),
});

/** Shorter strings occur in messages by chance, and masking them there would reveal them. */
const minRedactedLength = 4;
/** Shorter secrets are part of unrelated values by chance. */
const minEmbeddedLength = 6;

const isText = (value: unknown): value is string | number => typeof value === "string" || typeof value === "number";

/** Returns the strings and numbers in a secret: as they are, and as JSON and URLs escape them. */
export function textsOf(secret: unknown): string[] {
  // A list may have been written with commas, and its items may be too short to be recognized.
  if (Array.isArray(secret) && secret.every(isText)) return [...secret, secret.join()].flatMap(textsOf);
  if (Array.isArray(secret) || isTree(secret)) return Object.values(secret).flatMap(textsOf);
  const text = isText(secret) ? String(secret) : "";
  if (text.length < minRedactedLength) return [];
  // The round trip replaces lone surrogates, for which `encodeURIComponent` throws.
  return [...new Set([text, JSON.stringify(text).slice(1, -1), encodeURIComponent(Buffer.from(text).toString())])];
}

/** Returns the {@link textsOf} all secrets in `value`. */
export const secretTextsOf = (value: unknown, secrets: PathPatterns): string[] =>
  secrets.isEmpty
    ? []
    : findPaths(value, (_, path) => secrets.has(path)).flatMap((path) => textsOf(valueAt(value, path)));

/** Returns whether `value` is one of the secret `texts`, or contains one, as a connection string does. */
export function quotesAny(value: unknown, texts: readonly string[]): boolean {
  if (!isText(value) && !isInstance(value)) return false;
  const content = value instanceof Uint8Array ? Buffer.from(value).toString() : value;
  const shown = isText(content) ? String(content) : inspect(content, inFull);
  // The setters of a URL escape other characters than `encodeURIComponent` does.
  return [shown, percentDecode(shown)].some((form) =>
    texts.some((text) => (text.length < minEmbeddedLength ? form === text : form.includes(text))),
  );
}

/** Neither truncates nor wraps a string. The depth is limited because an instance may refer to the whole application. */
const inFull = { depth: 6, maxArrayLength: null, maxStringLength: null, breakLength: Number.POSITIVE_INFINITY };

/** Masks the secrets of `trees` where `text` quotes them. */
export function redactText(text: string, trees: readonly unknown[], secrets: PathPatterns): string {
  const texts = trees.flatMap((tree) => secretTextsOf(tree, secrets));
  return maskTexts(text, texts);
}

/** Masks the results of {@link secretTextsOf} where `text` quotes them. */
export function maskTexts(text: string, texts: string[]): string {
  // `JSON.parse` quotes an excerpt of its input, which the search for whole secrets would miss.
  const rest = texts.length === 0 ? text : text.replace(/Unexpected token .* is not valid JSON/s, "invalid JSON");
  return texts
    .sort((a, b) => b.length - a.length)
    .reduce((redacted, secret) => redacted.replaceAll(secret, masked), rest);
}

/** Adds to the reason for an automatic return to earlier values that it has brought back the secrets at `paths`. */
export const withRestoredSecrets = (reason: string, paths: readonly Path[]): string =>
  paths.length === 0
    ? reason
    : `${reason}; the earlier value of the secret ${paths.map(pathText).join(", ")} is live again`;
