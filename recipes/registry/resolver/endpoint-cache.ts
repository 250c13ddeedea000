// On-disk cache of a service's instances, for starting while the cluster is unavailable. It holds the raw records,
// before schemas and filters, so that any resolver of the service can use it.
//   <cacheDir>/[<namespace>+]<service prefix and name>.json, each part percent-encoded
//   {"version":1,"service":"services/billing","revision":"7","instances":[{"key":"services/billing/...",...}]}
// The file's mtime is the time at which the list was last known to be up to date.

import { createHash } from "node:crypto";
import { readdir, stat, utimes } from "node:fs/promises";
import { dirname, join } from "node:path";
import { readFileIfExists, replaceFile } from "../../../lib/files/atomic-file.ts";
import { splitHostPort } from "../../../lib/net/host-port.ts";
import type { Timer } from "../../../lib/time/clock.ts";
import { globalClock } from "../../../lib/time/global-clock.ts";
import { repeat, sleep } from "../../../lib/time/timers.ts";
import type { Codec } from "../../../sdk/index.ts";
import type { Warn } from "../../../sdk/internal/warn.ts";
import { reasonOf } from "../../errors.ts";
import { addressesOf, type StoredInstance } from "../catalog/endpoint.ts";
import type { CachedEndpoints } from "../catalog/instance-list.ts";
import { type EndpointRecord, parseEndpoint } from "../records/endpoint-record.ts";

const formatVersion = 1;
/** Minimum interval between writes. */
const writePauseMs = 1000;
/** Interval at which the mtime of an unchanged, up-to-date list is refreshed. */
const touchIntervalMs = 30_000;
/** Most file systems allow 255 bytes per name, and the temporary file adds a suffix. */
const maxName = 200;

const encoder = new TextEncoder();

export class EndpointCache<M> {
  readonly path: string;
  readonly #service: string;
  readonly #codec: Codec<EndpointRecord<M>, never>;
  readonly #ending = new AbortController();
  readonly #staleForMs: () => number;
  /** Returns the content of the next write, if one is due. */
  #serialize: (() => string) | undefined;
  #writing: Promise<void> | undefined;
  #isFailing = false;
  readonly #warn: Warn;
  readonly #touchTimer: Timer;

  /** `keyPrefix` is the `instancePrefix` of the service. `staleForMs` is that of the watch on the list. */
  constructor(
    folder: string,
    namespace: string,
    keyPrefix: string,
    isNested: boolean,
    codec: Codec<EndpointRecord<M>, never>,
    staleForMs: () => number,
    warn: Warn,
  ) {
    const service = keyPrefix.slice(0, -1);
    // A percent-encoded name never contains "+" or "@". The namespace is kept apart, because the stored keys lack it.
    const encoded = (namespace === "" ? [service] : [namespace, service]).map(encodeURIComponent).join("+");
    const name = encoded.length <= maxName ? encoded : createHash("sha256").update(encoded).digest("hex");
    this.path = join(folder, `${name}${isNested ? "@nested" : ""}.json`);
    this.#service = service;
    this.#codec = codec;
    this.#warn = warn;
    this.#staleForMs = staleForMs;
    this.#touchTimer = repeat(globalClock, touchIntervalMs, () => void this.#touch());
  }

  /** Schedules a write of the list, after any write in progress. The list is only read then, so a change costs nothing. */
  save(list: { readonly instances: readonly StoredInstance<M>[] }, revision: bigint): void {
    this.#serialize = () => this.#textOf(list.instances, revision);
    this.#writing ??= this.#write();
  }

