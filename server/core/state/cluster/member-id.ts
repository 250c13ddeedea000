// Member and cluster IDs, computed with etcd's algorithm so that the same configuration yields the same IDs.
import { createHash } from "node:crypto";

/**
 * Returns a member ID: the first 8 bytes of the SHA-1 of the sorted peer URLs, the cluster token and, for a member
 * added to a running cluster, the time it was added.
 */
export function memberIdOf(peerUrls: readonly string[], clusterToken: string, addedAtSeconds?: number): bigint {
  const time = addedAtSeconds === undefined ? "" : String(addedAtSeconds);
  return firstEightBytes(Buffer.from([...peerUrls].sort().join("") + clusterToken + time));
}

/**
 * Returns a cluster ID: the first 8 bytes of the SHA-1 of the sorted IDs of the initial members.
 * @param origin Identifies the snapshot that the cluster was restored from, so that members restored from different
 *   data do not form one cluster.
 */
export function clusterIdOf(memberIds: readonly bigint[], origin: Uint8Array = new Uint8Array(0)): bigint {
  const sorted = [...memberIds].sort((a, b) => (a < b ? -1 : a > b ? 1 : 0));
  const bytes = Buffer.alloc(sorted.length * 8);
  for (const [index, id] of sorted.entries()) bytes.writeBigUInt64BE(id, index * 8);
  return firstEightBytes(Buffer.concat([bytes, origin]));
}

/** Hashes a rejoin credential together with its member's peer URLs, so that it can replace no other member. */
export function credentialDigest(credential: string, peerUrls: readonly string[]): string {
  return createHash("sha256")
    .update(JSON.stringify([credential, [...peerUrls].sort()]))
    .digest("hex");
}

function firstEightBytes(input: Uint8Array): bigint {
  return createHash("sha1").update(input).digest().readBigUInt64BE(0);
}
