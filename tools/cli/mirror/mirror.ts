// Replicates a key prefix to another cluster. The watch starts before the initial copy, so no event is missed. Events
// that the copy already includes are skipped, so a key never reverts to an older value.

import { byteStringFrom, bytesOf, endOfPrefix } from "../../../lib/bytes/byte-string.ts";
import { isDenied, rpcMethods, type wire } from "../../../sdk/for-recipes.ts";
import { bytesCodec, type Client, type KeyValue, QuorateError, type WatchEvent } from "../../../sdk/index.ts";
import { CommandError } from "../client/command-error.ts";
import { type RetryOptions, retry } from "../client/retry.ts";

export interface MirrorOptions {
  readonly source: Client;
  readonly destination: Client;
  /** Prefix of the source keys. It is replaced by `destinationPrefix` at the destination. */
  readonly prefix: Uint8Array;
  readonly destinationPrefix: Uint8Array;
  /** Revision to start watching from, skipping the initial copy. 0 copies all keys first. */
  readonly startRevision: bigint;
  /** Maximum number of operations per transaction at the destination. */
  readonly maxOperations: number;
  /** Whether to delete keys under the destination prefix that do not exist in the source. */
  readonly deletesOthers: boolean;
  readonly signal: AbortSignal;
  readonly log: (text: string) => void;
}

export class Mirror {
  readonly #options: MirrorOptions;
  readonly #writer: MirrorWriter;
  readonly #atSource: RetryOptions;
  readonly #atDestination: RetryOptions;
  /** The segments of the initial copy in key order: each start key with the revision it was read at. */
  readonly #segments: { readonly from: Uint8Array; readonly revision: bigint }[] = [];
  #revision: bigint;
  #hasWarnedOfLeases = false;

  constructor(options: MirrorOptions) {
    const { signal, log } = options;
    this.#options = options;
    this.#atSource = { name: "source", signal, log };
    this.#atDestination = { name: "destination", signal, log };
    this.#writer = new MirrorWriter(options.destination, options.maxOperations, this.#atDestination);
    this.#revision = options.startRevision - 1n;
  }

  /** Number of keys written or deleted at the destination. */
  get written(): number {
    return this.#writer.written;
  }

  /** The last source revision that is fully replicated; undefined during the initial copy. */
  get revision(): bigint | undefined {
    return this.#revision > 0n ? this.#revision : undefined;
  }

  /** Runs until the signal aborts. Rejects on a non-retryable error. */
  async run(): Promise<void> {
    const { source, prefix, startRevision, signal, log } = this.#options;
    await using watch = source.watch(
      { prefix },
      {
        codec: bytesCodec,
        progress: true,
        signal,
        ...(startRevision > 0n ? { startRevision } : {}),
      },
    );
    await watch.ready;
    if (startRevision === 0n) {
      await this.#copy();
      log(`initial copy complete at revision ${this.#revision} (${this.written} written); watching for changes`);
    }
    for await (const { kind, revision, events, isFullState } of watch) {
      // The watch has no earlier state to diff against, so compacted deletes cannot be recovered.
      if (kind === "resync" && isFullState) throw compacted(startRevision);
      // Skip changes that the initial copy contains. For a resync, compare the batch revision, because a restore can
      // lower the mod revisions of keys.
      const pending = events.filter(
        (event) => (kind === "resync" ? revision : event.modRevision) > this.#copiedAt(event.keyBytes),
      );
      for (const changes of this.#byRevision(pending)) await this.#writer.add(changes);
      await this.#writer.flush();
      if (revision > this.#revision) this.#revision = revision;
    }
  }

  /** Copies the source keys to the destination, skipping keys whose value is already equal. */
  async #copy(): Promise<void> {
    const { source, destination, prefix, destinationPrefix, deletesOthers } = this.#options;
    const wanted = longScan(source, prefix, this.#atSource, (from, revision) =>
      this.#segments.push({ from, revision }),
    );
    const present = longScan(destination, destinationPrefix, this.#atDestination);
    let found = await this.#nextPresent(present);
    const passUntil = async (key: Uint8Array | undefined): Promise<void> => {
      while (found !== undefined && (key === undefined || Buffer.compare(found.keyBytes, key) < 0)) {
        if (deletesOthers) await this.#writer.add([{ key: found.keyBytes, value: undefined }]);
        found = await this.#nextPresent(present);
      }
    };
    for await (const { keyBytes: key, value, leaseId } of wanted) {
      this.#checkLease(leaseId);
      const target = this.#destinationKey(key);
      await passUntil(target);
      const exists = found !== undefined && Buffer.compare(found.keyBytes, target) === 0;
      if (!exists || Buffer.compare(found!.value, value) !== 0) await this.#writer.add([{ key: target, value }]);
      if (exists) found = await this.#nextPresent(present);
    }
    if (deletesOthers) await passUntil(undefined);
    await this.#writer.flush();
    await present.return();
    this.#revision = this.#segments[0]!.revision;
  }

  /** Treats the destination as empty if the user has write permission only, so that every key is written. */
  async #nextPresent(present: AsyncGenerator<ScannedKey, void, undefined>): Promise<ScannedKey | undefined> {
    try {
      return (await present.next()).value ?? undefined;
    } catch (error) {
      if (!isDenied(error) || this.#options.deletesOthers) throw error;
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
      if (event.type === "put") this.#checkLease(event.kv.leaseId);
      changes.push({
        key: this.#destinationKey(event.keyBytes),
        value: event.type === "delete" ? undefined : event.kv.value,
      });
    }
    if (changes.length > 0) yield changes;
  }

  #checkLease(leaseId: bigint | undefined): void {
    if (!leaseId || this.#hasWarnedOfLeases) return;
    this.#hasWarnedOfLeases = true;
    this.#options.log(
      "Warning: the source has keys with leases, and make-mirror drops leases. Once the mirror stops, locks and " +
        "registrations at the destination never expire. To move a cluster, use `snapshot save` and `snapshot restore`.",
    );
  }

  #copiedAt(key: Uint8Array): bigint {
    return this.#segments.findLast(({ from }) => Buffer.compare(from, key) <= 0)?.revision ?? 0n;
  }

