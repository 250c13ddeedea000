// Consul's KV reads. Each request reads and watches the cluster as its caller, so nothing is cached across users.
import { bytesCodec, type Client, type KeyInfo, type KeyOrRange, QuorateError } from "../../../../../sdk/index.ts";
import type { Clock } from "../../../../lib/clock.ts";
import type { Logger } from "../../../../lib/logger.ts";
import type { Random } from "../../../../lib/random.ts";
import type { BlockingQueries } from "../blocking-queries.ts";
import type { HttpRequest } from "../request.ts";
import { ConnectionAbortError, formatJson, HttpError, type HttpResponse, json, text } from "../response.ts";
import { parseIndex, parseMaxStaleMs, parseWaitMs } from "./blocking.ts";
import { type Callers, isDenied } from "./callers.ts";

export interface ConsulKvOptions {
  /** Only keys with one of these prefixes exist for Consul clients. */
  readonly prefixes: readonly string[];
  /** Without them, no key is served. */
  readonly callers: Callers | undefined;
  readonly held: Pick<BlockingQueries<symbol>, "hold" | "onChanged">;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
}

/** Sorted, and without overlap. */
type Ranges = readonly KeyOrRange[];

interface Snapshot {
  readonly revision: bigint;
  /** At most {@link maxKeys} keys. A keys-only read has no values. */
  readonly items: readonly (KeyInfo & { readonly value?: Uint8Array })[];
  readonly count: number;
  /** Whether a member served the read without a quorum. */
  readonly isStale: boolean;
}

const maxKeys = 10_000;
/**
 * An index is a revision times this factor, plus the number of keys in the range at that revision. After a snapshot
 * restore it exceeds 2^53.
 */
const indexFactor = 100_000n;
/** Added to the number of keys if the revision is the store's, as after a delete, and not that of the newest key. */
const storeRevisionFlag = 50_000;
/** No range has this index, so a client notices when its key starts to be served. */
const notServedIndex = 1n;
const maxRememberedIndexes = 2_000;
/** Covers a leader election. */
const readTimeoutMs = 3_000;
/**
 * Spring Cloud Consul polls its prefixes one after another with `wait=55s`, so a change would wait for the queries of
 * all other prefixes. Its queries return early, with an unchanged index.
 */
const springWaitMs = 1_000;

export class ConsulKv {
  readonly #options: ConsulKvOptions;
  /** The last index of recently read ranges, so that deleting the newest key does not lower it. */
  readonly #lastIndexes = new Map<string, bigint>();
  /** When the last read that a quorum confirmed began; initially the start of this server. */
  #lastQuorumMs: number;

  constructor(options: ConsulKvOptions) {
    this.#lastQuorumMs = options.clock.nowMs();
    this.#options = options;
  }