  #textOf(instances: readonly StoredInstance<M>[], revision: bigint): string {
    const stored = {
      version: formatVersion,
      service: this.#service,
      revision: String(revision),
      instances: instances.map(({ key, createRevision, modRevision, value }) => ({
        key,
        createRevision: String(createRevision),
        modRevision: String(modRevision),
        value: value.text,
      })),
    };
    return `${JSON.stringify(stored, null, 2)}\n`;
  }

  /**
   * Reads the file, without the addresses that another cached service has taken since. Returns `undefined` if it does
   * not exist and throws if it is malformed.
   */
  async load(): Promise<CachedEndpoints<M> | undefined> {
    const text = await readFileIfExists(this.path);
    if (text === undefined) return undefined;
    const { mtime } = await stat(this.path);
    const { version, service, revision, instances } = JSON.parse(text) as { readonly [field: string]: unknown };
    if (version !== formatVersion || service !== this.#service || !Array.isArray(instances)) {
      throw new TypeError(`expected the endpoints of ${this.#service} in format version ${formatVersion}`);
    }
    const decoded = (await Promise.all((instances as StoredText[]).map((stored) => this.#read(stored)))).flat();
    // The list may have been up to date for one interval longer than its mtime shows.
    const taken = await addressesTakenAfter(dirname(this.path), mtime.getTime() + touchIntervalMs);
    return {
      instances: decoded.filter(({ value }) => !addressesOfRecord(value).some((address) => taken.has(address))),
      revision: BigInt(String(revision)),
      savedAt: mtime,
    };
  }

  /** Flushes any pending write and stops. */
  async close(): Promise<void> {
    const isFirst = !this.#ending.signal.aborted;
    this.#ending.abort();
    this.#touchTimer?.cancel();
    await this.#writing;
    if (isFirst) await this.#touch();
  }

  /** Decodes a cached instance. Returns an empty array if the current schema rejects it. */
  async #read({ key, createRevision, modRevision, value }: StoredText): Promise<readonly StoredInstance<M>[]> {
    const stored = { key, createRevision: BigInt(createRevision), modRevision: BigInt(modRevision), leaseId: 0n };
    try {
      return [{ ...stored, value: await this.#codec.decode(encoder.encode(value)) }];
    } catch {
      return [];
    }
  }

  async #write(): Promise<void> {
    while (this.#serialize !== undefined) {
      const text = this.#serialize();
      this.#serialize = undefined;
      try {
        await replaceFile(this.path, text);
        this.#isFailing = false;
        // The list may be old, as after a pause of this process.
        await this.#setAge(this.#staleForMs());
      } catch (error) {
        this.#onFailure(error);
      }
      await sleep(globalClock, writePauseMs, this.#ending.signal, { ref: false });
    }
    this.#writing = undefined;
  }

  async #touch(): Promise<void> {
    if (this.#staleForMs() === 0 && !this.#isFailing) await this.#setAge(0);
  }

  async #setAge(ageMs: number): Promise<void> {
    const time = new Date(globalClock.wallMs() - ageMs);
    // Ignore a missing file; the next change recreates it.
    await utimes(this.path, time, time).catch(() => undefined);
  }

  /** Warns now rather than during the next outage, once per series of failures. */
  #onFailure(error: unknown): void {
    if (this.#isFailing) return;
    this.#isFailing = true;
    this.#warn(`failed to write the endpoint cache of ${this.#service}: ${reasonOf(error)}`, error);
  }
}

const addressesOfRecord = ({ address, ports }: EndpointRecord) => addressesOf({ ...splitHostPort(address), ports });

/** Returns the addresses of the cached instances, of any service, that registered after a Unix time. */
async function addressesTakenAfter(directory: string, afterMs: number): Promise<ReadonlySet<string>> {
  const taken = new Set<string>();
  for (const name of (await readdir(directory)).filter((each) => each.endsWith(".json"))) {
    try {
      const path = join(directory, name);
      if ((await stat(path)).mtimeMs <= afterMs) continue;
      const { instances } = JSON.parse((await readFileIfExists(path)) ?? "") as { readonly instances: StoredText[] };
      for (const record of instances.map(({ value }) => parseEndpoint(value))) {
        // Records of other client libraries have no registration time, and count because their file is newer.
        if ((record.instance?.since?.getTime() ?? Number.POSITIVE_INFINITY) <= afterMs) continue;
        for (const address of addressesOfRecord(record)) taken.add(address);
      }
    } catch {
      // A malformed file is reported by the resolver of its own service.
    }
  }
  return taken;
}

interface StoredText {
  readonly key: string;
  readonly createRevision: string;
  readonly modRevision: string;
  readonly value: string;
}
