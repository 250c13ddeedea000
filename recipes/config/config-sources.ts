// Configuration sources. Later sources in the list override earlier ones.

import { readFile } from "node:fs/promises";
import { bytes, type Client, InvalidArgumentError, type WatchBatch } from "../../sdk/index.ts";
import { monotonicMs } from "../../sdk/internal/abort.ts";
import { ListWatch } from "../internal/list-watch.ts";
import { connectionError } from "../internal/waiting.ts";
import { type ConfigTree, isTree, type Path, problemOf } from "./config-tree.ts";
import { parseJson, parseValue } from "./config-value.ts";

/** A structural error in a source's data, independent of the schema. */
export interface SourceProblem {
  readonly path: Path;
  readonly message: string;
}

/** A snapshot of a source's values. */
export interface SourceState {
  /** The source's values. */
  readonly tree: ConfigTree;
  /** Structural errors. If there are any, the state is rejected. */
  readonly problems: readonly SourceProblem[];
  /** Store revision of the snapshot; `0n` for sources outside the cluster. */
  readonly revision: bigint;
}

/** A source that is read on demand: at startup and on {@link Config.reload}. */
export interface StaticSource {
  readonly kind: "static";
  readonly name: string;
  /** Reads the source. A thrown error becomes `CONFIG_UNAVAILABLE`. */
  readonly read: () => SourceState | Promise<SourceState>;
}

/** A source that pushes every change. */
export interface LiveSource {
  readonly kind: "live";
  readonly name: string;
  /** Returns the ID of the source's cluster; `undefined` until a member has responded. */
  readonly clusterId: () => bigint | undefined;
  /** Returns the reason why the source has not delivered a state yet, if known. */
  readonly lastError?: () => Error | undefined;
  /** Starts delivering states in order: one per revision, except for revisions that were compacted. */
  readonly watch: (options: FollowOptions) => LiveFeed;
}

/** An entry of {@link ConfigOptions.sources}. */
export type ConfigSource = StaticSource | LiveSource;

export interface FollowOptions {
  /** Called with each state. The next state is not read until the returned promise resolves. */
  readonly onState: (state: SourceState) => Promise<void>;
  /** Called when the watch fails. The watch is then retried. */
  readonly onError: (error: unknown) => void;
}

export interface LiveFeed {
  /** Milliseconds since the feed was last connected; 0 while it is connected. */
  staleForMs(): number;
  close(): Promise<void>;
}

const noRevision = 0n;

/** A source of default values. List it first, so that all other sources override it. */
export const defaults = (tree: ConfigTree): StaticSource => ({
  kind: "static",
  name: "defaults",
  read: () => ({ tree, problems: [], revision: noRevision }),
});

/** Options of {@link file}. */
export interface FileOptions {
  /** If `true`, a missing file is treated as empty. Default: `false`; a missing file is an error. */
  readonly optional?: boolean;
  /** Parses the file's content into an object, for example a YAML parser. Default: JSON. */
  readonly parse?: (text: string) => unknown;
}

/** A source that reads an object from a UTF-8 file, at startup and on {@link Config.reload}. */
export const file = (path: string, options: FileOptions = {}): StaticSource => ({
  kind: "static",
  name: `file ${path}`,
  read: async () => {
    let text: string;
    try {
      text = await readFile(path, "utf8");
    } catch (error) {
      if (options.optional && (error as NodeJS.ErrnoException).code === "ENOENT") return emptyState;
      throw error;
    }
    // Strip the byte order mark that some editors write.
    const parsed = (options.parse ?? parseJson)(text.replace(/^\uFEFF/, ""));
    if (!isTree(parsed)) throw new TypeError(`invalid config file ${path}: expected an object`);
    return { tree: parsed, problems: [], revision: noRevision };
  },
});

const emptyState: SourceState = { tree: {}, problems: [], revision: noRevision };

/** Options of {@link env}. */
export interface EnvOptions {
  /** Only variables with this prefix are read. The prefix is removed from the path. */
  readonly prefix: string;
  /** The variables to read. Default: `process.env`. */
  readonly variables?: { readonly [name: string]: string | undefined };
}

/**
 * A source that reads environment variables. With the prefix `APP_`, `APP_HTTP__MAX_CONNECTIONS=5` becomes `{ http: {
 * maxConnections: 5 } }`: a double underscore separates path segments, and each segment is converted to camel case.
 *
 * Values are parsed as JSON if possible and kept as strings otherwise. Numbers that would not round-trip, such as the
 * version `1.10`, stay strings.
 */
export const env = (options: EnvOptions): StaticSource => ({
  kind: "static",
  name: "environment",
  read: () => {
    const entries: [Path, unknown][] = [];
    for (const [name, text] of Object.entries(options.variables ?? process.env)) {
      if (text === undefined || !name.startsWith(options.prefix)) continue;
      const path = name.slice(options.prefix.length).split("__").map(toCamelCase);
      entries.push([path, parseValue(text)]);
    }
    return { ...treeOf(entries), revision: noRevision };
  },
});

const toCamelCase = (name: string): string =>
  name.toLowerCase().replace(/_+([^_])/g, (_, letter: string) => letter.toUpperCase());

