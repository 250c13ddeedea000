// Keeps a copy of a range of keys in another cluster. The watch begins before the range is copied, so that nothing that
// happens meanwhile is missed; a change that the copy shows already is left out, so that no key ever goes back.
import { bytes, type Client, ClientError, prefixEnd, type WatchEvent } from "../../../sdk/index.ts";
import { CommandError } from "../client/command-error.ts";
import { type ByteRange, longScan, type ScannedKey } from "./long-scan.ts";
import { type Change, MirrorWriter } from "./mirror-writer.ts";
import type { Persistence } from "./retry.ts";

export interface MirrorOptions {
  readonly source: Client;
  readonly destination: Client;
  /** Which keys are copied, and what stands in front of them there instead. */
  readonly prefix: Uint8Array;
  readonly destinationPrefix: Uint8Array;
  /** Copy nothing, go on with what happened from this revision on. 0: copy first. */
  readonly startRevision: bigint;
  /** Operations that the destination takes in one transaction. */
  readonly operationsMax: number;
  /** Delete keys below the destination's prefix that the source does not have. */
  readonly deletesOthers: boolean;
  readonly signal: AbortSignal;
  readonly say: (text: string) => void;
}

export class Mirror {
  readonly #options: MirrorOptions;
  readonly #writer: MirrorWriter;
  readonly #atSource: Persistence;
  readonly #atDestination: Persistence;
  /** The revision at which the keys from `from` on were copied, in key order. */
  readonly #stretches: { readonly from: Uint8Array; readonly revision: bigint }[] = [];
  #revision: bigint;

  constructor(options: MirrorOptions) {
    const { signal, say } = options;
    this.#options = options;
    this.#atSource = { name: "the source", signal, say };
    this.#atDestination = { name: "the destination", signal, say };
    this.#writer = new MirrorWriter(options.destination, options.operationsMax, this.#atDestination);
    this.#revision = options.startRevision - 1n;
  }

  /** Keys written and deleted at the destination. */
  get written(): number {
    return this.#writer.written;
  }

  /** The destination has everything up to this revision of the source; undefined while the first copy is made. */
  get revision(): bigint | undefined {
    return this.#revision > 0n ? this.#revision : undefined;
  }

  /** Goes on until the signal aborts. Rejects with what cannot be waited out. */
  async run(): Promise<void> {
    const { source, prefix, startRevision, signal, say } = this.#options;
    await using watch = source.watch(prefix.length === 0 ? { all: true } : { prefix }, {
      codec: bytes,
      progress: true,
      signal,
      ...(startRevision > 0n ? { startRevision } : {}),
    });
    await watch.ready;
    if (startRevision === 0n) {
      await this.#copy();
      say(`copied the keys as of revision ${this.#revision} (${this.written} written); following what happens`);
    }
    for await (const { kind, revision, events, isFullState } of watch) {
      // Without a base to compare with, nobody knows what was deleted.
      if (kind === "resync" && isFullState) throw compacted(startRevision);
      // Skip changes that the initial copy contains. A resync counts by its own revision: a restore lowers those of keys.
      const pending = events.filter(
        (event) => (kind === "resync" ? revision : event.modRevision) > this.#copiedAt(event.keyBytes),
      );
      for (const changes of this.#byRevision(pending)) await this.#writer.add(changes);
      await this.#writer.flush();
      if (revision > this.#revision) this.#revision = revision;
    }
  }

  /** Makes the destination's keys those of the source. What is the same already is not written again. */
  async #copy(): Promise<void> {
    const { source, destination, prefix, destinationPrefix, deletesOthers } = this.#options;
    const wanted = longScan(source, rangeOf(prefix), this.#atSource, (from, revision) =>
      this.#stretches.push({ from, revision }),
    );
    const present = longScan(destination, rangeOf(destinationPrefix), this.#atDestination);
    let found = await this.#nextPresent(present);
    const passUntil = async (key: Uint8Array | undefined): Promise<void> => {
      while (found !== undefined && (key === undefined || Buffer.compare(found.key, key) < 0)) {
        if (deletesOthers) await this.#writer.add([{ key: found.key, value: undefined }]);
        found = await this.#nextPresent(present);
      }
    };
    for await (const { key, value } of wanted) {
      const target = this.#keyThere(key);
      await passUntil(target);
      const isThere = found !== undefined && Buffer.compare(found.key, target) === 0;
      if (!isThere || Buffer.compare(found!.value, value) !== 0) await this.#writer.add([{ key: target, value }]);
      if (isThere) found = await this.#nextPresent(present);
    }
    if (deletesOthers) await passUntil(undefined);
    await this.#writer.flush();
    await present.return();
    this.#revision = this.#stretches[0]!.revision;
  }

  /** Who may only write there is not kept from it: then everything is written. */
  async #nextPresent(present: AsyncGenerator<ScannedKey, void, undefined>): Promise<ScannedKey | undefined> {
    try {
      return (await present.next()).value ?? undefined;
    } catch (error) {
      const isDenied = error instanceof ClientError && error.code === "PERMISSION_DENIED";
      if (!isDenied || this.#options.deletesOthers) throw error;
      return undefined;
    }
  }

  /** Groups events by revision. */
  *#byRevision(events: readonly WatchEvent<Uint8Array>[]): Iterable<readonly Change[]> {
    let changes: Change[] = [];
    let revision = 0n;
    for (const event of events) {
      if (event.modRevision !== revision && changes.length > 0) {
        yield changes;
        changes = [];
      }
      revision = event.modRevision;
      changes.push({
        key: this.#keyThere(event.keyBytes),
        value: event.type === "delete" ? undefined : event.kv.value,
      });
    }
    if (changes.length > 0) yield changes;
  }

  #copiedAt(key: Uint8Array): bigint {
    return this.#stretches.findLast(({ from }) => Buffer.compare(from, key) <= 0)?.revision ?? 0n;
  }

  #keyThere(key: Uint8Array): Uint8Array {
    const { prefix, destinationPrefix } = this.#options;
    return Buffer.concat([destinationPrefix, key.subarray(prefix.length)]);
  }
}

/** A range's first key cannot be empty; one zero byte is the least that there is. */
function rangeOf(prefix: Uint8Array): ByteRange {
  if (prefix.length === 0) return { from: new Uint8Array(1), to: undefined };
  const end = prefixEnd(prefix);
  return { from: prefix, to: end.length === 1 && end[0] === 0 ? undefined : end };
}

const compacted = (revision: bigint): CommandError =>
  new CommandError(
    `what happened from revision ${revision} on has been compacted: without --rev everything is copied anew, and with ` +
      "--delete also keys go that the source has no more",
  );
