// Resumes a watch as etcd's clients do after a reconnect, without the SDK's recovery from a compaction.

import { endOfPrefix } from "../../lib/bytes/byte-string.ts";
import { WatchRequest } from "../../proto/gen/etcdserverpb/rpc.ts";
import { waitFor } from "./wait.ts";
import { onlyRequest, openWire } from "./wire.ts";

/** Returns the key of the first event of a watch, or `compacted` if it is cancelled. The caller must cause one of the two. */
export async function firstEventOf(endpoint: string, prefix: string, startRevision: bigint): Promise<string> {
  const value = { key: Buffer.from(prefix), rangeEnd: Buffer.from(endOfPrefix(prefix)!), startRevision };
  const request = onlyRequest(WatchRequest.fromPartial({ requestUnion: { $case: "createRequest", value } }));
  const wire = openWire(endpoint);
  try {
    for await (const { events, compactRevision } of wire.watch.watch(request, {
      signal: AbortSignal.timeout(30_000),
    })) {
      if (compactRevision > 0n) return "compacted";
      if (events.length > 0) return Buffer.from(events[0]!.kv!.key).toString();
    }
    throw new Error("the watch ended without an event");
  } finally {
    wire.close();
  }
}

/** Waits until the member has compacted `revision`. */
export async function untilCompacted(endpoint: string, revision: bigint): Promise<void> {
  await waitFor(`revision ${revision} is compacted`, async () => {
    const metrics = await (await fetch(`${endpoint}/metrics`)).text();
    return Number(/^etcd_debugging_mvcc_compact_revision (\S+)/m.exec(metrics)?.[1]) > revision;
  });
}