/** Builds a tree from paths and values. Reports duplicate paths and paths that pass through another value. */
function treeOf(entries: readonly (readonly [Path, unknown])[]): Omit<SourceState, "revision"> {
  const tree: Record<string, unknown> = {};
  const problems: SourceProblem[] = [];
  for (const [path, value] of entries) {
    const problem = problemOf(path) ?? (place(tree, path, value) ? undefined : "conflicts with a parent or child key");
    if (problem !== undefined) problems.push({ path, message: problem });
  }
  return { tree, problems };
}

function place(tree: Record<string, unknown>, path: Path, value: unknown): boolean {
  let current = tree;
  for (const name of path.slice(0, -1)) {
    if (!Object.hasOwn(current, name)) current[name] = {};
    const next = current[name];
    if (!isTree(next)) return false;
    current = next as Record<string, unknown>;
  }
  const last = path.at(-1) as string;
  if (Object.hasOwn(current, last)) return false;
  current[last] = value;
  return true;
}

/** Location in the store: one key that holds a JSON object, or a prefix ending in a slash with one key per value. */
export type ClusterKeys = { readonly key: string } | { readonly prefix: string };

/**
 * A source that watches the store.
 * - `{ prefix: "config/app/" }`: the key `config/app/http/port` becomes `{ http: { port } }`. Values are parsed like
 *   those of {@link env}. Keys written by one transaction arrive as one change. Empty keys that end in a slash, which
 *   key browsers create as directories, are ignored.
 * - `{ key: "config/app" }`: the key holds one JSON object.
 *
 * @throws {InvalidArgumentError} A non-empty `prefix` does not end in a slash.
 */
export function cluster(client: Client, keys: ClusterKeys): LiveSource {
  const isOpen = "prefix" in keys && keys.prefix !== "" && !keys.prefix.endsWith("/");
  // Without the slash, `config/app` would also match `config/apple`.
  if (isOpen) throw new InvalidArgumentError(`invalid prefix: expected a trailing slash, as in "${keys.prefix}/"`);
  return {
    kind: "live",
    name: "key" in keys ? `cluster ${keys.key}` : `cluster ${keys.prefix}*`,
    clusterId: () => client.clusterId,
    lastError: () => connectionError(client),
    watch: (options) => new ClusterFeed(client, keys, options),
  };
}

const decoder = new TextDecoder("utf-8", { fatal: true });

/** Watches keys in the store and delivers one state per revision. */
class ClusterFeed implements LiveFeed {
  readonly #keys: ClusterKeys;
  readonly #options: FollowOptions;
  readonly #values = new Map<string, Uint8Array>();
  readonly #watch: ListWatch<Uint8Array>;
  readonly #startMs = monotonicMs();
  #hasState = false;
  #isClosed = false;

  constructor(client: Client, keys: ClusterKeys, options: FollowOptions) {
    this.#keys = keys;
    this.#options = options;
    this.#watch = new ListWatch(client, {
      range: "key" in keys ? keys.key : { prefix: keys.prefix },
      codec: bytes,
      onBatch: (batch) => this.#apply(batch),
      onError: options.onError,
      onEnd: () => undefined,
    });
  }

  staleForMs(): number {
    return this.#hasState ? this.#watch.staleForMs() : monotonicMs() - this.#startMs;
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#watch.close();
    await this.#watch.done;
  }

  async #apply(batch: WatchBatch<Uint8Array>): Promise<void> {
    this.#hasState = true;
    if (batch.isFullState) this.#values.clear();
    const isOneState = batch.kind !== "delta";
    for (const [index, event] of batch.events.entries()) {
      if (event.type === "delete") this.#values.delete(event.key);
      else this.#values.set(event.key, event.kv.value);
      const next = batch.events[index + 1];
      if (!isOneState && next?.modRevision !== event.modRevision) await this.#notify(event.modRevision);
    }
    if (isOneState) await this.#notify(batch.revision);
  }

  async #notify(revision: bigint): Promise<void> {
    if (this.#isClosed) return;
    const state = "key" in this.#keys ? this.#document() : this.#tree(this.#keys.prefix);
    await this.#options.onState({ ...state, revision });
  }

  #document(): Omit<SourceState, "revision"> {
    const [value] = this.#values.values();
    if (value === undefined) return { tree: {}, problems: [] };
    const parsed = parseValue(textOf(value) ?? "");
    if (isTree(parsed)) return { tree: parsed, problems: [] };
    return { tree: {}, problems: [{ path: [], message: "expected a JSON object" }] };
  }

  #tree(prefix: string): Omit<SourceState, "revision"> {
    const entries: [Path, unknown][] = [];
    const problems: SourceProblem[] = [];
    for (const [key, value] of this.#values) {
      // Skip the directory markers that key browsers create.
      if (value.length === 0 && key.endsWith("/")) continue;
      const path = key.slice(prefix.length).split("/");
      const text = textOf(value);
      if (text === undefined) problems.push({ path, message: "expected UTF-8 text" });
      else entries.push([path, parseValue(text)]);
    }
    // Sort by key, so that the reported conflict does not depend on the write order.
    entries.sort(([a], [b]) => (a.join("/") < b.join("/") ? -1 : 1));
    const built = treeOf(entries);
    return { tree: built.tree, problems: [...problems, ...built.problems] };
  }
}

function textOf(value: Uint8Array): string | undefined {
  try {
    return decoder.decode(value);
  } catch {
    // Not UTF-8; the caller reports it.
    return undefined;
  }
}
