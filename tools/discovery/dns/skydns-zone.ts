// Serves records stored in the CoreDNS/SkyDNS format. The name `a.b.example.org` maps to the keys at and under
// `/skydns/org/example/b/a`, with values such as
//   { "host": "10.0.0.7", "port": 8080, "priority": 10, "weight": 100, "text": "hello", "ttl": 60, "mail": false }
import { isIP, isIPv6 } from "node:net";
import type { StructuredLogger } from "../../../lib/log/logger.ts";
import { parseFields } from "../../../lib/text/json-fields.ts";
import type { Clock, Timer } from "../../../lib/time/clock.ts";
import { AuthError, bytesCodec, type Client, type Collection } from "../../../sdk/index.ts";
import { canonical } from "./address-names.ts";
import {
  type Authority,
  authorityOf,
  below,
  type DnsRecord,
  labelsOf,
  namesAmong,
  type Question,
  type Zone,
  type ZoneResult,
} from "./records.ts";

export interface SkyDnsOptions {
  /** The key prefix, such as `/skydns`. */
  readonly prefix: string;
  /** Domains for which this zone is authoritative. Outside them, only existing names are served. */
  readonly domains: readonly string[];
  /** Whether other names are forwarded. Outside `domains`, that includes the parents of a record, such as `org`. */
  readonly hasUpstream: boolean;
  /** TTL of leased records and of negative responses. */
  readonly ttlSeconds: number;
  readonly clock: Clock;
  readonly logger: StructuredLogger;
}

interface Entry {
  /** The DNS name of the key. */
  readonly name: string;
  readonly host: string;
  readonly port: number;
  readonly priority: number;
  readonly weight: number;
  readonly text: string;
  readonly isMail: boolean;
  readonly ttlSeconds: number;
}

/** Default TTL of records without a lease. */
const defaultTtlSeconds = 300;
const priorityDefault = 10;
const weightDefault = 100;
const maxNumber = 65_535;
const maxTextBytes = 255;
const retryMs = 5_000;

export class SkyDnsZone implements Zone {
  readonly #client: Client;
  readonly #options: SkyDnsOptions;
  readonly #authorities: readonly Authority[];
  readonly #entries = new Map<string, Entry>();
  /** The keys at and under each name. */
  readonly #names = new Map<string, Set<string>>();
  #collection: Collection<Uint8Array> | undefined;
  /** Aborts when the records of a member without a leader are no longer of use. */
  readonly #starting = new AbortController();
  #changes = 0;
  #isReady = false;
  #isDenied = false;
  #isClosed = false;
  #timer: Timer | undefined;

  constructor(client: Client, options: SkyDnsOptions) {
    this.#client = client;
    this.#options = { ...options, logger: options.logger.child("discovery/skydns-zone") };
    this.#authorities = options.domains.map((domain) => authorityOf(labelsOf(domain), options.ttlSeconds));
    this.#watch();
    void this.#startFromSurvivor();
  }

  find({ labels, type }: Question): ZoneResult | undefined {
    const zone = this.#authorities.find((authority) => below(labels, authority.labels) !== undefined);
    const name = labels.join(".");
    const keys = this.#names.get(name);
    if (zone === undefined && !this.#servesOutsideDomains(name)) return undefined;
    if (!this.#isReady) return { kind: "failed", records: [], zone: undefined, version: () => 0 };
    const version = (): number => this.#changes;
    const isApex = zone?.labels.length === labels.length;
    if (isApex && type === "SOA") return { kind: "known", records: [zone.soa], zone, version };
    if (keys === undefined) return { kind: isApex ? "known" : "unknown", records: [], zone, version };
    const all = [...keys].map((key) => this.#entries.get(key)!);
    // Records under a name take precedence over the record at the name itself.
    const deeper = all.filter((entry) => entry.name !== name);
    const entries = deeper.length > 0 ? deeper : all;
    const isForAddress = type === "A" || type === "AAAA" || type === "ANY";
    const hosts = isForAddress ? entries.map(({ host }) => host).filter((host) => host !== "") : [];
    return { kind: "known", records: recordsOf(entries, type), ...namesAmong(hosts), zone, version };
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#starting.abort();
    this.#timer?.cancel();
    await this.#collection?.close();
  }

  #servesOutsideDomains(name: string): boolean {
    const keys = this.#names.get(name);
    if (keys === undefined) return false;
    return !this.#options.hasUpstream || [...keys].some((key) => this.#entries.get(key)!.name === name);
  }

  async #startFromSurvivor(): Promise<void> {
    const { signal } = this.#starting;
    const batch = await this.#client.survivorSnapshot(
      { prefix: `${this.#options.prefix}/` },
      { codec: bytesCodec, signal },
    );
    if (batch === undefined || signal.aborted) return;
    for (const event of batch.events) if (event.type === "put") this.#learn(event.key, event.kv);
    this.#isReady = true;
    this.#changes += 1;
  }

