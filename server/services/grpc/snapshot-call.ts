// Maintenance.Snapshot: a snapshot file as a stream of small messages, and its digest as the last one, as etcd sends them.
import type { CallContext } from "nice-grpc-common";
import type { SnapshotRequest, SnapshotResponse } from "../../../proto/gen/etcdserverpb/rpc.ts";
import type { Snapshots } from "../../backup/snapshots.ts";
import type { Caller } from "../auth/caller.ts";

export interface SnapshotCallOptions {
  readonly snapshots: Snapshots;
  /** The API version that this member reports. */
  readonly apiVersion: string;
}

const blobBytes = 32 * 1024;

export function createSnapshotCall({
  snapshots,
  apiVersion,
}: SnapshotCallOptions): (
  request: SnapshotRequest,
  context: CallContext,
  caller: Caller,
) => AsyncIterable<SnapshotResponse> {
  return async function* (_request, context, caller) {
    const snapshot = await snapshots.take(context.signal);
    let remainingBytes = snapshot.sizeBytes;
    try {
      for await (const piece of snapshot.chunks()) {
        for (let at = 0; at < piece.length; at += blobBytes) {
          // The snapshot may have been taken, or may still be downloading, after the caller lost the root role.
          caller.check("root");
          const blob = piece.subarray(at, at + blobBytes);
          // The digest does not count.
          remainingBytes = Math.max(0, remainingBytes - blob.length);
          // etcd sends this one without a header.
          yield { header: undefined, remainingBytes: BigInt(remainingBytes), blob, version: apiVersion };
        }
      }
    } finally {
      await snapshot.close();
    }
  };
}
