// The source that reads plain keys.

import { bytesCodec, type Client, InvalidArgumentError, op, type WatchBatch } from "../../sdk/index.ts";
import { checkOptions } from "../../sdk/internal/options.ts";
import { yieldIfBusy } from "../../sdk/internal/time-slice.ts";
import { RangeMirror } from "../../sdk/internal.ts";
import { reasonOf } from "../errors.ts";
import { checkClient } from "../internal/check-client.ts";
import { ListWatch } from "../internal/list-watch.ts";
import { connectionError } from "../internal/waiting.ts";
import {
  asConfigSource,
  type ClusterLocation,
  type ConfigSource,
  type ConfigSourceState,
  type FollowOptions,
  type LiveConfigSource,
  type LiveFeed,
  type SourceImplementation,
  type SourceProblem,
  treeOf,
} from "./config-sources.ts";
import type { Path } from "./config-tree.ts";
import { decodeText, parseDocument } from "./config-value.ts";

/**
 * A source that watches plain keys.
 * - `{ prefix: "config/app/" }`: the key `config/app/http/port` becomes `{ http: { port } }`. Values are parsed like
 *   those of {@link envSource}. Empty keys that end in a slash, which key browsers create as directories, are ignored.
 * - `{ key: "config/app" }`: the key holds a JSON object or a YAML mapping.
 *
 * Keys written by one transaction arrive as one change, even if they belong to several sources of the same client.
 * If the key, or several keys that were the last under the prefix, are deleted at once, the source keeps its values and
 * the configuration emits `warning`.
 *
 * @throws {InvalidArgumentError} A non-empty `prefix` does not end in a slash.
 */
export function clusterSource(
  client: Client,
  keys: { readonly key: string } | { readonly prefix: string },
): ConfigSource {
  checkClient(client);
  checkOptions(keys, ["key", "prefix"], "clusterSource");
  if (Object.keys(keys ?? {}).length !== 1) {
    throw new InvalidArgumentError("invalid clusterSource options: expected either `key` or `prefix`");
  }
  const isOpen = "prefix" in keys && keys.prefix !== "" && !keys.prefix.endsWith("/");
  // Without the slash, `config/app` would also match `config/apple`.
  if (isOpen) throw new InvalidArgumentError(`invalid prefix: expected a trailing slash, as in "${keys.prefix}/"`);
  const location: ClusterLocation =
    "key" in keys
      ? { client, range: keys.key, parse: parseKey }
      : { client, range: { prefix: keys.prefix }, parse: async (values) => parsePrefix(values, keys.prefix) };
  const source: LiveConfigSource = {
    kind: "live",
    timing: client,
    name: "key" in keys ? `cluster ${keys.key}` : `cluster ${keys.prefix}*`,
    clusterId: () => client.clusterId,
    lastError: () => connectionError(client),
    watch: ({ onState, ...listener }) =>
      new ClusterFeed([location], { ...listener, onStates: ([state]) => onState(state!) }),
    location,
    namespace: client.namespace,
  };
  return asConfigSource(source);
}

interface GroupListener extends Omit<FollowOptions, "onState"> {
  /** Called with one state for each source of the group. */
  readonly onStates: (states: readonly ConfigSourceState[]) => Promise<void>;
}

/** Live sources whose states are delivered together. */
export interface SourceGroup {
  /** Positions in the list of sources. */
  readonly indexes: readonly number[];
  readonly watch: (listener: GroupListener) => LiveFeed;
}

/** Groups the plain-key sources by client. Every other live source is a group of its own. */
export function groupSources(sources: readonly SourceImplementation[]): readonly SourceGroup[] {
  const groups: SourceGroup[] = [];
  const byClient = new Map<Client, { readonly indexes: number[]; readonly locations: ClusterLocation[] }>();
  for (const [index, source] of sources.entries()) {
    if (source.kind !== "live") continue;
    const { location } = source;
    if (location === undefined) {
      const watch = ({ onStates, ...listener }: GroupListener): LiveFeed =>
        source.watch({ ...listener, onState: (state) => onStates([state]) });
      groups.push({ indexes: [index], watch });
      continue;
    }
    const members = byClient.get(location.client) ?? { indexes: [], locations: [] };
    byClient.set(location.client, members);
    members.indexes.push(index);
    members.locations.push(location);
  }
  for (const { indexes, locations } of byClient.values()) {
    groups.push({ indexes, watch: (listener) => new ClusterFeed(locations, listener) });
  }
  return groups;
}

/**
 * Watches ranges of one client. A single range is rebuilt from its events, with one state per revision. The watches of
 * several ranges are not ordered with respect to each other, so their events only trigger a read of all ranges at one
 * revision.
 */
