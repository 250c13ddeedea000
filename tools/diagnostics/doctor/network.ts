// Checks the connections between members, and the URLs that they advertise.
import { shellQuote } from "../../../lib/text/shell-quote.ts";
import type { MemberReport } from "../cluster-report.ts";
import { type Finding, finding } from "../finding.ts";
import { clusterCommand } from "./advice.ts";
import { distinctClients } from "./certificates.ts";
import { type CheckContext, hostOf, isLocalOnlyUrl, nameOf } from "./check-context.ts";
import { movesOf } from "./moves.ts";

const isDisconnected = (from: MemberReport, to: MemberReport): boolean =>
  from.metrics?.peers?.known.includes(to.id) === true && !from.metrics.peers.active.includes(to.id);

/**
 * Reports failed links between running members. A partition between followers has no other symptom until the leader
 * fails.
 */
export function checkPeerLinks({ report }: CheckContext): readonly Finding[] {
  const moves = movesOf(report);
  const running = report.members.filter(({ id, endpoint }) => endpoint !== undefined && !moves.has(id));
  const findings = running.flatMap((first, index) =>
    running.slice(index + 1).flatMap((second) => {
      const [from, to] = isDisconnected(first, second) ? [first, second] : [second, first];
      if (!isDisconnected(from, to)) return [];
      const values = { from: nameOf(from), to: nameOf(to), toUrls: to.peerUrls.join(", ") };
      return isDisconnected(to, from)
        ? [finding("problem", "peer.partitioned", { ...values, fromUrls: from.peerUrls.join(", ") })]
        : [finding("problem", "peer.oneWay", values)];
    }),
  );
  const isComplete = report.members.length > 1 && report.members.every(({ metrics }) => metrics?.peers !== undefined);
  return findings.length === 0 && isComplete && moves.size === 0 ? [finding("good", "peer.connected", {})] : findings;
}

/** Checks that the members' advertised URLs are reachable. */
export function checkAddresses({ report, peerPorts }: CheckContext): readonly Finding[] {
  const { members } = report;
  // All loopback addresses count as one host.
  const machineOf = (url: string): string | undefined => (isLocalOnlyUrl(url) ? "localhost" : hostOf(url));
  const hosts = new Set(members.flatMap(({ peerUrls }) => peerUrls.map(machineOf)));
  const isSpread = hosts.size > 1;
  const findings: Finding[] = [];
  for (const member of members) {
    const name = nameOf(member);
    const { id, endpoint, clientUrls, peerUrls } = member;
    for (const url of peerUrls.filter((candidate) => isSpread && isLocalOnlyUrl(candidate))) {
      const routable = routableUrlOf(member, url);
      const advice =
        routable && clusterCommand(report, `member update ${id} --peer-urls=${shellQuote(routable)}`, member);
      findings.push(finding("problem", "peer.loopback", { member: name, url }, advice));
    }
    // A member that was reached remotely, or that has remote peers, probably has remote clients.
    const isFar = isSpread || (endpoint !== undefined && !isLocalOnlyUrl(endpoint));
    for (const url of clientUrls.filter((candidate) => isFar && isLocalOnlyUrl(candidate))) {
      findings.push(finding("warning", "client.loopback", { member: name, url }));
    }
    // A firewall that admits only members to the peer port is good practice.
    const isUsed = members.some(({ metrics }) => metrics?.peers?.active.includes(id));
    for (const { url, failure } of peerPorts) {
      // A single member needs no peer port, and an unreachable member has its own finding.
      if (failure === undefined || endpoint === undefined || members.length === 1 || isUsed) continue;
      if (!peerUrls.includes(url)) continue;
      findings.push(finding("note", "peer.unreachable", { member: name, url, reason: failure.reason }));
    }
  }
  const isAllOpen =
    members.length > 0 &&
    findings.length === 0 &&
    members.every(({ endpoint, addresses }) => endpoint !== undefined && addresses.every(({ failure }) => !failure));
  return isAllOpen ? [finding("good", "port.good", {})] : findings;
}

/** Returns `peerUrl` with the host at which the member serves clients, unless that is a loopback address too. */
function routableUrlOf({ endpoint, clientUrls }: MemberReport, peerUrl: string): string | undefined {
  const clientUrl = [endpoint ?? "", ...clientUrls].find((url) => /^https?:/.test(url) && !isLocalOnlyUrl(url));
  if (clientUrl === undefined || !URL.canParse(clientUrl)) return undefined;
  return peerUrl.replace(/\/\/.*:/, `//${new URL(clientUrl).hostname}:`);
}

export function checkContexts({ report }: CheckContext): readonly Finding[] {
  const clients = report.members.flatMap(({ metrics }) => metrics?.outdatedContexts ?? []);
  return distinctClients(clients, ({ user, path }) => `${user} ${path}`).map(({ user, address, path }) =>
    finding("warning", "context.outdated", { user: JSON.stringify(user), address, path: JSON.stringify(path) }),
  );
}
