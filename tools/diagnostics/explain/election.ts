// Explains an election: its leader, candidates and previous leaders. Singletons and schedules are elections too.
import {
  type Contender,
  isContender,
  jobOf,
  parseHolder,
  toLockContender,
} from "../../../recipes/ownership/contenders.ts";
import { finding } from "../finding.ts";
import { readServices } from "../../../recipes/inspect/candidate-service.ts";
import {
  type ExplainContext,
  type Explanation,
  leaseFinding,
  maxListed,
  outlivedBy,
  type Participant,
  participantOf,
  readPast,
  textOf,
  withLease,
  withService,
} from "./explanation.ts";
import { isLockValue } from "./names.ts";
import { readKeysBelow, readWaitQueue } from "./wait-queue.ts";

/** Returns `undefined` if no election has used the name recently. */
export async function explainElection(context: ExplainContext): Promise<Explanation | undefined> {
  const { client, name, signal } = context;
  const below = await readKeysBelow(context, `${name}/`);
  const contenders = await readWaitQueue(context, below);
  const currentJob = jobAmong(contenders.map(({ value }) => value));
  if (contenders[0] !== undefined && currentJob === undefined && isLockValue(contenders[0].value)) return undefined;
  const { departures, remarks } = await readPast(context, `${name}/`);
  const past = departures.flatMap(({ key, revision, last }): readonly Participant[] => {
    if (last === undefined || !isContender(name, last)) return [];
    const value = textOf(last.value);
    if (isLockValue(value)) return [];
    const candidate = { key, value, leaseId: last.leaseId, token: last.createRevision };
    return [{ ...toParticipant("past", candidate), untilRevision: Number(revision) }];
  });
  if (contenders.length === 0 && past.length === 0 && below.remarks.length === 0) return undefined;
  const pastValues = departures.flatMap(({ last }) => (last && isContender(name, last) ? [textOf(last.value)] : []));
  const job = contenders.length > 0 ? currentJob : jobAmong(pastValues);
  const unnamed = contenders.slice(0, 1 + maxListed).filter(({ value }) => parseHolder(value) === undefined);
  const services = await readServices(client, unnamed, signal);
  const [first, ...candidates] = contenders.map((contender, index) =>
    toParticipant(index === 0 ? "present" : "waiting", contender, services.get(contender.leaseId)),
  );
  const leader = first && (await withLease(first, context));
  const parties = [...(leader === undefined ? [] : [leader]), ...candidates, ...past];
  const earlier = past
    .filter((participant) => outlivedBy(participant, parties).length === 0)
    .map(({ who, untilRevision = 0 }) => finding("note", "election.before", { value: who, revision: untilRevision }));
  // A truncated listing does not prove that there is no leader.
  const noLeader = below.remarks.length === 0 ? [finding("warning", "election.none", { name })] : [];
  const findings = [
    ...(job === undefined ? [] : [finding("note", `election.${job}`, { name })]),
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
    ...below.remarks,
    ...(earlier.length === 0 ? remarks : earlier.slice(0, maxListed)),
  ];
  return { kind: "election", name, isThere: true, findings, parties };
}

/** One candidate is enough, because the value of a singleton in an older SDK is that of a mutex. */
const jobAmong = (values: readonly string[]) => values.map(jobOf).find((job) => job !== undefined);

function toParticipant(role: Participant["role"], contender: Contender, service?: string): Participant {
  const participant = participantOf(role, toLockContender(contender));
  return parseHolder(contender.value) ? participant : { ...participant, who: withService(contender.value, service) };
}