  #destinationKey(key: Uint8Array): Uint8Array {
    const { prefix, destinationPrefix } = this.#options;
    return Buffer.concat([destinationPrefix, key.subarray(prefix.length)]);
  }
}

const compacted = (revision: bigint): CommandError =>
  new CommandError(
    `revision ${revision} has been compacted: omit --rev to copy all keys again, and add ` +
      "--delete to remove keys that no longer exist in the source",
  );

// Scans a prefix of any size in key order. After a compaction or a transient error, the scan resumes at a newer
// revision.

type ScannedKey = KeyValue<Uint8Array>;

/** Calls `onRevision` with the start key and the read revision each time the scan starts or resumes. */
async function* longScan(
  client: Client,
  prefix: Uint8Array,
  options: RetryOptions,
  onRevision: (from: Uint8Array, revision: bigint) => void = () => undefined,
): AsyncGenerator<ScannedKey, void, undefined> {
  const { signal } = options;
  // A range cannot start at the empty key; a single zero byte is the smallest key.
  let start = prefix.length === 0 ? new Uint8Array(1) : prefix;
  const to = endOfPrefix(byteStringFrom(prefix));
  for (;;) {
    const rest = { from: start, ...(to === undefined ? {} : { to: bytesOf(to) }) };
    const { revision } = await retry(() => client.kv.list(rest, { codec: bytesCodec, limit: 1, signal }), options);
    onRevision(start, revision);
    try {
      for await (const found of client.kv.scan(rest, { codec: bytesCodec, revision, signal })) {
        yield found;
        start = Buffer.concat([found.keyBytes, Buffer.alloc(1)]);
      }
      return;
    } catch (error) {
      const canResume = error instanceof QuorateError && (error.code === "COMPACTED" || error.retryable);
      if (!canResume || signal.aborted) throw error;
    }
  }
}

// Writes changes to the mirror's destination in source order, batched into transactions and retried until they succeed.
// A source revision is not split across transactions unless it is too large, so the destination only passes through
// states that the source had.

/** A put, or a delete if `value` is undefined. */
interface Change {
  readonly key: Uint8Array;
  readonly value: Uint8Array | undefined;
}

/** Maximum batch size, well below the default request size limit. */
const maxJoinedBytes = 512 * 1024;
const none = new Uint8Array(0);

class MirrorWriter {
  readonly #client: Client;
  readonly #maxOperations: number;
  readonly #options: RetryOptions;
  readonly #waiting = new Map<string, Change>();
  #waitingBytes = 0;
  /** Number of changes committed at the destination. */
  written = 0;

  constructor(client: Client, maxOperations: number, options: RetryOptions) {
    this.#client = client;
    this.#maxOperations = maxOperations;
    this.#options = options;
  }

  /** Adds the changes of one revision. They may be buffered until {@link flush}. */
  async add(changes: readonly Change[]): Promise<void> {
    const sizeBytes = changes.reduce((sum, { key, value = none }) => sum + key.length + value.length, 0);
    const isFull =
      this.#waiting.size + changes.length > this.#maxOperations || this.#waitingBytes + sizeBytes > maxJoinedBytes;
    // A transaction cannot write the same key twice.
    if (isFull || changes.some(({ key }) => this.#waiting.has(byteStringFrom(key)))) await this.flush();
    for (const change of changes) {
      const changeBytes = change.key.length + (change.value?.length ?? 0);
      const isOver = this.#waiting.size >= this.#maxOperations || this.#waitingBytes + changeBytes > maxJoinedBytes;
      if (isOver) await this.flush();
      this.#waiting.set(byteStringFrom(change.key), change);
      this.#waitingBytes += changeBytes;
    }
  }

  /** Commits all buffered changes. */
  async flush(): Promise<void> {
    if (this.#waiting.size === 0) return;
    const request: wire.TxnRequest = {
      compare: [],
      success: [...this.#waiting.values()].map(toOperation),
      failure: [],
    };
    const { signal } = this.#options;
    await retry(() => this.#client.raw.call(rpcMethods.kv.txn, request, { signal }), this.#options);
    this.written += this.#waiting.size;
    this.#waiting.clear();
    this.#waitingBytes = 0;
  }
}

function toOperation({ key, value }: Change): wire.RequestOp {
  if (value === undefined) {
    return { request: { $case: "requestDeleteRange", value: { key, rangeEnd: none, prevKv: false } } };
  }
  const put = { key, value, lease: 0n, prevKv: false, ignoreValue: false, ignoreLease: false };
  return { request: { $case: "requestPut", value: put } };
}