  async get(request: HttpRequest, key: string): Promise<HttpResponse> {
    const { prefixes, callers, logger } = this.#options;
    const isPrefix = request.query.has("recurse") || request.query.has("keys");
    if (key === "" && !isPrefix) throw new HttpError(400, "Missing key name");
    const rangesOf = (name: string) => (isPrefix ? servedPrefixes(name, prefixes) : servedKey(name, prefixes));
    try {
      if (callers === undefined || rangesOf(key).length === 0) return await this.#notServed(request, key);
      return await callers.run(request, (client) =>
        this.#query(client, request, key, rangesOf(key)).catch((error: unknown) => {
          // Clients name the directory `config/web/` as `config/web`, which a role on that directory does not cover.
          const inDirectory = isPrefix && !key.endsWith("/") ? rangesOf(`${key}/`) : [];
          if (!isDenied(error) || inDirectory.length === 0) throw error;
          return this.#query(client, request, key, inDirectory);
        }),
      );
    } catch (error) {
      if (error instanceof QuorateError && error.message.includes("larger than max")) throw tooLarge(key);
      if (!(error instanceof QuorateError) && !(error instanceof HttpError && error.status >= 500)) throw error;
      if (!request.signal.aborted) logger.log("warn", "failed to read Consul KV", { key, error });
      // After a 5xx response, Spring drops its configuration and never retries. After a lost connection it keeps it.
      throw new ConnectionAbortError();
    }
  }

  /** Responds as for a missing key, because clients have defaults for those but give up after an error. */
  async #notServed({ query, signal }: HttpRequest, key: string): Promise<HttpResponse> {
    const { held, random, logger } = this.#options;
    if (parseIndex(query.get("index")) === notServedIndex) await held.hold(Symbol(), waitMsOf(query, random), signal);
    else logger.log("warn", "a Consul client read a key outside --consul-kv-prefix; responding with 404", { key });
    const headers = {
      "X-Consul-Index": `${notServedIndex}`,
      "X-Consul-KnownLeader": "true",
      "X-Consul-LastContact": "0",
    };
    return { ...text("", 404), headers };
  }

  async #query(client: Client, request: HttpRequest, key: string, ranges: Ranges): Promise<HttpResponse> {
    const { clock, random } = this.#options;
    const { query, signal } = request;
    const seen = parseIndex(query.get("index"));
    const endMs = clock.nowMs() + waitMsOf(query, random);
    while (seen > 0) {
      const revision = await revisionIfUnchanged(client, ranges, seen, request);
      if (revision === undefined) break;
      await this.#waitForEvent(client, ranges, revision, endMs - clock.nowMs(), signal);
      if (clock.nowMs() >= endMs) break;
    }
    const readMs = clock.nowMs();
    const snapshot = await read(client, ranges, request, query.has("keys"));
    if (!snapshot.isStale) this.#lastQuorumMs = Math.max(this.#lastQuorumMs, readMs);
    if (snapshot.count > maxKeys) throw tooLarge(key);
    if (snapshot.isStale && snapshot.revision < revisionOf(seen)) throw new HttpError(503, "the member is behind");
    const headers = {
      "X-Consul-Index": String(this.#indexOf(JSON.stringify(ranges), snapshot, seen)),
      "X-Consul-KnownLeader": String(!snapshot.isStale),
      "X-Consul-LastContact": String(snapshot.isStale ? Math.ceil(clock.nowMs() - this.#lastQuorumMs) : 0),
    };
    return { ...responseOf(snapshot, key, query), headers };
  }

  /** Waits for a change after `revision`, or for `waitMs`. */
  async #waitForEvent(
    client: Client,
    ranges: Ranges,
    revision: bigint,
    waitMs: number,
    signal: AbortSignal,
  ): Promise<void> {
    const { held } = this.#options;
    const subject = Symbol();
    const watches = ranges.map((range) =>
      client.watch(range, { codec: bytesCodec, startRevision: revision + 1n, resync: "error" }),
    );
    let failure: unknown;
    const watching = watches.map(async (watch) => {
      try {
        for await (const _ of watch) break;
      } catch (error) {
        // After a compaction, the next read shows whether anything has changed.
        if (!(error instanceof QuorateError && error.code === "COMPACTED")) failure = error;
      }
      held.onChanged([subject]);
    });
    try {
      await held.hold(subject, Math.max(0, waitMs), signal);
      if (failure !== undefined) throw failure;
    } finally {
      await Promise.all([...watches.map((watch) => watch.close()), ...watching]);
    }
  }

  /** Returns the previous index while the range is unchanged, and a higher one after any change. */
  #indexOf(range: string, snapshot: Snapshot, seen: bigint): bigint {
    const previous = seen > 0 ? seen : (this.#lastIndexes.get(range) ?? 0n);
    const newest = toIndex(newestRevision(snapshot), snapshot.count);
    const hasNewKey = snapshot.count > 0 && revisionOf(newest) > revisionOf(previous);
    const changed = hasNewKey ? newest : toIndex(snapshot.revision, snapshot.count + storeRevisionFlag);
    const index = previous > 0 && isUnchanged(snapshot, previous) ? previous : changed;
    if (this.#lastIndexes.size >= maxRememberedIndexes) this.#lastIndexes.clear();
    // Do not remember an index that the client supplied, because it would then be served to other clients.
    if (index !== seen) this.#lastIndexes.set(range, index);
    return index;
  }
}

const waitMsOf = (query: URLSearchParams, random: Random): number =>
  query.has("recurse") && query.get("wait") === "55s" ? springWaitMs : parseWaitMs(query.get("wait"), random.next());

const servedKey = (key: string, served: readonly string[]): Ranges =>
  served.some((prefix) => key.startsWith(prefix)) ? [key] : [];

/** Returns the parts of a prefix that are served: `config` has the part `config/`. */
function servedPrefixes(wanted: string, served: readonly string[]): Ranges {
  if (served.some((prefix) => wanted.startsWith(prefix))) return [{ prefix: wanted }];
  const parts = [...new Set(served.filter((prefix) => prefix.startsWith(wanted)))].sort();
  const isNested = (part: string): boolean => parts.some((other) => other !== part && part.startsWith(other));
  return parts.filter((part) => !isNested(part)).map((prefix) => ({ prefix }));
}

const toIndex = (revision: bigint, count: number): bigint => revision * indexFactor + BigInt(count);

const revisionOf = (index: bigint): bigint => index / indexFactor;

const newestRevision = ({ items }: Snapshot): bigint =>
  items.reduce((max, { modRevision }) => (modRevision > max ? modRevision : max), 0n);

/**
 * Whether the range is as it was at `index`. If no key was written since the index's revision, keys can only have been
 * deleted, which changes the count, so no history is needed. After a snapshot restore, the newest key is older or the
 * index is in the future.
 */
function isUnchanged(snapshot: Snapshot, index: bigint): boolean {
  const [revision, newest] = [revisionOf(index), newestRevision(snapshot)];
  if (index === toIndex(newest, snapshot.count)) return true;
  const isSameCount = index === toIndex(revision, snapshot.count + storeRevisionFlag);
  return isSameCount && newest <= revision && revision <= snapshot.revision;
}

/** Returns only the revision, so that a blocked query retains no keys. */
async function revisionIfUnchanged(
  client: Client,
  ranges: Ranges,
  index: bigint,
  request: HttpRequest,
): Promise<bigint | undefined> {
  const snapshot = await read(client, ranges, request, true);
  return snapshot.count <= maxKeys && isUnchanged(snapshot, index) ? snapshot.revision : undefined;
}

/** Without a quorum, falls back to one member's state, whose age is unknown, unless the query limits the age. */
async function read(client: Client, ranges: Ranges, request: HttpRequest, keysOnly: boolean): Promise<Snapshot> {
  const mayBeStale = parseMaxStaleMs(request.query) === Number.POSITIVE_INFINITY;
  const list = async (serializable: boolean): Promise<Snapshot> => {
    const options = { signal: request.signal, timeout: readTimeoutMs, serializable };
    let snapshot: Snapshot | undefined;
    for (const range of ranges) {
      const at = snapshot === undefined ? {} : { revision: snapshot.revision };
      const page = await client.kv.list(range, { ...options, ...at, codec: bytesCodec, limit: keysOnly ? 1 : maxKeys });
      const { revision } = snapshot ?? page;
      const count = (snapshot?.count ?? 0) + page.count;
      const isComplete = !keysOnly || page.count <= 1 || count > maxKeys;
      const items = isComplete ? page.items : await client.kv.keys(range, { ...options, revision, serializable: true });
      snapshot = { revision, count, items: [...(snapshot?.items ?? []), ...items], isStale: serializable };
      if (count > maxKeys) break;
    }
    return snapshot!;
  };
  try {
    return await list(false);
  } catch (error) {
    const isOutage = error instanceof QuorateError && ["UNAVAILABLE", "TIMEOUT"].includes(error.code);
    if (!isOutage || !mayBeStale) throw error;
    return list(true);
  }
}

function responseOf({ items }: Snapshot, key: string, query: URLSearchParams): HttpResponse {
  // Spring fails to start if this response has a body.
  if (items.length === 0) return text("", 404);
  if (query.has("keys")) {
    const separator = query.get("separator") ?? "";
    const names = items.map((item) => {
      const at = separator === "" ? -1 : item.key.indexOf(separator, key.length);
      return at < 0 ? item.key : item.key.slice(0, at + separator.length);
    });
    return json(formatJson([...new Set(names)], query));
  }
  if (query.has("raw") && !query.has("recurse")) {
    return { status: 200, type: "text/plain", body: Buffer.from(items[0]!.value!) };
  }
  const pairs = items.map(({ key, value = new Uint8Array(), createRevision, modRevision }) => ({
    LockIndex: 0,
    Key: key,
    Flags: 0,
    Value: value.length === 0 ? null : Buffer.from(value).toString("base64"),
    // Clients may use ModifyIndex as the index of a blocking query.
    CreateIndex: String(toIndex(createRevision, 1)),
    ModifyIndex: String(toIndex(modRevision, 1)),
  }));
  // JSON.stringify cannot write a bigint. The pattern cannot match inside a key, whose quotes are escaped.
  return json(formatJson(pairs, query).replace(/("(?:Create|Modify)Index": ?)"(\d+)"/g, "$1$2"));
}

const tooLarge = (key: string): HttpError =>
  new HttpError(413, `failed to read "${key}": it has more than ${maxKeys} keys or 16 MiB; use a longer prefix`);
