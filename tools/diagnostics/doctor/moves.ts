// Checks for members that run at another address than the member list has, so that their peers cannot connect to them.
import { shellQuote } from "../../../lib/text/shell-quote.ts";
import type { ClusterReport } from "../cluster-report.ts";
import { type Finding, finding } from "../finding.ts";
import { clusterCommand } from "./advice.ts";
import { type CheckContext, nameOf } from "./check-context.ts";

const metricsOf = ({ members, deadEndpoints }: ClusterReport) =>
  [...members, ...deadEndpoints].flatMap(({ metrics }) => metrics ?? []);

/**
 * Returns the new peer URLs by member ID. It omits a member to which a peer is connected: its registered URLs work, and
 * any other process with its ID is a clone.
 */
export function movesOf(report: ClusterReport): ReadonlyMap<string, string> {
  const all = metricsOf(report);
  const moves = all
    .flatMap(({ moves }) => moves)
    .filter(({ id }) => !all.some(({ peers }) => peers?.active.includes(id)));
  return new Map(moves.map(({ id, peerUrls }) => [id, peerUrls]));
}

/** Whether a majority of the members runs, some at new addresses. Otherwise registering the addresses cannot restore a quorum. */
export function hasMovedMajority(report: ClusterReport): boolean {
  const [all, moves] = [metricsOf(report), movesOf(report)];
  const running = new Set([
    ...moves.keys(),
    ...all.flatMap(({ memberId, peers }) => [memberId ?? [], peers?.active ?? []].flat()),
  ]);
  const size = 1 + Math.max(...all.map(({ peers }) => peers?.known.length ?? 0));
  // A single member needs no peer URL to elect itself.
  return moves.size > 0 && size > 1 && 2 * running.size > size;
}

export function checkMoves({ report, peerPorts }: CheckContext): readonly Finding[] {
  const moves = movesOf(report);
  if (moves.size === 0) return [];
  if (metricsOf(report).every(({ isLeaderless }) => isLeaderless)) {
    if (!hasMovedMajority(report)) return [];
    const pairs = [...moves].flatMap(([id, urls]) => urls.split(",").map((url) => `${id}=${url}`));
    return [finding("problem", "quorum.moved", { moves: shellQuote(pairs.sort().join()) })];
  }
  return report.members.flatMap((member) => {
    const urls = moves.get(member.id);
    if (urls === undefined) return [];
    const values = { member: nameOf(member), urls, registered: member.peerUrls.join() };
    const update = `member update ${member.id} --peer-urls=${shellQuote(urls)}`;
    if (report.members.length > 1)
      return [finding("problem", "member.moved", values, clusterCommand(report, update, member))];
    // A single member has no peer that could try its registered URLs.
    const isGone = peerPorts.length > 0 && peerPorts.every(({ failure }) => failure !== undefined);
    return isGone ? [finding("warning", "member.movedAlone", values, clusterCommand(report, update))] : [];
  });
}
