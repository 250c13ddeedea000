// Detects peer URLs with which a new member could never exchange messages with the existing ones. Adding such a voter
// to a single member would cost the quorum, and with it the means to undo the change.

import { withoutBrackets } from "../../../../lib/net/host-port.ts";
import { dialsOwnMachine } from "../../../../lib/net/loopback.ts";
import type { Member } from "../../state/cluster/member-codec.ts";

export interface PeerUrlContext {
  readonly members: readonly Member[];
  readonly hasPeerTls: boolean;
  /** Whether a host name or address refers to this machine. */
  readonly isLocalHost: (host: string) => Promise<boolean>;
}

/** As in etcd, a peer URL must be http or https, with a host and port and no path. */
export const isValidPeerUrl = (url: string): boolean =>
  /^https?:\/\/[^/?#@\s]+:\d{1,5}$/.test(url) && URL.canParse(url);

/** Default of `--initial-advertise-peer-urls`. */
export const defaultPeerUrls = "http://localhost:2380";

export const hostOf = (url: string): string =>
  /^https?:/.test(url) && URL.canParse(url) ? withoutBrackets(new URL(url).hostname) : "localhost";

/** Whether the URLs can be dialed only from the machine that listens on them. */
export const areLoopback = (urls: readonly string[]): boolean => urls.every((url) => dialsOwnMachine(hostOf(url)));

/** Whether none of the URLs refers to this machine. */
export async function areRemote(urls: readonly string[], isLocalHost: PeerUrlContext["isLocalHost"]): Promise<boolean> {
  for (const url of urls) if (areLoopback([url]) || (await isLocalHost(hostOf(url)))) return false;
  return true;
}

/** The flags that make a member reachable from other machines. */
export const reachableFlags = (scheme: string): string =>
  `--listen-peer-urls=${scheme}://ADDRESS:2380 --initial-advertise-peer-urls=${scheme}://ADDRESS:2380`;

/** Returns the problem and its remedy, or undefined if the URLs may work. */
export async function findPeerUrlProblem(
  peerUrls: readonly string[],
  { members, hasPeerTls, isLocalHost }: PeerUrlContext,
): Promise<string | undefined> {
  const added = peerUrls.join();
  const scheme = hasPeerTls ? "https" : "http";
  if (!hasPeerTls && peerUrls.every((url) => url.startsWith("https:")))
    return `${added} requires TLS, but the cluster has no peer certificates; use an http URL, or set --peer-cert-file`;
  if (areLoopback(peerUrls)) {
    for (const member of members) {
      if (!(await areRemote(member.peerUrls, isLocalHost))) continue;
      return `the member at ${member.peerUrls.join()} cannot reach ${added}; start the new member with ${reachableFlags(scheme)}`;
    }
    return undefined;
  }
  const local = members.find((member) => areLoopback(member.peerUrls));
  if (local === undefined || !(await areRemote(peerUrls, isLocalHost))) return undefined;
  const id = local.id.toString(16);
  const update = ` and run \`quorate member update ${id} --peer-urls=${scheme}://ADDRESS:2380\``;
  return (
    `member ${id} advertises ${local.peerUrls.join()}, which ${added} cannot reach; first restart member ${id} with ` +
    `${reachableFlags(scheme)}${members.length > 1 ? update : ""}`
  );
}

/** Ignores the order. */
export const areSameUrls = (some: readonly string[], others: readonly string[]): boolean =>
  [...some].sort().join() === [...others].sort().join();
