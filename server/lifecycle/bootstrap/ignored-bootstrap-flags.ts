// Bootstrap flags take effect only at the first start. Warns when they disagree with the stored membership on a later
// start, because an operator who changed them expects an effect.

import { shellQuote } from "../../../lib/text/shell-quote.ts";
import type { MemberConfig } from "../../config.ts";
import { areLoopback, defaultPeerUrls, isValidPeerUrl } from "../../core/replica/membership/peer-urls.ts";
import type { Member } from "../../core/state/cluster/member-codec.ts";
import { otherPeerUrls } from "../datadir/identity.ts";

/**
 * Whether `--initial-advertise-peer-urls` takes effect after the first start. It does for a single member that no other
 * machine can reach, that has switched to managed certificates, or whose `init` has not succeeded yet: that member must
 * change its URL in order to grow, and no peer depends on the old one.
 */
export function shouldAdoptPeerUrls(
  {
    initialAdvertisePeerUrls: flagUrls,
    hasDerivedPeerUrls,
    pki,
  }: Pick<MemberConfig, "initialAdvertisePeerUrls" | "hasDerivedPeerUrls" | "pki">,
  members: readonly Member[],
): boolean {
  const [own, ...others] = members;
  if (own === undefined || others.length > 0 || !flagUrls.every(isValidPeerUrl)) return false;
  const current = [...own.peerUrls].sort().join();
  if (current === [...flagUrls].sort().join()) return false;
  if (pki !== undefined && !own.peerUrls.every((url) => url.startsWith("https:"))) return true;
  // An `init` that failed, as on a port conflict, has registered its URL but never published its name. The join command
  // that this one prints has the new URL.
  if (pki?.isInit && own.name === "") return true;
  // A development member on another port no longer listens on its registered URL, so it could not grow.
  if (hasDerivedPeerUrls && areLoopback(own.peerUrls)) return true;
  // A loopback URL other than the default may come from `member update`, which an unchanged flag must not revert.
  return current === defaultPeerUrls || (areLoopback(own.peerUrls) && !areLoopback(flagUrls));
}

/**
 * Returns one warning for each flag that is ignored.
 *
 * @param own This member's entry in the member list; undefined if it has none yet.
 * @param members The stored member list.
 */
export function ignoredBootstrapFlags(
  config: Pick<
    MemberConfig,
    "name" | "initialCluster" | "initialAdvertisePeerUrls" | "hasDerivedPeerUrls" | "pki" | "movedMembers"
  >,
  own: Member | undefined,
  members: readonly Member[],
): readonly string[] {
  if (own === undefined) return [];
  const listed: string[] = [];
  const others = otherPeerUrls(config);
  const known = new Set(members.flatMap(({ peerUrls }) => peerUrls));
  if (others.length > 0 && !others.some((url) => known.has(url))) {
    listed.push(
      `ignoring --initial-cluster: none of its other members (${others.join(", ")}) belongs to the cluster in the data ` +
        "directory; to join another cluster, start with an empty --data-dir",
    );
  }
  for (const { id } of config.movedMembers ?? []) {
    if (!members.some((member) => member.id === id))
      listed.push(`ignoring ${id.toString(16)} in --moved-members: the cluster has no member with that ID`);
  }
  if (config.movedMembers?.some(({ id }) => id === own.id)) return listed;
  const flagUrls = config.initialAdvertisePeerUrls.join(",");
  if (flagUrls !== defaultPeerUrls && flagUrls !== own.peerUrls.join(",") && !shouldAdoptPeerUrls(config, members)) {
    const remedy =
      config.pki !== undefined && members.length > 2
        ? "if the others cannot reach it there, it rejoins at the new address under a new ID"
        : `to change that, run: quorate member update ${own.id.toString(16)} --peer-urls=${shellQuote(flagUrls)}`;
    listed.push(
      `ignoring --initial-advertise-peer-urls ${flagUrls}: this member is registered at ${own.peerUrls.join(",")}; ${remedy}`,
    );
  }
  return listed;
}
