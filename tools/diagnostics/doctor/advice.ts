// Builds the commands that findings suggest. They must work unchanged on the cluster as it is, so they have no
// placeholders and avoid members that cannot serve them. The CLI adds the connection flags.
import { shellQuote } from "../../../lib/text/shell-quote.ts";
import type { ClusterReport, MemberReport } from "../cluster-report.ts";
import { isRunning, nameOf } from "./check-context.ts";

export const endpointsFlag = (urls: readonly (string | undefined)[]): string =>
  `--endpoints=${shellQuote(urls.join(","))}`;

/** Joins commands so that each runs only if the previous one succeeded. */
export const inSequence = (...commands: readonly (string | undefined)[]): string =>
  commands.filter((command) => command !== undefined).join(" && ");

const servingVoters = ({ members }: ClusterReport, except?: MemberReport): readonly MemberReport[] =>
  members.filter(
    (member) =>
      member !== except &&
      !member.isLearner &&
      member.status?.leaderId !== undefined &&
      !member.status.errors.some((error) => error.startsWith("storage stalled")),
  );

/**
 * Returns a command that any voter with a leader can serve. It names such members unless all of the client's endpoints
 * qualify, because a client does not fail over from a learner or from a member that was partitioned.
 *
 * @param except A member that must not serve the command, because it is being removed.
 */
export function clusterCommand(report: ClusterReport, words: string, except?: MemberReport): string {
  const voters = servingVoters(report, except);
  const urls = voters.flatMap(({ addresses }) => addresses.filter(({ failure }) => !failure).map(({ url }) => url));
  if (voters.length === 0 || report.endpoints.every((url) => urls.includes(url))) return `quorate ${words}`;
  return `quorate ${words} ${endpointsFlag(voters.map(({ endpoint }) => endpoint))}`;
}

/** Compacts all history. Returns `undefined` if there is none, because compacting a revision twice is an error. */
export function compactCommand(report: ClusterReport): string | undefined {
  const revision = Math.max(0, ...report.members.map(({ status }) => status?.revision ?? 0));
  const isCompacted = report.members.some(({ metrics }) => (metrics?.compactRevision ?? 0) >= revision);
  return isCompacted ? undefined : clusterCommand(report, `compaction ${revision} --physical`);
}

/** Names the members, because `defrag --cluster` fails if any advertised URL is unreachable. */
export const defragCommand = (members: readonly MemberReport[]): string =>
  `quorate defrag ${endpointsFlag(members.filter(({ status }) => status !== undefined).map(({ endpoint }) => endpoint))}`;

/** Saves a snapshot from `member` to the current directory, under a name that overwrites no earlier one. */
export function snapshotCommand({ atMs }: ClusterReport, { endpoint }: MemberReport): string {
  const time = new Date(atMs).toISOString().replace(/[-:]|\.\d+/g, "");
  return `quorate snapshot save snapshot-${time}.db ${endpointsFlag([endpoint])}`;
}

export interface Replacement {
  readonly advice: string;
  /** Whether the commands print a `--join` command line, rather than the variables of `member add`. */
  readonly canJoin: boolean;
}

/**
 * Returns the commands that remove a member and prepare its replacement, or `undefined` if the others cannot do that.
 *
 * The files and flags of a member that is down are unknown, and with some of them its usual command fails after a wipe.
 * The advice therefore names the inputs for which `planStart` always joins: empty directories and `--join`.
 *
 * @param afterRemoval A command to run once the member is removed, without the program name.
 */
export function replacementOf(
  report: ClusterReport,
  member: MemberReport,
  afterRemoval?: string,
): Replacement | undefined {
  const others = servingVoters(report, member);
  const remaining = report.members.filter((voter) => voter !== member && !voter.isLearner);
  const keepsQuorum = remaining.filter((voter) => isRunning(report, voter)).length > remaining.length / 2;
  if (others.length === 0 || !keepsQuorum) return undefined;
  // etcd has no feature versions, and no `--join`.
  const canJoin = others.every(({ metrics }) => metrics?.featureVersions !== undefined);
  const add = `member add ${shellQuote(nameOf(member))} --learner --peer-urls=${shellQuote(member.peerUrls.join(","))}`;
  const steps = [`member remove ${member.id}`, afterRemoval, canJoin ? "token create" : add];
  return {
    advice: inSequence(...steps.map((words) => words && clusterCommand(report, words, member))),
    canJoin,
  };
}
