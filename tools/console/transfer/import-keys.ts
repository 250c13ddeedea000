// Imports keys in small transactions so that other clients are not blocked. Each transaction is conditional on its keys
// being unchanged since the preview.
import {
  bytesCodec,
  type CallOptions,
  type Client,
  type Compare,
  compare,
  type KeyInfo,
  op,
} from "../../../sdk/index.ts";
import { bytesOf } from "../../../server/lib/byte-string.ts";
import { batchesOf } from "../../../server/lib/collections/batches.ts";
import { named } from "../keys/key-id.ts";
import type { ImportKind, ImportResponse } from "../shared/transfer.ts";
import type { Entry } from "./entry.ts";

/** By default a transaction is limited to 128 operations, including nested ones, and 1.5 MiB. */
const batchLimits = { maxItems: 60, maxBytes: 512 * 1024 };
const maxExamples = 100;
/** Attempts per batch when concurrent writes make its transaction fail. */
const maxAttempts = 5;

export interface ImportOptions {
  /** Whether to write the keys that had a lease when exported, or that have one now. The latter keep it. */
  readonly withLeased: boolean;
  /** The limit of the cluster, if it is lower than the default. */
  readonly maxTxnOps?: number;
  /** Write new and changed keys, except those modified after this revision. If omitted, only compare (dry run). */
  readonly until?: number;
  /** Applies to each request. */
  readonly call: CallOptions;
  /** Receives the number of entries that are done. */
  readonly onProgress?: (entries: number) => void;
}

interface Compared {
  readonly entry: Entry;
  readonly kind: ImportKind;
  readonly modRevision: bigint;
}

export async function importKeys(
  client: Client,
  entries: readonly Entry[],
  options: ImportOptions,
): Promise<Omit<ImportResponse, "end">> {
  const counts = { new: 0, different: 0, same: 0, leased: 0, newer: 0 };
  const examples: ImportResponse["examples"][number][] = [];
  const wanted = options.withLeased ? entries : entries.filter(({ isLeased }) => !isLeased);
  counts.leased = entries.length - wanted.length;
  let revision = Number.POSITIVE_INFINITY;
  // The transactions that `compareBatch` nests in a batch count towards the limit.
  const limits = { ...batchLimits, maxItems: Math.min(batchLimits.maxItems, (options.maxTxnOps ?? Infinity) - 3) };
  for await (const batch of batchesOf(wanted, limits, ({ key, value }) => key.length + value.length)) {
    const done = await importBatch(client, batch, options);
    revision = Math.min(revision, done.revision);
    for (const { entry, kind } of done.compared) {
      counts[kind] += 1;
      if (kind !== "same" && examples.length < maxExamples) examples.push({ ...named(entry.key), kind });
    }
    options.onProgress?.(Object.values(counts).reduce((sum, count) => sum + count));
  }
  if (!Number.isFinite(revision)) revision = Number((await client.maintenance.status(options.call)).header.revision);
  return { revision, counts, examples };
}

interface BatchResult {
  readonly compared: readonly Compared[];
  readonly revision: number;
}

async function importBatch(client: Client, batch: readonly Entry[], options: ImportOptions): Promise<BatchResult> {
  const { until, call } = options;
  for (let attempt = 1; ; attempt++) {
    const result = await compareBatch(client, batch, options);
    if (until === undefined) return result;
    const changing = result.compared.filter(({ kind }) => kind === "new" || kind === "different");
    if (changing.length === 0) return result;
    const unchanged: readonly Compare[] = changing.map(({ entry, modRevision }) =>
      compare(bytesOf(entry.key)).modRevision("==", modRevision),
    );
    const puts = changing.map(({ entry, kind }) =>
      op.put(bytesOf(entry.key), entry.value, { codec: bytesCodec, keepLease: kind === "different" }),
    );
    const { succeeded } = await client
      .txn()
      .if(...unchanged)
      .then(...puts)
      .commit(call);
    if (succeeded) return result;
    if (attempt === maxAttempts) return { ...result, compared: result.compared.map(asNewer) };
  }
}

const asNewer = (one: Compared): Compared =>
  one.kind === "same" || one.kind === "leased" ? one : { ...one, kind: "newer" };

/** Compares values on the server, so no values are transferred back. */
async function compareBatch(
  client: Client,
  batch: readonly Entry[],
  { until, call, withLeased }: ImportOptions,
): Promise<BatchResult> {
  const comparisons = batch.map(({ key, value }) => {
    const name = bytesOf(key);
    const isSame = compare(name).value("==", value, { codec: bytesCodec });
    const hasLease = client.txn().if(compare(name).leaseId("!=", 0n)).asOp();
    return client.txn().if(isSame).else(op.keys(name), hasLease).asOp();
  });
  const { responses, revision } = await client
    .txn()
    .then(...comparisons)
    .commit(call);
  const compared = batch.map((entry, index): Compared => {
    const { succeeded, responses: found } = responses[index]!;
    if (succeeded) return { entry, kind: "same", modRevision: 0n };
    const [[info], hasLease] = found as unknown as readonly [readonly KeyInfo[], { readonly succeeded: boolean }];
    const modRevision = info?.modRevision ?? 0n;
    // The value would expire with the lease, and without the lease, a lock or registration would never end.
    if (!withLeased && hasLease.succeeded) return { entry, kind: "leased", modRevision };
    const isNewer = until !== undefined && modRevision > BigInt(until);
    return { entry, kind: isNewer ? "newer" : info === undefined ? "new" : "different", modRevision };
  });
  return { compared, revision: Number(revision) };
}
