// Joins as etcd does: `member add` has created the ID, and the member starts with `--initial-cluster-state existing`.
import { areSameUrls } from "../../core/replica/membership/peer-urls.ts";
import type { RunningCluster } from "../../peers/fetch-cluster.ts";
import { type FirstMember, type JoinedCluster, otherPeerUrls, StartError } from "../datadir/identity.ts";

/** Queries the given peer URLs in order and returns the first response. */
export type FetchCluster = (peerUrls: readonly string[]) => Promise<RunningCluster | undefined>;

/**
 * Whether the cluster lists a member at this one's peer URLs that has never started, as after `member add`.
 *
 * @param formerId The ID in the rejoin file, in hexadecimal.
 */
export async function wasAddedManually(
  config: FirstMember,
  fetchCluster: FetchCluster,
  formerId: string | undefined,
): Promise<boolean> {
  const cluster = await fetchCluster(otherPeerUrls(config));
  const own = cluster?.members.find(({ peerUrls }) => areSameUrls(peerUrls, config.initialAdvertisePeerUrls));
  return own !== undefined && own.name === "" && own.id.toString(16) !== formerId;
}

/**
 * Finds this member in the member list of the running cluster by its peer URLs.
 *
 * @throws StartError
 */
export async function findAddedMember(config: FirstMember, fetchCluster: FetchCluster): Promise<JoinedCluster> {
  const others = otherPeerUrls(config);
  const ownUrls = [...config.initialAdvertisePeerUrls].sort().join();
  const ownIn = ({ members }: RunningCluster) =>
    members.find(({ peerUrls }) => [...peerUrls].sort().join() === ownUrls);
  let cluster = await fetchCluster(others);
  // A lagging member may not know about this one yet, so try each URL in first position.
  for (let first = 1; first < others.length && cluster !== undefined && ownIn(cluster) === undefined; first++) {
    cluster = (await fetchCluster([...others.slice(first), ...others.slice(0, first)])) ?? cluster;
  }
  if (cluster === undefined) {
    throw new StartError(
      `failed to join the cluster: no member responded at ${others.join(", ") || "(no other member in --initial-cluster)"}; ` +
        "check that --initial-cluster matches the peer URLs in `quorate member list` and that a quorum of those members " +
        "is running. With managed certificates, use --join and --token instead. " +
        "Use --initial-cluster-state new only to bootstrap a new cluster",
    );
  }
  const own = ownIn(cluster);
  if (own === undefined) {
    throw new StartError(
      `failed to join the cluster: it has no member with the peer URLs ${ownUrls}; ` +
        `add it first: quorate member add ${config.name} --peer-urls=${ownUrls}`,
    );
  }
  return { ...cluster, memberId: own.id };
}
