// Prefix quotas and their usage. Usage is replicated state: it changes only when entries are applied, so every member
// rejects the same writes.
//
// A new quota counts the existing keys in `quota-count` entries, each of which advances a cursor by one page. Writes
// below the cursor update the usage, and the count finds the others when it reaches them.
import { type ByteString, endOfPrefix } from "../../../../lib/bytes/byte-string.ts";
import { lowerBound } from "../../../../lib/collections/lower-bound.ts";
import type { Backend } from "../../storage/backend.ts";
import { decodeCheckedRow, encodeCheckedRow } from "../checked-row.ts";
import type { QuotaCountCommand, QuotaSetCommand } from "../command.ts";
import { StateError } from "../errors.ts";
import type { MvccStore } from "../mvcc/mvcc-store.ts";
import type { KeyVersion } from "../mvcc/record.ts";
import type { Steps, WorkBudget } from "../work-budget.ts";
import { sizeOf, visitPage } from "./measure.ts";

export interface Usage {
  keys: number;
  bytes: number;
}

/** A quota, as stored in JSON in the row `quota/<prefix>` of the `meta` table. */
export interface Quota extends Usage {
  readonly prefix: ByteString;
  /** 0 for no limit. */
  maxKeys: number;
  maxBytes: number;
  /** The keys from this one on are not counted yet. Undefined once all are, which starts the enforcement. */
  countFrom: ByteString | undefined;
  /** The usage when the limits took effect, or zero once the prefix has been within them. See quota-check.ts. */
  initial: Usage;
}

const rowPrefix = "quota/";
export const maxQuotas = 1000;
export const maxPrefixBytes = 1024;
const none: readonly Quota[] = [];

/**
 * Reads and verifies all quotas, ordered by prefix.
 * @throws CorruptRecordError
 */
export function readQuotas(backend: Backend): Quota[] {
  return Array.from(backend.scan("meta", rowPrefix, endOfPrefix(rowPrefix)), ({ key, value }) =>
    decodeQuotaRow(key, value),
  );
}

/** Whether a row of the `meta` table is a quota. */
export const isQuotaRow = (key: ByteString): boolean => key.startsWith(rowPrefix);

/** @throws CorruptRecordError */
export function decodeQuotaRow(key: ByteString, row: Uint8Array): Quota {
  const stored = JSON.parse(Buffer.from(decodeCheckedRow("meta", key, row)).toString()) as Quota;
  const { prefix, maxKeys, maxBytes, keys, bytes, countFrom, initial } = stored;
  return { prefix, maxKeys, maxBytes, keys, bytes, countFrom, initial };
}

export class QuotaTable {
  readonly #backend: Backend;
  readonly #mvcc: MvccStore;
  /** Ordered by prefix, like the two arrays below. */
  #quotas: readonly Quota[] = none;
  #prefixes: readonly ByteString[] = [];
  /** For each quota: itself, followed by the quotas that enclose it, innermost first. */
  #chains: readonly (readonly Quota[])[] = [];
  /** Quotas whose row is out of date. */
  readonly #changed = new Set<Quota>();
  /** The write path tests this first, so that quotas cost nothing until one is set. */
  isEmpty = true;

  constructor(backend: Backend, mvcc: MvccStore) {
    this.#backend = backend;
    this.#mvcc = mvcc;
    this.reload();
  }

  /** Loads the quotas after a snapshot is installed. */
  reload(): void {
    this.#changed.clear();
    this.#index(readQuotas(this.#backend));
  }

  /** Writes the changed rows. Call this when a flush seals the write buffer, so that they match the keys. */
  record(): void {
    for (const quota of this.#changed) this.#writeRow(quota);
    this.#changed.clear();
  }

  #writeRow(quota: Quota): void {
    const key = rowPrefix + quota.prefix;
    this.#backend.set("meta", key, encodeCheckedRow(key, Buffer.from(JSON.stringify(quota))));
  }