  #watch(): void {
    const { prefix, clock, logger } = this.#options;
    const collection = this.#client.watchCollection({ prefix: `${prefix}/` }, { codec: bytesCodec });
    this.#collection = collection;
    collection.on("change", ({ kind, differences }) => {
      this.#starting.abort();
      this.#isReady = true;
      this.#isDenied = false;
      if (kind === "snapshot") this.#forgetAll();
      for (const { key, after } of differences) this.#learn(key, after);
      this.#changes += 1;
    });
    collection.on("close", (error) => {
      if (this.#isClosed || error === undefined) return;
      if (error instanceof AuthError) {
        this.#starting.abort();
        this.#isReady = false;
        this.#changes += 1;
        if (!this.#isDenied) this.#logDenial(error);
        this.#isDenied = true;
      } else logger.log("warn", "failed to watch the DNS records; serving the cached records", { error, prefix });
      this.#timer = clock.setTimer(retryMs, () => this.#watch());
    });
  }

  /** A role that covers only the registry is common, and a mistake only if SkyDNS records were expected. */
  #logDenial(error: AuthError): void {
    const { prefix, domains, logger } = this.#options;
    if (domains.length > 0 || this.#entries.size > 0) {
      logger.log("error", "failed to read the DNS records: access denied; responding with SERVFAIL", { error, prefix });
    } else {
      const advice = 'Grant read permission on the prefix, or set --skydns-prefix="".';
      logger.log("warn", "not serving SkyDNS records: access denied", { error, prefix, advice });
    }
  }

  #forgetAll(): void {
    this.#entries.clear();
    this.#names.clear();
  }

  #learn(key: string, kv: { readonly value: Uint8Array; readonly leaseId: bigint } | undefined): void {
    const name = this.#nameOf(key);
    const entry =
      kv === undefined
        ? undefined
        : readEntry(name, kv.value, kv.leaseId === 0n ? defaultTtlSeconds : this.#options.ttlSeconds);
    if (entry === undefined && kv !== undefined) {
      this.#options.logger.log("warn", "ignoring invalid DNS record: expected JSON with a host or text field", { key });
    }
    if (entry === undefined) this.#entries.delete(key);
    else this.#entries.set(key, entry);
    for (let labels = labelsOf(name); labels.length > 0; labels = labels.slice(1)) {
      const owner = labels.join(".");
      const keys = this.#names.get(owner) ?? new Set<string>();
      if (entry !== undefined) this.#names.set(owner, keys.add(key));
      else if (keys.delete(key) && keys.size === 0) this.#names.delete(owner);
    }
  }

  #nameOf(key: string): string {
    const parts = key.slice(this.#options.prefix.length).split("/");
    return parts
      .filter((part) => part !== "")
      .reverse()
      .join(".")
      .toLowerCase();
  }
}

const decoder = new TextDecoder();

function readEntry(name: string, value: Uint8Array, ttlSeconds: number): Entry | undefined {
  const { host, port, priority, weight, text, ttl, mail } = parseFields(decoder.decode(value));
  const entry: Entry = {
    name,
    host: typeof host === "string" ? canonical(host.replace(/\.$/, "")) : "",
    port: numberOf(port, 0),
    priority: numberOf(priority, priorityDefault),
    weight: numberOf(weight, weightDefault),
    text: typeof text === "string" ? text : "",
    isMail: mail === true,
    ttlSeconds: typeof ttl === "number" && ttl > 0 ? Math.min(Math.floor(ttl), 2 ** 31 - 1) : ttlSeconds,
  };
  return entry.host === "" && entry.text === "" ? undefined : entry;
}

const numberOf = (value: unknown, preset: number): number =>
  typeof value === "number" && value > 0 ? Math.min(Math.floor(value), maxNumber) : preset;

function recordsOf(entries: readonly Entry[], type: string): readonly DnsRecord[] {
  const found = entries.flatMap((entry) => recordOf(entry, type) ?? []);
  // Deduplicate keys that yield the same record.
  return [...new Map(found.map((record) => [JSON.stringify(record.data), record])).values()];
}

function recordOf(entry: Entry, type: string): DnsRecord | undefined {
  const { name, host, port, priority, weight, text, isMail, ttlSeconds } = entry;
  const isAddress = isIP(host) !== 0;
  const target = isAddress ? name : host;
  const addresses = isAddress ? { addresses: [host] } : {};
  switch (type) {
    case "A":
    case "AAAA":
    case "ANY": {
      const own = isIPv6(host) ? "AAAA" : "A";
      return isAddress && (type === own || type === "ANY") ? { type: own, ttlSeconds, data: host } : undefined;
    }
    case "SRV":
      return host === "" ? undefined : { type, ttlSeconds, data: { priority, weight, port, target }, ...addresses };
    case "MX":
      return isMail && host !== ""
        ? { type, ttlSeconds, data: { preference: priority, exchange: target }, ...addresses }
        : undefined;
    case "TXT":
      return text === "" ? undefined : { type, ttlSeconds, data: chunksOf(text) };
    case "PTR":
      return isAddress || host === "" ? undefined : { type, ttlSeconds, data: host };
    default:
      return undefined;
  }
}

/** Splits TXT data into strings of at most 255 bytes (RFC 1035). */
function chunksOf(text: string): Buffer[] {
  const bytes = Buffer.from(text);
  const count = Math.ceil(bytes.length / maxTextBytes);
  return Array.from({ length: count }, (_, index) => bytes.subarray(index * maxTextBytes, (index + 1) * maxTextBytes));
}
