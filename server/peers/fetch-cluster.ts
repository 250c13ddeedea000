// Fetches the member list from a running cluster that this member is about to join.

import type { Member } from "../core/state/cluster/member-codec.ts";
import type { Logger } from "../lib/logger.ts";
import { sleep } from "../lib/sleep.ts";
import { type DialOptions, dial } from "./dial.ts";
import { unversioned } from "./peer-versions.ts";

const maxRounds = 10;
const pauseMs = 500;

/** Returns the first response, or undefined if no member responds within several rounds. */
export async function fetchCluster(
  peerUrls: readonly string[],
  options: DialOptions & { readonly logger: Logger },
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
        const { socket, response: answer } = await dial(url, hello, options);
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
