// Fetches the member list from a running cluster that this member is about to join.

import type { Clock } from "../lib/clock.ts";
import type { Logger } from "../lib/logger.ts";
import { sleep } from "../lib/sleep.ts";
import type { Member } from "../state/cluster/member-codec.ts";
import { dial } from "./dial.ts";
import type { PeerClientTls } from "./peer-tls.ts";
import { unversioned } from "./peer-versions.ts";

const maxRounds = 10;
const pauseMs = 500;
const timeoutMs = 2000;

/** Returns the first response, or undefined if no member responds within several rounds. */
export async function fetchCluster(
  peerUrls: readonly string[],
  options: { readonly clock: Clock; readonly logger: Logger; readonly tls?: () => Promise<PeerClientTls> },
): Promise<
  { readonly clusterId: bigint; readonly members: readonly Member[]; readonly featureVersion: number } | undefined
> {
  const { clock, logger } = options;
  for (let round = 0; round < maxRounds && peerUrls.length > 0; round++) {
    for (const url of peerUrls) {
      try {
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
        const { socket, response: answer } = await dial(url, hello, { ...options, timeoutMs });
        socket.destroy();
        if (answer.kind === "members")
          return { clusterId: answer.clusterId, members: answer.members, featureVersion: answer.versions.current };
      } catch (error) {
        logger.log("warn", "failed to fetch the member list from peer", { url, error: String(error) });
      }
    }
    await sleep(clock, pauseMs);
  }
  return undefined;
}
