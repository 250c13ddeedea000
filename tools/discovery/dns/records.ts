// DNS records and the zone interface, independent of the wire format.
import { isIP } from "node:net";
import type { Answer } from "dns-packet";

/** The supported record types. */
export type RecordType = "A" | "AAAA" | "CNAME" | "MX" | "NS" | "PTR" | "SOA" | "SRV" | "TXT";

/** RDATA in dns-packet's representation. */
export type RecordData = Extract<Answer, { readonly type: RecordType }>["data"];

/** A record owned by the queried name. */
export interface DnsRecord {
  readonly type: RecordType;
  readonly ttlSeconds: number;
  readonly data: RecordData;
  /** Addresses of the name in `data`, sent as additional records. */
  readonly addresses?: readonly string[];
  /** For a CNAME: the records of the name in `data`, sent as further answers. */
  readonly targetRecords?: readonly DnsRecord[];
}

export interface Question {
  /** Lowercase labels from left to right, such as `["web", "service", "quorate"]`. */
  readonly labels: readonly string[];
  /** The query type, which may be unsupported. */
  readonly type: string;
}

export interface ZoneResult {
  /** `unknown` maps to NXDOMAIN, and `failed` to SERVFAIL. */
  readonly kind: "known" | "unknown" | "failed";
  /** Empty if the name has no records of the queried type. */
  readonly records: readonly DnsRecord[];
  /** Hostnames of instances, whose addresses must be resolved and added to the response. */
  readonly aliases?: readonly string[];
  /** Whether the name also has IP addresses of either family, which rules out a CNAME response. */
  readonly hasAddresses?: boolean;
  /** The zone whose SOA record sets the negative caching TTL, if any. */
  readonly zone: Authority | undefined;
  /** A cached response remains valid until this value changes. */
  version(): number;
}

export interface Authority {
  readonly labels: readonly string[];
  readonly soa: DnsRecord;
}

export interface Zone {
  /** Returns `undefined` if the name is outside the zone. */
  find(question: Question): ZoneResult | undefined;
}

const soaTimes = { refresh: 3_600, retry: 600, expire: 86_400 } as const;

/** Creates a zone's SOA record. `negativeTtlSeconds` is the TTL of negative responses. */
export function authorityOf(labels: readonly string[], negativeTtlSeconds: number): Authority {
  const domain = labels.join(".");
  return {
    labels,
    soa: {
      type: "SOA",
      ttlSeconds: negativeTtlSeconds,
      // Zone transfers are not supported, so the serial number is constant.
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

const maxLabelBytes = 63;
/** Excludes the trailing dot. */
const maxNameBytes = 253;
/** Limit on the TXT data of one record, including length bytes. It leaves space for the rest of a TCP message. */
const maxTextsBytes = 60_000;

/**
 * Whether a record is within DNS size limits. Names and TXT strings come from registrations, and one oversized record
 * would make the whole response malformed.
 */
export function isWritable({ type, data }: DnsRecord): boolean {
  if (type === "TXT") {
    const texts = [data].flat() as readonly (string | Buffer)[];
    return texts.reduce((sum, text) => sum + 1 + Buffer.byteLength(text), 0) <= maxTextsBytes;
  }
  if (typeof data === "string") return type === "A" || type === "AAAA" || isDomainName(data);
  if ("target" in data) return isDomainName(data.target);
  return !("exchange" in data) || isDomainName(data.exchange);
}

/** Extracts the hosts that are hostnames rather than IP addresses, and therefore need to be resolved. */
export function namesAmong(hosts: readonly string[]): Required<Pick<ZoneResult, "aliases" | "hasAddresses">> {
  const names = hosts.filter((host) => isIP(host) === 0);
  return {
    aliases: [...new Set(names.map(canonicalDomain))].filter(isDomainName),
    hasAddresses: names.length < hosts.length,
  };
}

/** Whether `name`, given without a trailing dot, is a valid domain name. */
export const isDomainName = (name: string): boolean =>
  Buffer.byteLength(name) <= maxNameBytes &&
  name.split(".").every((label) => label !== "" && Buffer.byteLength(label) <= maxLabelBytes);

/**
 * Normalizes `Example.org.` to `example.org`. Empty inner labels are kept, so that {@link isDomainName} rejects them.
 */
export const canonicalDomain = (text: string): string => text.toLowerCase().replace(/^\.|\.$/g, "");

/** Splits a domain into lowercase labels: `Example.org.` becomes `["example", "org"]`. */
export const labelsOf = (domain: string): readonly string[] =>
  domain
    .toLowerCase()
    .split(".")
    .filter((label) => label !== "");

/** Returns the labels relative to a zone, or `undefined` if the name is outside it. */
export function below(labels: readonly string[], zone: readonly string[]): readonly string[] | undefined {
  const at = labels.length - zone.length;
  return at >= 0 && zone.every((label, index) => labels[at + index] === label) ? labels.slice(0, at) : undefined;
}

/** Every client accepts 512 bytes (RFC 1035), and an IPv4 datagram holds at most 65,507. */
export const isUdpPayloadSize = (bytes: number): boolean => bytes >= 512 && bytes <= 65_507;

/** Where CoreDNS stores its records by default. */
export const defaultSkyDnsPrefix = "/skydns";
