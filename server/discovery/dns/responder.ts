// From a packet to the packet that answers it. Askers ask the same things again and again, byte for byte but for the packet's
// number: their answers are kept as packets, several in turn, until what they were made of changes.
import { isIPv6 } from "node:net";
import { bytesOf, type PacketParts, type Query, responseCodes, writePacket } from "./packet-writer.ts";
import { readQuery } from "./query-reader.ts";
import { type DnsRecord, isWritable, type Question, type Zone, type ZoneAnswer } from "./records.ts";
import type { Upstream } from "./upstream.ts";

export interface ResponderOptions {
  /** The first that knows a name answers. */
  readonly zones: readonly Zone[];
  /** Whom to ask for everything else, and for the addresses of names; without it that is refused. */
  readonly upstream: Upstream | undefined;
  /** Of addresses that upstream servers have told. */
  readonly ttlSeconds: number;
}

/**
 * Of all packets that are kept. Many resolvers put something random into each question, so most of them are asked once; and to a
 * long list one answer by TCP has 64 kB.
 */
const keptBytesMax = 64 * 1024 * 1024;
/** What it costs to remember a question, beside its bytes and its packets. */
const keptBytesEach = 1_024;
/** What it costs to remember a record or a packet, beside its bytes. */
const objectBytes = 256;
/** Its multiples spread evenly from 0 to 1, and so do every second or tenth of them: no order of askers has favourites. */
const goldenShare = (Math.sqrt(5) - 1) / 2;

interface Kept {
  readonly version: number;
  /** What it was made of has not changed while this returns `version`. */
  readonly currentVersion: () => number;
  /** One for each record: most programs call the first address and no other, so each must come to stand there. */
  readonly turnCount: number;
  /** The record that the first turn begins with. */
  readonly first: number;
  /** Each is made when it is its turn. */
  readonly turns: Buffer[];
  /** What the turns to come are made of; kept from the second time that it is asked until all are there. */
  parts?: PacketParts | undefined;
  next: number;
}

export class Responder {
  readonly #options: ResponderOptions;
  readonly #kept = new Map<string, Kept>();
  #keptBytes = 0;
  #spread = 0;

  constructor(options: ResponderOptions) {
    this.#options = options;
  }

  /** The answer to a packet, as a promise where others have to be asked. `undefined`: none is sent. */
  respond(packet: Buffer, isTcp: boolean): Buffer | Promise<Buffer | undefined> | undefined {
    // All but the number; by TCP answers are longer.
    const key = `${isTcp ? "t" : "u"}${packet.toString("latin1", 2)}`;
    const known = this.#kept.get(key);
    const kept = known?.currentVersion() === known?.version ? known : undefined;
    const ready = kept?.turns[kept.next];
    if (kept !== undefined && ready !== undefined) {
      kept.next = (kept.next + 1) % kept.turnCount;
      return numbered(ready, packet);
    }
    const read = readQuery(packet, isTcp);
    if (read.kind === "ignored") return undefined;
    const { query } = read;
    if (read.kind !== "question") return this.#refuse(query, read.kind);
    if (kept?.parts !== undefined) return this.#writeTurn(kept, query, kept.parts);
    const answer = this.#find(read.question);
    if (answer === undefined) {
      const { upstream } = this.#options;
      return upstream === undefined ? this.#refuse(query, "refused") : forward(query, isTcp, upstream);
    }
    const { aliases = [] } = answer;
    if (aliases.length > 0) return this.#resolve(query, read.question, answer, aliases);
    const parts = this.#partsOf(answer, answer.records);
    if (answer.kind === "failed") return writePacket(query, parts);
    if (kept === undefined) return this.#writeTurn(this.#keep(key, answer, parts), query, parts);
    kept.parts = parts;
    // Each is there twice: as it is said, and as it is written.
    this.#countBytes(2 * (bytesOf(parts.records) + parts.records.length * objectBytes));
    return this.#writeTurn(kept, query, parts);
  }

