// Which cluster a snapshot was taken from. Quorate records this in a bucket of its own, which etcd
// ignores. For etcd's snapshots it is derived from the `members` bucket.

import { lineageOf } from "../core/state/cluster/lineage.ts";
import { clusterIdOf } from "../core/state/cluster/member-id.ts";
import { type BboltReader, CorruptFileError } from "./bbolt/file-reader.ts";
import type { BucketsWriter } from "./bbolt/file-writer.ts";
import { inBucket } from "./snapshot-extensions.ts";

export interface SnapshotOrigin {
  /** See state/cluster/lineage.ts. 0 if unknown. */
  readonly lineageId: number;
  /** The peer URLs of all members at the time of the snapshot. Empty if unknown. */
  readonly peerUrls: readonly string[];
  /** The cluster feature version. Absent from etcd's snapshots, and from ours that have no extensions (snapshot-extensions.ts). */
  readonly featureVersion?: number;
  /** The CAs, encrypted to the cluster's recovery key. */
  readonly sealedCas?: string;
}

const originBucket = "quorate";
const originKey = "origin";

export function writeOrigin(file: BucketsWriter, origin: SnapshotOrigin): void {
  file.bucket(originBucket).add(Buffer.from(originKey), Buffer.from(JSON.stringify(origin)));
}

/** @throws CorruptFileError */
export function readOrigin(file: BboltReader): SnapshotOrigin {
  const ids: bigint[] = [];
  const peerUrls: string[] = [];
  for (const { key, value } of file.rows("members")) {
    const id = key.toString("latin1");
    if (!/^[0-9a-f]{1,16}$/.test(id)) throw new CorruptFileError("bucket members: invalid member ID");
    ids.push(BigInt(`0x${id}`));
    peerUrls.push(...urlsOf("members", parse("members", value)["peerURLs"]));
  }
  // Checked first, because etcd carries our bucket along if it was restored from one of our snapshots. It does not store
  // its cluster ID, but derives it from its initial members, so the result is right unless the membership has changed.
  if (ids.length > 0) return { lineageId: lineageOf(clusterIdOf(ids)), peerUrls };
  for (const { key, value } of file.rows(originBucket)) {
    if (key.toString("latin1") !== originKey) continue;
    const { lineageId, peerUrls, featureVersion, sealedCas } = parse(originBucket, value);
    if (typeof lineageId !== "number" || lineageId !== lineageId >>> 0)
      throw new CorruptFileError(`bucket ${originBucket}: invalid lineage ID`);
    if (featureVersion !== undefined && !(Number.isSafeInteger(featureVersion) && Number(featureVersion) >= 1))
      throw new CorruptFileError(`bucket ${originBucket}: invalid feature version`);
    return {
      lineageId,
      peerUrls: urlsOf(originBucket, peerUrls),
      ...(typeof featureVersion === "number" && { featureVersion }),
      ...(typeof sealedCas === "string" && { sealedCas }),
    };
  }
  return { lineageId: 0, peerUrls: [] };
}

const parse = (bucket: string, value: Buffer): { readonly [name: string]: unknown } =>
  inBucket(bucket, () => ({ ...JSON.parse(value.toString()) }));

function urlsOf(bucket: string, value: unknown): readonly string[] {
  if (value === undefined || value === null) return [];
  if (Array.isArray(value) && value.every((url) => typeof url === "string")) return value;
  throw new CorruptFileError(`bucket ${bucket}: invalid peer URLs`);
}