  #index(quotas: readonly Quota[]): void {
    this.#quotas = quotas;
    this.#prefixes = quotas.map(({ prefix }) => prefix);
    let chain = none;
    this.#chains = quotas.map((quota) => {
      chain = [quota, ...chain.filter(({ prefix }) => quota.prefix.startsWith(prefix))];
      return chain;
    });
    this.isEmpty = quotas.length === 0;
  }

  /** Returns all quotas, ordered by prefix. */
  list(): readonly Readonly<Quota>[] {
    return this.#quotas;
  }

  get(prefix: ByteString): Readonly<Quota> | undefined {
    return this.#find(prefix);
  }

  #find(prefix: ByteString): Quota | undefined {
    const quota = this.#quotas[lowerBound(this.#prefixes, prefix)];
    return quota?.prefix === prefix ? quota : undefined;
  }

  /** Returns the quotas whose prefix `key` has, innermost first. */
  covering(key: ByteString): readonly Quota[] {
    const at = lowerBound(this.#prefixes, key);
    if (this.#prefixes[at] === key) return this.#chains[at] as readonly Quota[];
    if (at === 0) return none;
    // Any quota prefix of the key also encloses the entry that sorts just before the key, so search that chain.
    const chain = this.#chains[at - 1] as readonly Quota[];
    const first = chain.findIndex(({ prefix }) => key.startsWith(prefix));
    return first === 0 ? chain : first < 0 ? none : chain.slice(first);
  }

  /**
   * Sets or removes a quota. Returns whether the prefix had one.
   * @throws StateError `quotas-too-large`
   */
  set({ prefix, maxKeys, maxBytes }: QuotaSetCommand): boolean {
    const known = this.#find(prefix);
    if (maxKeys === 0 && maxBytes === 0) {
      if (known === undefined) return false;
      this.#changed.delete(known);
      this.#backend.remove("meta", rowPrefix + prefix);
      this.#index(this.#quotas.filter((quota) => quota !== known));
    } else if (known !== undefined) {
      // Ignore an unchanged quota. Resetting `initial` would raise the start of the reserve each time.
      if (known.maxKeys === maxKeys && known.maxBytes === maxBytes) return true;
      Object.assign(known, { maxKeys, maxBytes, initial: { keys: known.keys, bytes: known.bytes } });
      this.#changed.add(known);
    } else {
      if (this.#quotas.length >= maxQuotas || prefix.length > maxPrefixBytes) throw new StateError("quotas-too-large");
      const quota = { prefix, maxKeys, maxBytes, keys: 0, bytes: 0, countFrom: prefix, initial: { keys: 0, bytes: 0 } };
      this.#writeRow(quota);
      this.#index(this.#quotas.toSpliced(lowerBound(this.#prefixes, prefix), 0, quota));
    }
    return known !== undefined;
  }

  /** Counts the next page of a new quota's keys. Does nothing if the quota was removed or is fully counted. */
  *count({ prefix, maxKeys }: QuotaCountCommand, budget: WorkBudget): Steps<void> {
    const quota = this.#find(prefix);
    if (quota?.countFrom === undefined) return;
    quota.countFrom = yield* visitPage(this.#mvcc, { prefix, from: quota.countFrom, maxKeys }, budget, (_, bytes) => {
      quota.keys++;
      quota.bytes += bytes;
    });
    quota.initial = { keys: quota.keys, bytes: quota.bytes };
    this.#changed.add(quota);
  }

  /** Records that the prefix has been within its limits. */
  clearInitial(quota: Quota): void {
    if (quota.initial.keys === 0) return;
    quota.initial = { keys: 0, bytes: 0 };
    this.#changed.add(quota);
  }

  /**
   * Accounts for a put or delete.
   * @param previous The key's current version, if it exists.
   * @param valueBytes The size of the new value; undefined for a delete.
   */
  onWrite(key: ByteString, previous: KeyVersion | undefined, valueBytes: number | undefined): void {
    const quotas = this.covering(key);
    if (quotas.length === 0) return;
    const keys = Number(valueBytes !== undefined) - Number(previous !== undefined);
    const before = previous === undefined ? 0 : sizeOf(this.#mvcc, previous);
    const after = valueBytes === undefined ? 0 : key.length + valueBytes;
    for (const quota of quotas) {
      if (quota.countFrom !== undefined && key >= quota.countFrom) continue;
      quota.keys += keys;
      quota.bytes += after - before;
      this.#changed.add(quota);
    }
  }
}
