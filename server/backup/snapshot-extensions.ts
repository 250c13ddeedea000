// The replicated state that etcd's format has no place for. It is kept in buckets of our own, which etcd ignores.
//
//     quorateSettings      name of a cluster setting  -> its value
//     quorateQuotas        "quota/" and the prefix    -> the limits, as JSON
//     quorateLeaseOwners   lease ID, as in `lease`    -> user name

import { type ByteString, byteStringFrom, bytesOf } from "../../lib/bytes/byte-string.ts";
import { SettingsTable } from "../core/state/cluster/settings-table.ts";
import type { MvccStore } from "../core/state/mvcc/mvcc-store.ts";
import { type Quota, QuotaTable } from "../core/state/quota/quota-table.ts";
import { WorkBudget } from "../core/state/work-budget.ts";
import type { Backend } from "../core/storage/backend.ts";
import { type BboltReader, CorruptFileError, type FileRow } from "./bbolt/file-reader.ts";
import type { BucketsWriter } from "./bbolt/file-writer.ts";

const settingsBucket = "quorateSettings";
const quotasBucket = "quorateQuotas";
const leaseOwnersBucket = "quorateLeaseOwners";
/** bbolt allows no empty key, but a quota can have the empty prefix. */
const quotaKeyPrefix = "quota/";
const countPageKeys = 2000;

/**
 * The settings that describe one cluster's members, so that a restored cluster must not have them. All others are backed up.
 * Snapshots are not encrypted, so a setting that holds a secret belongs here too.
 */
const excludedSettingPrefixes = [
  // The old members, their number and their rejoin credentials.
  "membership/",
  // They would admit members to the new cluster, even if they were revoked after the snapshot.
  "join-token/",
  // `quorate init` must create a join token again.
  "pki/initialized",
  // The new cluster has its own identity and series of backups.
  "backup/",
];

export const isBackedUp = (setting: string): boolean =>
  !excludedSettingPrefixes.some((prefix) => setting.startsWith(prefix));

/** Rows must be added in the order of their keys. A bucket without rows is not created. */
export class ExtensionsWriter {
  readonly #file: BucketsWriter;

  constructor(file: BucketsWriter) {
    this.#file = file;
  }

  addSetting(name: string, value: string): void {
    if (isBackedUp(name)) this.#file.bucket(settingsBucket).add(Buffer.from(name), Buffer.from(value));
  }

  /** The usage is omitted, because a restore deletes the keys of sessions. */
  addQuota({ prefix, maxKeys, maxBytes }: Quota): void {
    const limits = Buffer.from(JSON.stringify({ maxKeys, maxBytes }));
    this.#file.bucket(quotasBucket).add(bytesOf(quotaKeyPrefix + prefix), limits);
  }

  addLeaseOwner(leaseKey: Uint8Array, owner: ByteString): void {
    this.#file.bucket(leaseOwnersBucket).add(leaseKey, bytesOf(owner));
  }
}

/**
 * etcd carries our buckets along if it was restored from one of our snapshots, without keeping them current. Only etcd's own
 * snapshots list members.
 */
function rowsOf(file: BboltReader, bucket: string): Iterable<FileRow> {
  const [etcdMember] = file.rows("members");
  return etcdMember === undefined ? file.rows(bucket) : [];
}

/** @throws CorruptFileError */
export function readLeaseOwners(file: BboltReader): Map<bigint, ByteString> {
  const owners = new Map<bigint, ByteString>();
  for (const { key, value } of rowsOf(file, leaseOwnersBucket)) {
    if (key.length !== 8 || value.length === 0) throw new CorruptFileError(`bucket ${leaseOwnersBucket}: invalid row`);
    owners.set(key.readBigInt64BE(), byteStringFrom(value));
  }
  return owners;
}

/** @throws CorruptFileError */
export function importSettings(file: BboltReader, backend: Backend): void {
  const settings = new SettingsTable(backend);
  for (const { key, value } of rowsOf(file, settingsBucket)) {
    const name = key.toString();
    if (isBackedUp(name)) inBucket(settingsBucket, () => settings.apply({ kind: "setting", name, value: `${value}` }));
  }
}

/**
 * Sets the quotas and counts their keys, so that they are enforced from the first request on.
 * @param mvcc The store after all keys were imported.
 * @param pause Called after each step.
 * @throws CorruptFileError
 */
export async function importQuotas(
  file: BboltReader,
  backend: Backend,
  mvcc: MvccStore,
  pause: () => Promise<void>,
): Promise<void> {
  const quotas = new QuotaTable(backend, mvcc);
  const budget = new WorkBudget();
  for (const { key, value } of rowsOf(file, quotasBucket)) {
    const prefix = byteStringFrom(key).slice(quotaKeyPrefix.length);
    inBucket(quotasBucket, () => quotas.set({ kind: "quota-set", prefix, ...decodeLimits(value) }));
    while (quotas.get(prefix)?.countFrom !== undefined) {
      budget.begin(countPageKeys);
      for (const _ of quotas.count({ kind: "quota-count", prefix, maxKeys: countPageKeys }, budget)) {
        budget.begin(countPageKeys);
      }
      await pause();
    }
  }
  quotas.record();
}

function decodeLimits(value: Buffer): Pick<Quota, "maxKeys" | "maxBytes"> {
  const { maxKeys, maxBytes } = JSON.parse(value.toString());
  if ([maxKeys, maxBytes].every((limit) => Number.isSafeInteger(limit) && limit >= 0)) return { maxKeys, maxBytes };
  throw new Error("invalid limits");
}

/** Reports an error of `read` as a corruption of `bucket`. */
export function inBucket<T>(bucket: string, read: () => T): T {
  try {
    return read();
  } catch (cause) {
    throw new CorruptFileError(`bucket ${bucket}: ${(cause as Error).message}`);
  }
}
