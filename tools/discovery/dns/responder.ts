// Maps a query packet to its response. Most queries are identical except for their ID, so encoded responses are cached,
// one for each rotation of the records, until the zone's data changes.
import { isIPv6 } from "node:net";
import { type ByteString, byteStringFrom } from "../../../lib/bytes/byte-string.ts";
import type { StructuredLogger } from "../../../lib/log/logger.ts";
import {
  bytesOf,
  clearAuthoritative,
  isTruncated,
  type PacketParts,
  type Query,
  responseCodes,
  writePacket,
} from "./packet-writer.ts";
import { cacheKeyOf, readQuery } from "./query-reader.ts";
import { type DnsRecord, isWritable, labelsOf, type Question, type Zone, type ZoneResult } from "./records.ts";
import type { Upstream } from "./upstream.ts";

export interface ResponderOptions {
  /** Consulted in order; the first zone that contains the name responds. */
  readonly zones: readonly Zone[];
  /** Resolves other names and instance hostnames. Without it, queries for other names get REFUSED. */
  readonly upstream: Upstream | undefined;
  /** TTL of addresses that were resolved upstream. */
  readonly ttlSeconds: number;
  /** Maximum size of a UDP response to a client that accepts as much. Default: 1,232. */
  readonly maxUdpPayloadBytes?: number | undefined;
  /** While this returns true, queries for the names in the zones fail, so that resolvers ask another server. */
  readonly isSuperseded?: () => boolean;
  readonly logger?: StructuredLogger;
}

/** Larger datagrams risk IP fragmentation, and fragments are often dropped. */
const defaultMaxUdpPayloadBytes = 1_232;

/**
 * Size limit of the cache. Many resolvers randomize each query, so most entries are never reused, and one TCP response
 * can have 64 kB.
 */
const maxCacheBytes = 64 * 1024 * 1024;
/** Estimated overhead of a cache entry, excluding its key and packets. */
const cacheEntryOverheadBytes = 1_024;
/** Estimated overhead of a record or packet object. */
const objectBytes = 512;
/**
 * Multiples of the golden ratio, modulo 1, are evenly distributed at any stride, so no query pattern favors particular
 * records.
 */
const goldenShare = (Math.sqrt(5) - 1) / 2;

/** Limits the lookups for one query, because aliases can form loops and wide trees. */
const maxAliasLookups = 64;
/** Additional records are optional: a client looks up the SRV targets that have none. */
const maxResolvedTargets = 16;

/** What aliases lead to. */
interface ResolvedAliases {
  /** Address records from this server's zones. */
  readonly records: readonly DnsRecord[];
  /** Names outside those zones. */
  readonly external: readonly string[];
  /** Whether one of the zones is unavailable. */
  readonly hasFailed: boolean;
}

interface CachedResponse {
  readonly version: number;
  /** The entry is valid while this returns `version`. */
  readonly currentVersion: () => number;
  /** One rotation per record. Most clients use only the first address, so each record must take that position. */
  readonly turnCount: number;
  /** Index of the first record of the first rotation. */
  readonly first: number;
  /** The encoded rotations, built lazily. A Buffer would retain the whole slab of Node's pool that it is part of. */
  readonly turns: ByteString[];
  /** The input for the remaining rotations. Held from the second query until all rotations are built. */
  parts?: PacketParts | undefined;
  next: number;
}

export class Responder {
  readonly #options: ResponderOptions;
  readonly #cache = new Map<string, CachedResponse>();
  #cacheBytes = 0;
  #spread = 0;
  #hasWarnedOfTruncation = false;

  constructor(options: ResponderOptions) {
    this.#options = options;
  }

