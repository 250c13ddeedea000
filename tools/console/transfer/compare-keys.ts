// Compares the entries of an import with the stored keys.

import { asBuffer, bytesOf } from "../../../lib/bytes/byte-string.ts";
import { matchRecord, type RecordMatch } from "../../../recipes/for-tools.ts";
import { readFittingPage } from "../../../sdk/for-recipes.ts";
import { bytesCodec, type CallOptions, type Client, compare, type KeyValue, op } from "../../../sdk/index.ts";
import type { ImportKind } from "../shared/transfer.ts";
import type { Entry } from "./entry.ts";

export interface CompareOptions {
  /** Whether to write the keys that had a lease when exported, or that have one now. The latter keep it. */
  readonly withLeased: boolean;
  /** Write new and changed keys, except those modified after this revision. If omitted, only compare (dry run). */
  readonly until?: number;
  /** Applies to each request. */
  readonly call: CallOptions;
}

export interface Compared {
  readonly entry: Entry;
  readonly kind: ImportKind;
  /** `undefined` if the key does not exist, or has the value of the entry. */
  readonly stored: KeyValue<Uint8Array> | undefined;
  /** The record that the entry looks like. */
  readonly record: RecordMatch | undefined;
  /** The record that `stored` looks like. */
  readonly storedRecord: RecordMatch | undefined;
}

export interface ComparedBatch {
  readonly compared: readonly Compared[];
  /** That of the first request. */
  readonly revision: number;
}

export async function compareBatch(
  client: Client,
  batch: readonly Entry[],
  options: CompareOptions,
): Promise<ComparedBatch> {
  const compared: Compared[] = [];
  let revision = Number.POSITIVE_INFINITY;
  // The stored values may be much larger than those of the batch.
  for (let limit = batch.length; compared.length < batch.length;) {
    const rest = batch.slice(compared.length);
    const read = await readFittingPage(limit, (count) => compareAtOnce(client, rest.slice(0, count), options));
    compared.push(...read.page.compared);
    revision = Math.min(revision, read.page.revision);
    limit = read.limit;
  }
  return { compared, revision };
}

/** Compares values on the server, so only those that differ are transferred back. */
async function compareAtOnce(client: Client, batch: readonly Entry[], options: CompareOptions): Promise<ComparedBatch> {
  const comparisons = batch.map(({ key, value }) => {
    const name = bytesOf(key);
    const isSame = compare(name).value("==", value, { codec: bytesCodec });
    return client
      .txn()
      .if(isSame)
      .else(op.get(name, { codec: bytesCodec }))
      .asOp();
  });
  const { responses, revision } = await client
    .txn()
    .then(...comparisons)
    .commit(options.call);
  const compared = batch.map((entry, index): Compared => {
    const result = responses[index]!;
    const stored = result.succeeded ? undefined : result.responses[0];
    const key = asBuffer(bytesOf(entry.key)).toString();
    return {
      entry,
      kind: result.succeeded ? "same" : kindOf(stored, options),
      stored,
      record: matchRecord(client.namespace, { key, value: entry.value, leaseId: entry.isLeased ? "unknown" : 0n }),
      storedRecord: stored && matchRecord(client.namespace, stored),
    };
  });
  return { compared, revision: Number(revision) };
}

function kindOf(stored: KeyValue<Uint8Array> | undefined, { withLeased, until }: CompareOptions): ImportKind {
  if (stored === undefined) return "new";
  // The value would expire with the lease, and without the lease, a lock or registration would never end.
  if (!withLeased && stored.leaseId !== 0n) return "leased";
  return until !== undefined && stored.modRevision > BigInt(until) ? "newer" : "different";
}
