// What a zone answers with, before it is a packet.
import { isIP } from "node:net";
import type { Answer } from "dns-packet";

/** Types that are answered; of others there are none. */
export type RecordType = "A" | "AAAA" | "CNAME" | "MX" | "NS" | "PTR" | "SOA" | "SRV" | "TXT";

/** The data of a record, in the form that the packet library has for it. */
export type RecordData = Extract<Answer, { readonly type: RecordType }>["data"];

/** A record of the name that was asked for. */
export interface DnsRecord {
  readonly type: RecordType;
  readonly ttlSeconds: number;
  readonly data: RecordData;
  /** Addresses of the name in `data`, which saves the asker a question. */
  readonly addresses?: readonly string[];
}

export interface Question {
  /** In small letters, from the left: `["web", "service", "quorate"]`. */
  readonly labels: readonly string[];
  /** As its asker calls it; it may be one that nobody knows. */
  readonly type: string;
}

export interface ZoneAnswer {
  /** `unknown`: there is no such name. `failed`: it cannot be said now, and another server should be asked. */
  readonly kind: "known" | "unknown" | "failed";
  /** None: the name has no records of that type. */
  readonly records: readonly DnsRecord[];
  /** Other names that this one stands for as well; their addresses belong to the answer. */
  readonly aliases?: readonly string[];
  /** It has addresses beside its aliases, perhaps of the other family: then it cannot be called another name for one of those. */
  readonly hasAddresses?: boolean;
  /** The zone whose start-of-authority record says how long "no" holds; `undefined` outside of any. */
  readonly zone: Authority | undefined;
  /** The answer holds for as long as this returns what it returned when the answer was made. */
  version(): number;
}

export interface Authority {
  readonly labels: readonly string[];
  readonly soa: DnsRecord;
}

export interface Zone {
  /** `undefined` for a name that lies elsewhere. */
  find(question: Question): ZoneAnswer | undefined;
}

const soaTimes = { refresh: 3_600, retry: 600, expire: 86_400 } as const;

/** `negativeTtlSeconds`: how long resolvers may remember that something is not there. */
export function authorityOf(labels: readonly string[], negativeTtlSeconds: number): Authority {
  const domain = labels.join(".");
  return {
    labels,
    soa: {
      type: "SOA",
      ttlSeconds: negativeTtlSeconds,
      // Nobody copies the zone, so its serial number says nothing.
      data: {
        mname: `ns.${domain}`,
        rname: `hostmaster.${domain}`,
        serial: 1,
        ...soaTimes,
        minimum: negativeTtlSeconds,
      },
    },
  };
}

const labelBytesMax = 63;
/** Without the dot at its end. */
const nameBytesMax = 253;
/** With a byte for the length of each text. What is larger leaves no room for the rest of a message. */
const textsBytesMax = 60_000;

/**
 * Whether a record can be written at all. Names and texts are whatever somebody has registered, and one that is too long would
 * spoil the whole packet: the records beside it as well.
 */
export function isWritable({ type, data }: DnsRecord): boolean {
  if (type === "TXT") {
    const texts = [data].flat() as readonly (string | Buffer)[];
    return texts.reduce((sum, text) => sum + 1 + Buffer.byteLength(text), 0) <= textsBytesMax;
  }
  if (typeof data === "string") return type === "A" || type === "AAAA" || isDomainName(data);
  if ("target" in data) return isDomainName(data.target);
  return !("exchange" in data) || isDomainName(data.exchange);
}

/** What the hosts behind a name mean for its addresses: those that are names themselves have to be looked up. */
export function namesAmong(hosts: readonly string[]): Required<Pick<ZoneAnswer, "aliases" | "hasAddresses">> {
  const names = hosts.filter((host) => isIP(host) === 0);
  return { aliases: [...new Set(names)].filter(isDomainName), hasAddresses: names.length < hosts.length };
}

/** Without a dot at its end. */
export const isDomainName = (name: string): boolean =>
  Buffer.byteLength(name) <= nameBytesMax &&
  name.split(".").every((label) => label !== "" && Buffer.byteLength(label) <= labelBytesMax);

/** `Example.org.` is `example.org`. Empty labels inside stay, for {@link isDomainName} to refuse. */
export const canonicalDomain = (text: string): string => text.toLowerCase().replace(/^\.|\.$/g, "");

/** A domain as people write it: `Example.org.` is `["example", "org"]`. */
export const labelsOf = (domain: string): readonly string[] =>
  domain
    .toLowerCase()
    .split(".")
    .filter((label) => label !== "");

/** What is in front of a zone's name; `undefined` for a name outside of it. */
export function below(labels: readonly string[], zone: readonly string[]): readonly string[] | undefined {
  const at = labels.length - zone.length;
  return at >= 0 && zone.every((label, index) => labels[at + index] === label) ? labels.slice(0, at) : undefined;
}