  /**
   * Returns the response, or a promise if an upstream query is needed. `undefined` means that no response should be sent,
   * and that a TCP connection should be closed.
   */
  respond(packet: Buffer, isTcp: boolean): Buffer | Promise<Buffer | undefined> | undefined {
    // The key includes the transport, because TCP responses can be longer.
    const key = `${isTcp ? "t" : "u"}${cacheKeyOf(packet)}`;
    const isSuperseded = this.#options.isSuperseded?.() ?? false;
    const known = isSuperseded ? undefined : this.#cache.get(key);
    const cache = known?.currentVersion() === known?.version ? known : undefined;
    const ready = cache?.turns[cache.next];
    if (cache !== undefined && ready !== undefined) {
      cache.next = (cache.next + 1) % cache.turnCount;
      return numbered(ready, packet);
    }
    const read = readQuery(packet, isTcp, this.#options.maxUdpPayloadBytes ?? defaultMaxUdpPayloadBytes);
    if (read.kind === "ignored") return undefined;
    const { query } = read;
    if (read.kind !== "question") return this.#reject(query, read.kind);
    if (cache?.parts !== undefined) return this.#writeTurn(cache, query, cache.parts);
    const answer = this.#find(read.question);
    if (answer === undefined) {
      const { upstream } = this.#options;
      return upstream === undefined ? this.#reject(query, "refused") : forward(query, isTcp, upstream);
    }
    // c-ares, and so Node.js, gives up after SERVFAIL. It moves on if it is sent to TCP and that connection closes.
    if (isSuperseded || answer.kind === "failed") return isTcp ? undefined : this.#reject(query, "failed", true);
    const { aliases = [] } = answer;
    if (aliases.length > 0) return this.#resolve(query, read.question, answer, aliases);
    const targeted = answer.records.map((record, index) =>
      index < maxResolvedTargets ? this.#withTargetAddresses(record) : record,
    );
    // The version of a result does not cover the names that it refers to, so such a response is not cached.
    if (targeted.some((record, index) => record !== answer.records[index]))
      return this.#writeOnce(query, answer, targeted);
    const parts = this.#partsOf(answer, answer.records);
    if (cache === undefined) return this.#writeTurn(this.#keep(key, answer, parts), query, parts);
    cache.parts = parts;
    // Each record is held twice: as an object and in encoded form.
    this.#countBytes(2 * (bytesOf(parts.records) + parts.records.length * objectBytes));
    return this.#writeTurn(cache, query, parts);
  }

  /** Encodes and caches the next rotation. */
  #writeTurn(cache: CachedResponse, query: Query, parts: PacketParts): Buffer {
    const written = writePacket(query, parts, cache.first + cache.next);
    if (query.isLimitedByServer && isTruncated(written)) this.#warnOfTruncation(query, parts);
    cache.turns.push(byteStringFrom(written));
    cache.next = (cache.next + 1) % cache.turnCount;
    if (cache.next === 0) cache.parts = undefined;
    this.#countBytes(written.length + objectBytes);
    return written;
  }

  /** Logs only once, because most clients retry over TCP and are not affected. */
  #warnOfTruncation({ maxUdpPayloadBytes }: Query, { records }: PacketParts): void {
    if (this.#hasWarnedOfTruncation) return;
    this.#hasWarnedOfTruncation = true;
    const message = "truncated a UDP response; for clients that never use TCP, raise --max-udp-payload-bytes";
    this.#options.logger?.log("warn", message, { records: records.length, limit: maxUdpPayloadBytes });
  }

