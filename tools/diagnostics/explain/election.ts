// Explains an election: its leader, candidates and previous leaders. Singletons and schedules are elections too.
import { isElected, type LockEntry, readServices } from "../../../recipes/for-tools.ts";
import { finding } from "../finding.ts";
import {
  type ExplainContext,
  type Explanation,
  leaseFinding,
  maxListed,
  type Participant,
  participantOf,
  withLease,
  withService,
} from "./explanation.ts";
import { readFormer, readLine } from "./wait-queue.ts";

/** Returns `undefined` if a lock holds the name, or if no election has used it recently. */
export async function explainElection(context: ExplainContext): Promise<Explanation | undefined> {
  const { client, name, signal } = context;
  const { line, truncation } = await readLine(context);
  if (line !== undefined && !isElected(line.use)) return undefined;
  const { former, remarks } = await readFormer(context, line);
  const left = former.filter(({ use }) => isElected(use));
  if (line === undefined && left.length + truncation.length === 0) return undefined;
  const use = line?.use ?? left.find((entry) => entry.use !== "election")?.use;
  const contenders =
    line === undefined ? [] : [...line.holders, ...line.waiters].filter(({ kind }) => kind === "mutex");
  const unnamed = contenders.slice(0, 1 + maxListed).filter(({ info }) => info === undefined);
  const services = await readServices(client, unnamed, signal);
  const [first, ...candidates] = contenders.map((contender, index) =>
    toParticipant(index === 0 ? "present" : "waiting", contender, services.get(contender.leaseId)),
  );
  const leader = first && (await withLease(first, context));
  const past = left.map((entry) => ({ ...toParticipant("past", entry), untilRevision: entry.untilRevision }));
  const parties = [...(leader === undefined ? [] : [leader]), ...candidates, ...past];
  const earlier = past
    .filter((_, index) => left[index]!.hasHeld)
    .map(({ who, untilRevision }) => finding("note", "election.before", { value: who, revision: untilRevision }));
  // A truncated listing does not prove that there is no leader.
  const noLeader = truncation.length === 0 ? [finding("warning", "election.none", { name })] : [];
  const findings = [
    ...(use === "singleton" || use === "schedule" ? [finding("note", `election.${use}`, { name })] : []),
    ...(leader === undefined
      ? noLeader
      : [
          finding("good", "election.leader", { value: leader.who, name, epoch: leader.token }),
          ...leaseFinding(leader),
        ]),
    ...candidates
      .slice(0, maxListed)
      .map(({ who }, index) => finding("note", "election.candidate", { value: who, place: index + 1 })),
    ...(candidates.length > maxListed
      ? [finding("note", "waiters.more", { count: candidates.length - maxListed })]
      : []),
    ...truncation,
    ...(earlier.length === 0 ? remarks : earlier.slice(0, maxListed)),
  ];
  return { kind: "election", name, isThere: true, findings, parties };
}

function toParticipant(role: Participant["role"], entry: LockEntry, service?: string): Participant {
  const participant = participantOf(role, entry);
  return entry.info === undefined ? { ...participant, who: withService(entry.value, service) } : participant;
}
