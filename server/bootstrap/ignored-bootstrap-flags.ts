// Settings of a member's first start that say something else than its data when it starts again. The data counts; who changed such a
// setting expects otherwise, and has to be told.
import type { MemberConfig } from "../config.ts";
import { otherPeerUrls } from "../datadir/identity.ts";
import type { Member } from "../state/cluster/member-codec.ts";

/** What is said without a word of the operator. */
const defaultPeerUrls = "http://localhost:2380";

/**
 * @param own What the cluster knows of this member; undefined while that is nothing.
 * @param members All that its data knows of.
 * @returns Sentences for the log.
 */
export function overtakenSettings(
  config: Pick<MemberConfig, "name" | "initialCluster" | "initialAdvertisePeerUrls">,
  own: Member | undefined,
  members: readonly Member[],
): readonly string[] {
  if (own === undefined) return [];
  const told: string[] = [];
  const others = otherPeerUrls(config);
  const known = new Set(members.flatMap(({ peerUrls }) => peerUrls));
  if (others.length > 0 && !others.some((url) => known.has(url))) {
    told.push(
      `the data is that of a cluster with none of the other members in --initial-cluster (${others.join(", ")}), and the ` +
        "member goes on in that one; to join another cluster, start with an empty --data-dir",
    );
  }
  const wanted = config.initialAdvertisePeerUrls.join(",");
  if (wanted !== defaultPeerUrls && wanted !== own.peerUrls.join(",")) {
    told.push(
      `others find this member at ${own.peerUrls.join(",")}, not at ${wanted}, which --initial-advertise-peer-urls says ` +
        `only to a new one; quorate member update ${own.id.toString(16)} --peer-urls=${wanted} changes it`,
    );
  }
  return told;
}
