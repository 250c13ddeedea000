// Carries the requests of a member that has no ID yet: a connection to the peer port with one line of JSON each way.
import type { NewMemberRequest, NewMemberResponse } from "../core/replica/membership/join-protocol.ts";
import { isValidPeerUrl } from "../core/replica/membership/peer-urls.ts";
import { PeerProtocolError } from "./byte-buffer.ts";
import { type DialOptions, exchangeLines } from "./dial.ts";
import { membersOf, parseObject, protocolName, protocolVersion, textsOf, toLine, unhex } from "./hello.ts";

const maxPeerUrls = 16;

/** @throws PeerProtocolError if the connection fails, or the response is missing or invalid. */
export async function sendNewMemberRequest(
  url: string,
  { kind, ...fields }: NewMemberRequest,
  options: DialOptions,
): Promise<NewMemberResponse> {
  // A leader that knows nothing of copies would ignore `isCopy` alone, but rejects an unknown purpose.
  const purpose = "isCopy" in fields && fields.isCopy ? `copy-${kind}` : kind;
  const line = toLine({ protocol: protocolName, version: protocolVersion, purpose, ...fields });
  try {
    const { socket, text } = await exchangeLines(url, line, options);
    socket.destroy();
    return decodeResponse(text);
  } catch (cause) {
    // A system or TLS error explains itself. Otherwise something accepted the connection and did not understand.
    if (!(cause instanceof PeerProtocolError) || (cause.cause as NodeJS.ErrnoException | undefined)?.code) throw cause;
    const advice = "check the scheme, and that this is a peer URL (port 2380 by default) of a Quorate member";
    throw new PeerProtocolError(`${cause.message}; ${advice}`, { cause });
  }
}

/**
 * Returns undefined if the line is an ordinary handshake.
 *
 * @throws PeerProtocolError
 */
export function decodeNewMemberRequest(line: string): NewMemberRequest | undefined {
  const { protocol, version, purpose, memberId, clusterId, peerUrls, ...fields } = parseObject(line);
  const { maxFeatureVersion, token, credential, freeBytes, isMoveCheck } = fields;
  if (protocol !== protocolName || version !== protocolVersion) return undefined;
  if (purpose === "bootstrap-check") return { kind: purpose, memberId: unhex(memberId) };
  const kind = String(purpose).replace(/^copy-/, "");
  if (kind !== "join" && kind !== "repair") return undefined;
  const urls = textsOf(peerUrls);
  const hasValidUrls = urls.length > 0 && urls.length <= maxPeerUrls && urls.every(isValidPeerUrl);
  if (unhex(memberId) === 0n || !hasValidUrls || typeof maxFeatureVersion !== "number")
    throw new PeerProtocolError("invalid join request: malformed member ID, peer URLs or feature version");
  const request = {
    memberId: unhex(memberId),
    clusterId: unhex(clusterId),
    peerUrls: [...urls].sort(),
    maxFeatureVersion,
    token: typeof token === "string" ? token : undefined,
    credential: typeof credential === "string" ? credential : undefined,
    isCopy: kind !== purpose,
  };
  return kind === "join"
    ? { kind, ...request, ...(isMoveCheck === true && { isMoveCheck }) }
    : { kind, ...request, freeBytes: Number(freeBytes) || 0 };
}

function decodeResponse(line: string): NewMemberResponse {
  const { kind, reason, peerUrls, clusterId, members, featureVersion, hasBootstrapped, isCopy } = parseObject(line);
  switch (kind) {
    case "joined":
      if (!Number.isSafeInteger(featureVersion) || !Array.isArray(members)) break;
      return { kind, clusterId: unhex(clusterId), members: membersOf(members), featureVersion: Number(featureVersion) };
    case "redirect":
      return { kind, peerUrls: textsOf(peerUrls) };
    case "wait":
    case "rejected":
      return { kind, reason: String(reason), ...(isCopy === true && { isCopy }) };
    // The listener rejected this member's certificate, which may be replaced without a restart.
    case "refused":
      return { kind: "wait", reason: String(reason) };
    case "granted":
    case "id-unavailable":
      return { kind };
    case "id-unused":
      return { kind, hasBootstrapped: hasBootstrapped === true };
  }
  throw new PeerProtocolError("invalid response to a join request");
}