  /** Makes the packet whose turn it is, and keeps it. */
  #writeTurn(kept: Kept, query: Query, parts: PacketParts): Buffer {
    const written = writePacket(query, parts, kept.first + kept.next);
    // A copy has no room to spare.
    kept.turns.push(Buffer.from(written));
    kept.next = (kept.next + 1) % kept.turnCount;
    if (kept.next === 0) kept.parts = undefined;
    this.#countBytes(written.length + objectBytes);
    return written;
  }

  #keep(key: string, { version }: ZoneAnswer, { records }: PacketParts): Kept {
    const turnCount = Math.max(1, records.length);
    const first = this.#pick(turnCount);
    const kept: Kept = { version: version(), currentVersion: version, turnCount, first, turns: [], next: 0 };
    this.#kept.set(key, kept);
    this.#countBytes(key.length + keptBytesEach);
    return kept;
  }

  /** One of `count`, for an asker whose last turn is not known. */
  #pick(count: number): number {
    this.#spread = (this.#spread + goldenShare) % 1;
    return Math.floor(this.#spread * count);
  }

  /** Forgets everything when it has become too much: what is asked often is soon there again. */
  #countBytes(bytes: number): void {
    this.#keptBytes += bytes;
    if (this.#keptBytes <= keptBytesMax) return;
    this.#kept.clear();
    this.#keptBytes = 0;
  }

  #find(question: Question): ZoneAnswer | undefined {
    for (const zone of this.#options.zones) {
      const answer = zone.find(question);
      if (answer !== undefined) return answer;
    }
    return undefined;
  }

  #partsOf({ kind, zone }: ZoneAnswer, records: readonly DnsRecord[]): PacketParts {
    const { ok, unknownName, failed } = responseCodes;
    return {
      code: kind === "known" ? ok : kind === "unknown" ? unknownName : failed,
      records: records.filter(isWritable),
      authority: zone,
      isAuthoritative: kind !== "failed",
      isRecursive: this.#options.upstream !== undefined,
    };
  }

  #refuse(query: Query, why: "malformed" | "unsupported" | "refused"): Buffer {
    const isRecursive = this.#options.upstream !== undefined;
    return writePacket(query, { code: responseCodes[why], records: [], isAuthoritative: false, isRecursive });
  }

  /** Instances that are known by names: their addresses, or, where nobody can be asked, the first name in turn. */
  async #resolve(
    query: Query,
    { type }: Question,
    answer: ZoneAnswer,
    aliases: readonly string[],
  ): Promise<Buffer | undefined> {
    const { upstream, ttlSeconds } = this.#options;
    if (upstream === undefined) {
      if (answer.hasAddresses) return this.#writeOnce(query, answer, answer.records);
      // A name can stand for one other name only, and for nothing beside it.
      const alias: DnsRecord = { type: "CNAME", ttlSeconds, data: aliases[this.#pick(aliases.length)]! };
      return writePacket(query, this.#partsOf(answer, [alias]));
    }
    const types = type === "ANY" ? (["A", "AAAA"] as const) : [type as "A" | "AAAA"];
    const found = await Promise.all(aliases.flatMap((name) => types.map((one) => upstream.resolve(name, one))));
    const records = [...new Set(found.flatMap((addresses) => addresses ?? []))].map(
      (data): DnsRecord => ({ type: isIPv6(data) ? "AAAA" : "A", ttlSeconds, data }),
    );
    const all = [...answer.records, ...records];
    // An empty list would be believed.
    const kind = all.length === 0 && found.includes(undefined) ? "failed" : answer.kind;
    return this.#writeOnce(query, { ...answer, kind }, all);
  }

  /** A packet that is not kept. */
  #writeOnce(query: Query, answer: ZoneAnswer, records: readonly DnsRecord[]): Buffer {
    return writePacket(query, this.#partsOf(answer, records), this.#pick(records.length));
  }
}

async function forward(query: Query, isTcp: boolean, upstream: Upstream): Promise<Buffer> {
  const failure: PacketParts = { code: responseCodes.failed, records: [], isAuthoritative: false, isRecursive: true };
  return (await upstream.ask(query.bytes, isTcp)) ?? writePacket(query, failure);
}

/** A copy: the system may still hold the last one. */
function numbered(answer: Buffer, packet: Buffer): Buffer {
  const bytes = Buffer.allocUnsafe(answer.length);
  answer.copy(bytes);
  bytes[0] = packet[0]!;
  bytes[1] = packet[1]!;
  return bytes;
}
