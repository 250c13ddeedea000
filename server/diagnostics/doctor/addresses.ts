// Checks that the members' advertised URLs are reachable.
import { type Finding, finding } from "../finding.ts";
import { type CheckContext, examplePeerUrl, hostOf, isLoopback, nameOf } from "./check-context.ts";

export function checkAddresses({ report, peerPorts }: CheckContext): readonly Finding[] {
  const { members } = report;
  // All loopback addresses count as one host.
  const machineOf = (url: string): string | undefined => (isLoopback(url) ? "localhost" : hostOf(url));
  const hosts = new Set(members.flatMap(({ peerUrls }) => peerUrls.map(machineOf)));
  const isSpread = hosts.size > 1;
  const findings: Finding[] = [];
  for (const member of members) {
    const name = nameOf(member);
    const { endpoint, clientUrls, peerUrls } = member;
    for (const url of peerUrls.filter((candidate) => isSpread && isLoopback(candidate))) {
      const advice = `quorate member update ${member.id} --peer-urls=${examplePeerUrl(report)}`;
      findings.push(finding("problem", "peer.loopback", { member: name, url }, advice));
    }
    // A member that was reached remotely, or that has remote peers, probably has remote clients.
    const isFar = isSpread || (endpoint !== undefined && !isLoopback(endpoint));
    for (const url of clientUrls.filter((candidate) => isFar && isLoopback(candidate))) {
      findings.push(finding("warning", "client.loopback", { member: name, url }));
    }
    for (const { url, failure } of peerPorts) {
      // A single member needs no peer port, and an unreachable member has its own finding.
      if (failure === undefined || endpoint === undefined || members.length === 1) continue;
      if (!peerUrls.includes(url)) continue;
      findings.push(finding("note", "peer.unreachable", { member: name, url, reason: failure.reason }));
    }
  }
  const isAllOpen = members.some(({ endpoint }) => endpoint !== undefined) && findings.length === 0;
  return isAllOpen ? [finding("good", "port.good", {})] : findings;
}