class ClusterFeed implements LiveFeed {
  readonly #locations: readonly ClusterLocation[];
  readonly #onStates: GroupListener["onStates"];
  readonly #values = new RangeMirror<Uint8Array, Uint8Array>(({ value }) => value);
  readonly #watches: readonly ListWatch<Uint8Array>[];
  readonly #closing = new AbortController();
  readonly #startMs: number;
  #reading: Promise<unknown> = Promise.resolve();
  /** Revision of the last delivered states. */
  #revision: bigint | undefined;
  /** The number of keys of each location in the last delivered states. */
  #keyCounts: readonly number[] = [];

  constructor(locations: readonly ClusterLocation[], { onStates, ...listener }: GroupListener) {
    this.#locations = locations;
    this.#onStates = onStates;
    this.#startMs = locations[0]!.client.clock.nowMs();
    const onBatch = (batch: WatchBatch<Uint8Array>) =>
      locations.length === 1 ? this.#apply(batch) : this.#read(batch);
    this.#watches = locations.map(
      ({ client, range }) => new ListWatch(client, { range, codec: bytesCodec, onBatch, ...listener }),
    );
  }

  staleForMs(): number {
    if (this.#revision === undefined) return this.#locations[0]!.client.clock.nowMs() - this.#startMs;
    return Math.max(...this.#watches.map((watch) => watch.staleForMs()));
  }

  async close(): Promise<void> {
    const closed = this.#watches.map((watch) => watch.close().then(() => watch.done));
    this.#closing.abort();
    await Promise.all(closed);
  }

  async #apply(batch: WatchBatch<Uint8Array>): Promise<void> {
    for (const revision of this.#values.applyByRevision(batch)) {
      await this.#deliver([this.#values.entries], revision);
      await yieldIfBusy(this.#locations[0]!.client.clock);
    }
  }

  /** A failed read fails the watch that triggered it, which then restarts and triggers another. */
  #read({ kind, revision }: WatchBatch<Uint8Array>): Promise<void> {
    const reading = this.#reading.then(async () => {
      if (kind === "delta" && revision <= (this.#revision ?? 0n)) return;
      const reads = this.#locations.map(({ range }) => op.list(range, { codec: bytesCodec }));
      const txn = this.#locations[0]!.client.txn().then(...reads);
      const result = await txn.commit({ signal: this.#closing.signal });
      const values = result.responses.map(({ items }) => new Map(items.map(({ key, value }) => [key, value])));
      await this.#deliver(values, result.revision);
    });
    this.#reading = reading.catch(() => undefined);
    return reading;
  }

  async #deliver(values: readonly ReadonlyMap<string, Uint8Array>[], revision: bigint): Promise<void> {
    if (this.#closing.signal.aborted) return;
    this.#revision = revision;
    const states = await Promise.all(this.#locations.map(({ parse }, index) => parse(values[index]!)));
    const counts = this.#keyCounts;
    this.#keyCounts = values.map(({ size }) => size);
    const completed = states.map((state, index) => ({
      ...state,
      ...(values[index]!.size === 0 && emptyState(this.#locations[index]!, counts[index])),
      revision,
    }));
    await this.#onStates(completed);
  }
}

/** Deleting a single key under a prefix removes a setting, even the last one. Anything else deletes the configuration. */
function emptyState({ range }: ClusterLocation, previousCount = 0): Pick<ConfigSourceState, "absence" | "warning"> {
  if (typeof range === "string" || previousCount !== 1) return { absence: "deleted" };
  return { warning: `the last key under ${range.prefix} was deleted; its setting now comes from the other sources` };
}

async function parseKey(values: ReadonlyMap<string, Uint8Array>): Promise<Omit<ConfigSourceState, "revision">> {
  const [value] = values.values();
  if (value === undefined) return { tree: {}, problems: [] };
  const text = textOf(value);
  if (text === undefined) return { tree: {}, problems: [{ path: [], message: "expected UTF-8 text" }] };
  try {
    return { ...(await parseDocument(text)), problems: [] };
  } catch (error) {
    return { tree: {}, problems: [{ path: [], message: reasonOf(error) }] };
  }
}

function parsePrefix(values: ReadonlyMap<string, Uint8Array>, prefix: string): Omit<ConfigSourceState, "revision"> {
  const entries: [Path, string][] = [];
  const problems: SourceProblem[] = [];
  for (const [key, value] of values) {
    // Skip the directory markers that key browsers create.
    if (value.length === 0 && key.endsWith("/")) continue;
    const path = key.slice(prefix.length).split("/");
    const text = textOf(value);
    if (text === undefined) problems.push({ path, message: "expected UTF-8 text" });
    else entries.push([path, text]);
  }
  // Sort by key, so that the reported conflict does not depend on the write order.
  entries.sort(([a], [b]) => (a.join("/") < b.join("/") ? -1 : 1));
  const built = treeOf(entries);
  return { ...built, problems: [...problems, ...built.problems] };
}

/** Strips a byte order mark. Returns `undefined` if the value is not UTF-8. */
const textOf = (value: Uint8Array): string | undefined => decodeText(value)?.replace(/^\uFEFF/, "");