  #keep(key: string, { version }: ZoneResult, { records }: PacketParts): CachedResponse {
    const turnCount = Math.max(1, records.length);
    const first = this.#pick(turnCount);
    const cache: CachedResponse = { version: version(), currentVersion: version, turnCount, first, turns: [], next: 0 };
    this.#cache.set(key, cache);
    this.#countBytes(key.length + cacheEntryOverheadBytes);
    return cache;
  }

  /** Picks a starting rotation for a query that has no cache entry. */
  #pick(count: number): number {
    this.#spread = (this.#spread + goldenShare) % 1;
    return Math.floor(this.#spread * count);
  }

  /** Clears the cache when it exceeds its limit. Frequent queries refill it quickly. */
  #countBytes(bytes: number): void {
    this.#cacheBytes += bytes;
    if (this.#cacheBytes <= maxCacheBytes) return;
    this.#cache.clear();
    this.#cacheBytes = 0;
  }

  #find(question: Question): ZoneResult | undefined {
    for (const zone of this.#options.zones) {
      const answer = zone.find(question);
      if (answer !== undefined) return answer;
    }
    return undefined;
  }

  #partsOf({ kind, zone }: ZoneResult, records: readonly DnsRecord[]): PacketParts {
    const { ok, unknownName, failed } = responseCodes;
    return {
      code: kind === "known" ? ok : kind === "unknown" ? unknownName : failed,
      records: records.filter(isWritable),
      authority: zone,
      isAuthoritative: kind !== "failed",
      isRecursive: this.#options.upstream !== undefined,
    };
  }

  #reject(query: Query, why: "malformed" | "unsupported" | "refused" | "failed", isTruncated = false): Buffer {
    const flags = { isAuthoritative: false, isRecursive: this.#options.upstream !== undefined, isTruncated };
    return writePacket(query, { code: responseCodes[why], records: [], ...flags });
  }

  /** Resolves names in this server's own zones, which an upstream resolver does not know, through further aliases. */
  #resolveAliases(aliases: readonly string[], type: string): ResolvedAliases {
    const followed = { records: [] as DnsRecord[], external: [] as string[], hasFailed: false };
    const names = new Set(aliases);
    for (const name of names) {
      const found = this.#find({ labels: labelsOf(name), type });
      if (found === undefined) followed.external.push(name);
      for (const record of found?.records ?? []) followed.records.push(record);
      followed.hasFailed ||= found?.kind === "failed";
      for (const alias of found?.aliases ?? []) if (names.size < maxAliasLookups) names.add(alias);
    }
    return followed;
  }

  /** Adds the addresses of an SRV target that is in one of this server's zones. Returns any other record itself. */
  #withTargetAddresses(record: DnsRecord): DnsRecord {
    if (record.type !== "SRV" || record.addresses !== undefined) return record;
    const { target } = record.data as { readonly target: string };
    const { records, external } = this.#resolveAliases([target], "ANY");
    return external[0] === target ? record : { ...record, addresses: unique(records).map(({ data }) => String(data)) };
  }

  /**
   * Responds for instances registered by hostname: with their addresses, or with a CNAME if there is no upstream
   * resolver. The CNAME is followed by the records of its target if this server has them.
   */
  async #resolve(
    query: Query,
    { type }: Question,
    answer: ZoneResult,
    aliases: readonly string[],
  ): Promise<Buffer | undefined> {
    const { upstream, ttlSeconds } = this.#options;
    const own = this.#resolveAliases(aliases, type);
    const needsAlias = aliases.length === 1 || (own.records.length === 0 && own.external.length > 0);
    if (upstream === undefined && !answer.hasAddresses && !own.hasFailed && needsAlias) {
      // A CNAME cannot coexist with other records (RFC 1034). The client has to resolve an external name itself.
      const names = own.records.length === 0 && own.external.length > 0 ? own.external : aliases;
      const records = unique(own.records);
      const first = this.#pick(records.length);
      const targetRecords = [...records.slice(first), ...records.slice(0, first)];
      const alias: DnsRecord = { type: "CNAME", ttlSeconds, data: names[this.#pick(names.length)]!, targetRecords };
      return writePacket(query, this.#partsOf(answer, [alias]));
    }
    const types = type === "ANY" ? (["A", "AAAA"] as const) : [type as "A" | "AAAA"];
    const found =
      upstream === undefined
        ? []
        : await Promise.all(own.external.flatMap((name) => types.map((one) => upstream.resolve(name, one))));
    const resolved = found
      .flatMap((addresses) => addresses ?? [])
      .map((data): DnsRecord => ({ type: isIPv6(data) ? "AAAA" : "A", ttlSeconds, data }));
    const all = unique([...answer.records, ...own.records, ...resolved]);
    // Return SERVFAIL, because clients would cache an empty response.
    const kind = all.length === 0 && (own.hasFailed || found.includes(undefined)) ? "failed" : answer.kind;
    return this.#writeOnce(query, { ...answer, kind }, all);
  }

  /** Encodes a response without caching it. */
  #writeOnce(query: Query, answer: ZoneResult, records: readonly DnsRecord[]): Buffer {
    return writePacket(query, this.#partsOf(answer, records), this.#pick(records.length));
  }
}

/** Keeps one record of each address. */
const unique = (records: readonly DnsRecord[]): readonly DnsRecord[] => [
  ...new Map(records.flatMap((record) => (/^A+$/.test(record.type) ? [[record.data, record] as const] : []))).values(),
];

async function forward(query: Query, isTcp: boolean, upstream: Upstream): Promise<Buffer> {
  const empty = { records: [], isAuthoritative: false, isRecursive: true };
  const answer = await upstream.forward(query.bytes, isTcp);
  if (answer === undefined) return writePacket(query, { ...empty, code: responseCodes.failed });
  // The upstream server does not know this server's limit, and may ignore the client's. The client retries over TCP.
  if (answer.length > query.maxBytes)
    return writePacket(query, { ...empty, code: responseCodes.ok, isTruncated: true });
  // This server is authoritative only for its own zones.
  clearAuthoritative(answer);
  return answer;
}

/** Copies a cached response and sets the query's ID. */
function numbered(answer: ByteString, packet: Buffer): Buffer {
  const bytes = Buffer.from(answer, "latin1");
  bytes[0] = packet[0]!;
  bytes[1] = packet[1]!;
  return bytes;
}
