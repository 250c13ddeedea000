// The last list of a service on disk, for programs that start while the cluster is away. Kept is what the store had, before
// any schema or filter, so that it serves whoever resolves the service next, whatever they ask for.
//   FOLDER/<service, percent-encoded>.json
//   {"version":1,"service":"billing","revision":"7","instances":[{"key":"billing/...","createRevision":"5",...}]}
// When the file was written last, or touched, is when the list was last known to be true.
import { createHash } from "node:crypto";
import { stat, utimes } from "node:fs/promises";
import { join } from "node:path";
import type { Codec } from "../../sdk/index.ts";
import { reasonOf } from "../errors.ts";
import { readOwnFile, writeOwnFile } from "../internal/atomic-file.ts";
import { sleep } from "../internal/waiting.ts";
import type { EndpointRecord } from "./endpoint-record.ts";
import type { SavedList, StoredInstance } from "./instance-list.ts";

const formatVersion = 1;
/** Time between two writes, however fast the list changes. */
const writePauseMs = 1000;
/** Time after which a list that is still true is marked so. */
const touchEveryMs = 30_000;
/** Most file systems take 255 bytes; a scratch file has a longer name. */
const nameMax = 200;

const encoder = new TextEncoder();

export class ListFile<M> {
  readonly path: string;
  readonly #service: string;
  readonly #codec: Codec<EndpointRecord<M>, never>;
  readonly #ending = new AbortController();
  readonly #isTrue: () => boolean;
  #text: string | undefined;
  #writing: Promise<void> | undefined;
  #isFailing = false;
  readonly #toucher: NodeJS.Timeout;

  /** `isTrue` says whether the list is up to date just now. */
  constructor(
    folder: string,
    service: string,
    isNested: boolean,
    codec: Codec<EndpointRecord<M>, never>,
    isTrue: () => boolean,
  ) {
    const encoded = encodeURIComponent(service);
    const name = encoded.length <= nameMax ? encoded : createHash("sha256").update(service).digest("hex");
    // An encoded name has no "@".
    this.path = join(folder, `${name}${isNested ? "@nested" : ""}.json`);
    this.#service = service;
    this.#codec = codec;
    this.#isTrue = isTrue;
    this.#toucher = setInterval(() => void this.#touch(), touchEveryMs);
    this.#toucher.unref();
  }

  /** Has the list written, now or after the one that is being written. */
  save(instances: readonly StoredInstance<M>[], revision: bigint): void {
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
    this.#text = `${JSON.stringify(stored, null, 2)}\n`;
    this.#writing ??= this.#write();
  }

  /** Reads it; `undefined` when there is none. Throws for a file that is not one of these. */
  async load(): Promise<SavedList<M> | undefined> {
    const text = await readOwnFile(this.path);
    if (text === undefined) return undefined;
    const { mtime } = await stat(this.path);
    const { version, service, revision, instances } = JSON.parse(text) as { readonly [field: string]: unknown };
    if (version !== formatVersion || service !== this.#service || !Array.isArray(instances)) {
      throw new TypeError(`expected a list of ${this.#service} in format ${formatVersion}`);
    }
    return {
      instances: (await Promise.all((instances as StoredText[]).map((stored) => this.#read(stored)))).flat(),
      revision: BigInt(String(revision)),
      savedAt: mtime,
    };
  }

  /** Writes what is not written yet, and ends. */
  async close(): Promise<void> {
    const isFirst = !this.#ending.signal.aborted;
    this.#ending.abort();
    clearInterval(this.#toucher);
    await this.#writing;
    if (isFirst) await this.#touch();
  }

  /** Nothing, where the schema of today refuses it. */
  async #read({ key, createRevision, modRevision, value }: StoredText): Promise<readonly StoredInstance<M>[]> {
    const stored = { key, createRevision: BigInt(createRevision), modRevision: BigInt(modRevision), leaseId: 0n };
    try {
      return [{ ...stored, value: await this.#codec.decode(encoder.encode(value)) }];
    } catch {
      return [];
    }
  }

  async #write(): Promise<void> {
    while (this.#text !== undefined) {
      const text = this.#text;
      this.#text = undefined;
      try {
        await writeOwnFile(this.path, text);
        this.#isFailing = false;
      } catch (error) {
        this.#onFailure(error);
      }
      await sleep(writePauseMs, this.#ending.signal, false);
    }
    this.#writing = undefined;
  }

  async #touch(): Promise<void> {
    if (!this.#isTrue() || this.#isFailing) return;
    const now = new Date();
    // Without a file there is nothing to mark; whoever removed it gets a new one with the next change.
    await utimes(this.path, now, now).catch(() => undefined);
  }

  /** Nobody should learn in the next outage that there is no list. Said once, until it works again. */
  #onFailure(error: unknown): void {
    if (this.#isFailing) return;
    this.#isFailing = true;
    const reason = reasonOf(error);
    process.emitWarning(`${this.#service}: its list cannot be kept on disk: ${reason}`, "QuorateEndpointCacheWarning");
  }
}

interface StoredText {
  readonly key: string;
  readonly createRevision: string;
  readonly modRevision: string;
  readonly value: string;
}
