// Fetches the member list from a running cluster that this member is about to join.

import type { StructuredLogger } from "../../lib/log/logger.ts";
import { sleepUnref } from "../../lib/time/sleep.ts";
import type { Member } from "../core/state/cluster/member-codec.ts";
import { type DialOptions, dial } from "./dial.ts";
import { unversioned } from "./peer-versions.ts";

const maxRounds = 10;
const pauseMs = 500;

/** Cluster information fetched from a running member. */
export interface RunningCluster {
  readonly clusterId: bigint;
  readonly members: readonly Member[];
  readonly featureVersion: number;
}

/** Returns the first response, or undefined if no member responds within several rounds. */
export async function fetchCluster(
  peerUrls: readonly string[],
  options: DialOptions & { readonly logger: StructuredLogger },
): Promise<RunningCluster | undefined> {
  const { clock, logger } = options;
  for (let round = 0; round < maxRounds && peerUrls.length > 0; round++) {
    for (const url of peerUrls) {
      try {
        const cluster = await fetchClusterAt(url, options);
        if (cluster !== undefined) return cluster;
      } catch (error) {
        logger.log("warn", "failed to fetch the member list from peer", { url, error: String(error) });
      }
    }
    await sleepUnref(clock, pauseMs);
  }
  return undefined;
}

/** Makes one attempt. Resolves to undefined if the peer refuses, and rejects if the connection fails. */
export async function fetchClusterAt(url: string, options: DialOptions): Promise<RunningCluster | undefined> {
  const hello = {
    purpose: "members",
    clusterId: 0n,
    from: 0n,
    to: 0n,
    directoryId: 0n,
    historyId: 0n,
    peerUrls: [],
    versions: unversioned,
  } as const;
  const { socket, response } = await dial(url, hello, options);
  socket.destroy();
  if (response.kind !== "members") return undefined;
  const { clusterId, members, versions } = response;
  // A member that is still starting is about to raise the cluster to its minimum.
  return { clusterId, members, featureVersion: Math.max(versions.current, versions.min) };
}
