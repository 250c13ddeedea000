// Imports keys in small transactions so that other clients are not blocked. Each transaction is conditional on its keys
// being unchanged since the preview.

import { byteStringFrom, bytesOf } from "../../../lib/bytes/byte-string.ts";
import { batchesOf } from "../../../lib/collections/batches.ts";
import type { RecordMatch } from "../../../recipes/for-tools.ts";
import { bytesCodec, type Client, type Compare, compare, op } from "../../../sdk/index.ts";
import { keyName, named } from "../keys/key-id.ts";
import {
  addTally,
  type ImportExample,
  type ImportResponse,
  maxExamples,
  type Obstacle,
  type RecipeName,
  recipeId,
} from "../shared/transfer.ts";
import { type Compared, type ComparedBatch, type CompareOptions, compareBatch } from "./compare-keys.ts";
import type { Entry } from "./entry.ts";
import { describeObstacle, RecordRefusedError, type Tally, tallyOf } from "./import-records.ts";

/** By default a transaction is limited to 128 operations, including nested ones, and 1.5 MiB. */
const batchLimits = { maxItems: 60, maxBytes: 512 * 1024 };
/** Attempts per batch when concurrent writes make its transaction fail. */
const maxAttempts = 5;
export const maxShownValueBytes = 100;

export interface ImportOptions extends CompareOptions {
  /** Whether to skip the records of recipes. */
  readonly isPlainOnly: boolean;
  /** The recipes that `judgeRecords` has found in the whole file. */
  readonly recipes: readonly RecipeName[];
  /** Whether the keys were given a prefix that they did not have in the file. */
  readonly isRenamed?: boolean;
  /** Whether the examples show values. */
  readonly withValues?: boolean;
  /** The limit of the cluster, if it is lower than the default. */
  readonly maxTxnOps?: number;
  /** Receives the number of entries that are done. */
  readonly onProgress?: (entries: number) => void;
}

export type ImportResult = Omit<ImportResponse, "end" | "tallies"> & { readonly tallies: readonly Tally[] };

/**
 * Before a call with `until`, pass the tallies of a preview to `judgeRecords`.
 *
 * @throws RecordRefusedError if another client has written a record of the file since.
 */
export async function importKeys(
  client: Client,
  entries: readonly Entry[],
  options: ImportOptions,
): Promise<ImportResult> {
  const counts = { new: 0, different: 0, same: 0, leased: 0, newer: 0 };
  const examples: ImportExample[] = [];
  const tallies = new Map<string, Tally>();
  const records = new RecordRules(options);
  const wanted = options.withLeased ? entries : entries.filter(({ isLeased }) => !isLeased);
  let [done, skippedRecords] = [entries.length - wanted.length, 0];
  let revision = Number.POSITIVE_INFINITY;
  // The transactions that `compareBatch` nests in a batch count towards the limit.
  const limits = { ...batchLimits, maxItems: Math.min(batchLimits.maxItems, (options.maxTxnOps ?? Infinity) - 3) };
  for await (const batch of batchesOf(wanted, limits, ({ key, value }) => key.length + value.length)) {
    const result = await importBatch(client, batch, records, options);
    revision = Math.min(revision, result.revision);
    for (const one of result.compared) {
      // A skipped record can prove that other keys are records too.
      if (options.until === undefined) for (const tally of records.talliesOf(one)) addTally(tallies, tally);
      if (records.isSkipped(one)) {
        skippedRecords += 1;
        continue;
      }
      counts[one.kind] += 1;
      if (one.kind !== "same" && counts[one.kind] <= maxExamples) examples.push(toExample(one, options));
    }
    done += batch.length;
    options.onProgress?.(done);
  }
  counts.leased += entries.length - wanted.length;
  if (!Number.isFinite(revision)) revision = Number((await client.maintenance.status(options.call)).header.revision);
  return { revision, counts, skippedRecords, examples, tallies: [...tallies.values()] };
}

function toExample({ entry, kind, stored }: Compared, { withValues }: ImportOptions): ImportExample {
  const example = { ...named(entry.key), kind };
  if (withValues !== true) return example;
  return { ...example, value: startOf(entry.value), ...(stored && { storedValue: startOf(stored.value) }) };
}

const startOf = (value: Uint8Array): string =>
  keyName(byteStringFrom(value.subarray(0, maxShownValueBytes))) + (value.length > maxShownValueBytes ? "…" : "");

/** Applies the table of records to single entries. */
class RecordRules {
  readonly #isPlainOnly: boolean;
  readonly #known: ReadonlySet<string>;
  readonly #isRenamed: boolean;

  constructor({ recipes, isPlainOnly, isRenamed = false }: ImportOptions) {
    this.#isPlainOnly = isPlainOnly;
    this.#known = new Set(recipes.map(recipeId));
    this.#isRenamed = isRenamed;
  }

  isSkipped({ record, storedRecord }: Compared): boolean {
    return this.#isPlainOnly && (this.#isCertain(record) || this.#isCertain(storedRecord));
  }

  talliesOf(one: Compared): readonly Tally[] {
    return this.#affectedBy(one).flatMap(
      (match) => (match && tallyOf(match, one.kind === "same", this.#obstacleTo(one, match))) ?? [],
    );
  }

  /** @throws RecordRefusedError */
  check(one: Compared): void {
    for (const match of this.#affectedBy(one)) {
      const obstacle = this.#isCertain(match) ? this.#obstacleTo(one, match!) : undefined;
      if (obstacle !== undefined) throw new RecordRefusedError(describeObstacle(match!, obstacle));
    }
  }

  /** A leased key is not written. A record of the file still contradicts it, as an item does the retained ID of a finished one. */
  #affectedBy({ kind, record, storedRecord }: Compared): readonly (RecordMatch | undefined)[] {
    return kind === "leased" ? [record] : [record, storedRecord];
  }

  #isCertain(match: RecordMatch | undefined): boolean {
    return match !== undefined && (!match.needsProof || this.#known.has(recipeId(match)));
  }

  #obstacleTo({ entry, kind }: Compared, match: RecordMatch): Obstacle | undefined {
    if (kind === "same") return undefined;
    const cause = kind === "new" ? match.tieAt(this.#isRenamed) : "different";
    return cause && { cause, key: keyName(entry.key) };
  }
}

async function importBatch(
  client: Client,
  batch: readonly Entry[],
  records: RecordRules,
  options: ImportOptions,
): Promise<ComparedBatch> {
  const { until, call } = options;
  for (let attempt = 1; ; attempt++) {
    const { compared, revision } = await compareBatch(client, batch, options);
    if (until === undefined) return { compared, revision };
    const wanted = compared.filter((one) => !records.isSkipped(one));
    for (const one of wanted) records.check(one);
    const changing = wanted.filter(({ kind }) => kind === "new" || kind === "different");
    if (changing.length === 0) return { compared, revision };
    const unchanged: readonly Compare[] = changing.map(({ entry, stored }) =>
      compare(bytesOf(entry.key)).modRevision("==", stored?.modRevision ?? 0n),
    );
    const puts = changing.map(({ entry, kind }) =>
      op.put(bytesOf(entry.key), entry.value, { codec: bytesCodec, keepLease: kind === "different" }),
    );
    const { succeeded } = await client
      .txn()
      .if(...unchanged)
      .then(...puts)
      .commit(call);
    if (succeeded) return { compared, revision };
    if (attempt === maxAttempts) return { compared: compared.map(asNewer), revision };
  }
}

const asNewer = (one: Compared): Compared =>
  one.kind === "same" || one.kind === "leased" ? one : { ...one, kind: "newer" };
