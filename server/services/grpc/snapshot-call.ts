// Implements Maintenance.Snapshot. As in etcd, the file is streamed in small messages, followed by its SHA-256 digest.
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
          // Authorize each message, because the caller may lose the root role while the snapshot is taken or
          // downloaded.
          caller.check("root");
          const blob = piece.subarray(at, at + blobBytes);
          // The trailing digest is not included in the size.
          remainingBytes = Math.max(0, remainingBytes - blob.length);
          // etcd's response has no header.
          yield { header: undefined, remainingBytes: BigInt(remainingBytes), blob, version: apiVersion };
        }
      }
    } finally {
      await snapshot.close();
    }
  };
}
