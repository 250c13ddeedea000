// Consul's KV reads. Each request reads and watches the cluster as its caller, so nothing is cached across users.

import type { StructuredLogger } from "../../../../lib/log/logger.ts";
import type { SeededRandom } from "../../../../lib/seeded-random.ts";
import type { Clock } from "../../../../lib/time/clock.ts";
import { isDenied } from "../../../../sdk/for-recipes.ts";
import { bytesCodec, QuorateError } from "../../../../sdk/index.ts";
import type { BlockingQueries } from "../blocking-queries.ts";
import type { HttpRequest } from "../request.ts";
import { ConnectionAbortError, formatJson, HttpError, type HttpResponse, json, text } from "../response.ts";
import { parseIndex, parseWaitMs } from "./blocking.ts";
import type { Callers } from "./callers.ts";
import { fieldOfRevision, indexFactor, indexOfRevision, lowestIndex, maxLead, unwrap } from "./indexes.ts";
import {
  isNewestModifyIndex,
  KvRange,
  maxKeys,
  type Ranges,
  revisionOf,
  type Snapshot,
  storeIndexOf,
} from "./kv-range.ts";

export interface ConsulKvOptions {
  /** Only keys with one of these prefixes exist for Consul clients. */
  readonly prefixes: readonly string[];
  /** Without them, no key is served. */
  readonly callers: Callers | undefined;
  readonly held: Pick<BlockingQueries<symbol>, "hold" | "onChanged">;
  readonly clock: Clock;
  readonly random: SeededRandom;
  readonly logger: StructuredLogger;
}

/** No range has this index, so a client notices when its key starts to be served. */
const notServedIndex = BigInt(lowestIndex);
const maxRememberedRanges = 2_000;
/**
 * Spring Cloud Consul polls its prefixes one after another with `wait=55s`, so a change would wait for the queries of
 * all other prefixes. Its queries return early, with an unchanged index.
 */
const springWaitMs = 1_000;
/**
 * A client that blocks on the newest ModifyIndex has no newer index after a deletion, so it repeats a query that returns
 * at once. After this many such queries for a range, they wait for {@link repeatWaitMs}.
 */
const maxPromptRepeats = 10;
const repeatWaitMs = 1_000;

export class ConsulKv {
  readonly #options: ConsulKvOptions;
  /** The last index of recently read ranges, so that deleting the newest key does not lower it. */
  readonly #lastIndexes = new Map<string, bigint>();
  /** See {@link maxPromptRepeats}. Keyed by range and index. */
  readonly #repeats = new Map<string, number>();
  /** When the last read that a quorum confirmed began; initially the start of this server. */
  #lastQuorumMs: number;

  constructor(options: ConsulKvOptions) {
    this.#lastQuorumMs = options.clock.nowMs();
    this.#options = options;
  }

