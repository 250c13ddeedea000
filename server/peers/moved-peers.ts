// Finds the peer URLs at which a member has probably been restarted. The result is only reported: a copy of a member's disk
// has the same IDs and keys as the member, so only an operator can tell a move from a clone.
import { isIP } from "node:net";
import { joinHostPort } from "../../lib/net/host-port.ts";
import {
  areLoopback,
  areSameUrls,
  defaultPeerUrls,
  hostOf,
  isValidPeerUrl,
} from "../core/replica/membership/peer-urls.ts";

/**
 * Returns undefined if nothing indicates a move.
 *
 * @param registered The member's URLs in the member list.
 * @param advertised Its `--initial-advertise-peer-urls`.
 * @param source The address from which it has connected, unless it is this member.
 */
export function movedPeerUrls(
  registered: readonly string[],
  advertised: readonly string[],
  source?: string,
): readonly string[] | undefined {
  const hasSource = (urls: readonly string[]): boolean => urls.some((url) => hostOf(url) === source);
  const isSet = advertised.length > 0 && advertised.join() !== defaultPeerUrls && advertised.every(isValidPeerUrl);
  if (isSet && !areSameUrls(advertised, registered)) {
    // After `member update`, it is the flag that is out of date.
    return hasSource(registered) && !hasSource(advertised) ? undefined : advertised;
  }
  // The flags are unchanged, so the source address is the only evidence. A host name may resolve to it.
  const [url] = registered;
  if (url === undefined || !source || hasSource(registered) || !registered.every((one) => isIP(hostOf(one))))
    return undefined;
  const moved = [url.replace(/\/\/.*:(\d+)$/, (_, port) => `//${joinHostPort(source, Number(port))}`)];
  return areLoopback(moved) ? undefined : moved;
}