  async get(request: HttpRequest, key: string): Promise<HttpResponse> {
    const { prefixes, callers, clock, logger } = this.#options;
    const isPrefix = request.query.has("recurse") || request.query.has("keys");
    if (key === "" && !isPrefix) throw new HttpError(400, "Missing key name");
    const rangesOf = (name: string) => (isPrefix ? servedPrefixes(name, prefixes) : servedKey(name, prefixes));
    try {
      if (callers === undefined || rangesOf(key).length === 0) return await this.#notServed(request, key);
      return await callers.run(request, (client) =>
        this.#query(new KvRange(client, rangesOf(key), request, clock), request, key).catch((error: unknown) => {
          // Clients name the directory `config/web/` as `config/web`, which a role on that directory does not cover.
          const inDirectory = isPrefix && !key.endsWith("/") ? rangesOf(`${key}/`) : [];
          if (!isDenied(error) || inDirectory.length === 0) throw error;
          return this.#query(new KvRange(client, inDirectory, request, clock), request, key);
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

  async #query(range: KvRange, request: HttpRequest, key: string): Promise<HttpResponse> {
    const { clock, random } = this.#options;
    const { query, signal } = request;
    const seen = parseIndex(query.get("index"));
    const endMs = clock.nowMs() + waitMsOf(query, random);
    while (seen > 0n) {
      const { revision, state } = await compare(range, seen);
      const restMs = endMs - clock.nowMs();
      if (state === "deleted" && this.#countRepeat(range, seen) > maxPromptRepeats) {
        await this.#waitForEvent(range, revision, Math.min(restMs, repeatWaitMs), signal);
      }
      if (state !== "unchanged") break;
      const mayBlockAgain = await this.#waitForEvent(range, revision, restMs, signal);
      if (!mayBlockAgain || clock.nowMs() >= endMs) break;
    }
    const readMs = clock.nowMs();
    const snapshot = await range.read(query.has("keys"));
    if (!snapshot.isStale) this.#lastQuorumMs = Math.max(this.#lastQuorumMs, readMs);
    if (snapshot.count > maxKeys) throw tooLarge(key);
    const isUnchanged = seen > 0n && (await range.isUnchanged(snapshot, seen));
    if (!isUnchanged && snapshot.isStale && isBehind(snapshot, seen)) throw new HttpError(503, "the member is behind");
    const unwrapped = isNewestModifyIndex(snapshot, seen) ? indexOfRevision(snapshot.newestRevision) : seen;
    const headers = {
      "X-Consul-Index": String(isUnchanged ? unwrapped : await this.#nextIndex(range, snapshot, seen)),
      "X-Consul-KnownLeader": String(!snapshot.isStale),
      "X-Consul-LastContact": String(snapshot.isStale ? Math.ceil(clock.nowMs() - this.#lastQuorumMs) : 0),
    };
    return { ...responseOf(snapshot, key, query), headers };
  }

  /** Waits for a change after `revision`, or for `waitMs`. Returns whether the query may block again. */
  async #waitForEvent(
    { client, ranges }: KvRange,
    revision: bigint,
    waitMs: number,
    signal: AbortSignal,
  ): Promise<boolean> {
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
      const mayBlockAgain = await held.hold(subject, Math.max(0, waitMs), signal);
      if (failure !== undefined) throw failure;
      return mayBlockAgain;
    } finally {
      await Promise.all([...watches.map((watch) => watch.close()), ...watching]);
    }
  }

  /** Returns an index after `seen`, which stays the same while the range is unchanged. */
  async #nextIndex(range: KvRange, snapshot: Snapshot, seen: bigint): Promise<bigint> {
    const name = JSON.stringify(range.ranges);
    const last = this.#lastIndexes.get(name);
    const seenRevision = revisionOf(seen, snapshot);
    const lastRevision = (last ?? 0n) / indexFactor;
    if (last !== undefined && lastRevision > seenRevision && (await range.isUnchanged(snapshot, last))) return last;
    const newest = range.newestIndexOf(snapshot);
    const hasNewKey = snapshot.newestRevision > (seen === 0n ? lastRevision : seenRevision);
    const index = hasNewKey && (await range.isUnchanged(snapshot, newest)) ? newest : storeIndexOf(snapshot);
    if (this.#lastIndexes.size >= maxRememberedRanges) this.#lastIndexes.clear();
    this.#lastIndexes.set(name, index);
    return index;
  }

  #countRepeat({ ranges }: KvRange, index: bigint): number {
    const name = JSON.stringify([ranges, String(index)]);
    const count = (this.#repeats.get(name) ?? 0) + 1;
    if (this.#repeats.size >= maxRememberedRanges) this.#repeats.clear();
    this.#repeats.set(name, count);
    return count;
  }
}

const waitMsOf = (query: URLSearchParams, random: SeededRandom): number =>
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

interface Comparison {
  readonly revision: bigint;
  /** `deleted`: the index is still the newest ModifyIndex, but other keys were deleted. */
  readonly state: "unchanged" | "deleted" | "changed";
}

/** Returns no keys, so that a blocked query retains none. */
async function compare(range: KvRange, index: bigint): Promise<Comparison> {
  const snapshot = await range.read(true);
  const { revision, count } = snapshot;
  if (count > maxKeys) return { revision, state: "changed" };
  if (await range.isUnchanged(snapshot, index)) return { revision, state: "unchanged" };
  return { revision, state: isNewestModifyIndex(snapshot, index) ? "deleted" : "changed" };
}

/** Whether the client has seen a later revision than the snapshot's. */
function isBehind({ revision }: Snapshot, seen: bigint): boolean {
  const next = (revision + 1n) * indexFactor;
  return unwrap(seen, next + maxLead) >= next;
}

function responseOf(snapshot: Snapshot, key: string, query: URLSearchParams): HttpResponse {
  const { items } = snapshot;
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
    return { status: 200, type: "text/plain", body: Buffer.from(items[0]!.value!, "base64") };
  }
  // Clients block on the highest ModifyIndex, so a key from before the indexes wrapped around must not have it.
  const highest = fieldOfRevision(snapshot.newestRevision);
  const indexOf = (revision: bigint): number => {
    const index = fieldOfRevision(revision);
    return index > highest ? lowestIndex : index;
  };
  const pairs = items.map(({ key, value, createRevision, modRevision }) => {
    const ModifyIndex = indexOf(modRevision);
    const CreateIndex = Math.min(indexOf(createRevision), ModifyIndex);
    return { LockIndex: 0, Key: key, Flags: 0, Value: value || null, CreateIndex, ModifyIndex };
  });
  return json(formatJson(pairs, query));
}

const tooLarge = (key: string): HttpError =>
  new HttpError(413, `failed to read "${key}": it has more than ${maxKeys} keys or 16 MiB; use a longer prefix`);
