// Explains an election: its leader, candidates and previous leaders.
import { isContender, parseHolder } from "../../../../recipes/ownership/contenders.ts";
import { formatLeaseId } from "../../../../sdk/internal.ts";
import { finding } from "../finding.ts";
import {
  type ExplainContext,
  type Explanation,
  leaseFinding,
  maxListed,
  outlivedBy,
  type Participant,
  readPast,
  textOf,
  withLease,
} from "./explanation.ts";
import { readKeysBelow, readWaitQueue } from "./wait-queue.ts";

/** Returns `undefined` if no election has used the name recently. */
export async function explainElection(context: ExplainContext): Promise<Explanation | undefined> {
  const { name } = context;
  const below = await readKeysBelow(context, `${name}/`);
  const contenders = await readWaitQueue(context, below);
  if (contenders[0] !== undefined && isOfLock(contenders[0].value)) return undefined;
  const { departures, remarks } = await readPast(context, `${name}/`);
  const past = departures.flatMap(({ key, revision, last }): readonly Participant[] => {
    if (last === undefined || !isContender(name, last)) return [];
    const value = textOf(last.value);
    if (isOfLock(value)) return [];
    const candidate = { key, value, leaseId: last.leaseId, token: last.createRevision };
    return [{ ...toParticipant("past", candidate), untilRevision: Number(revision) }];
  });
  if (contenders.length === 0 && past.length === 0 && below.remarks.length === 0) return undefined;
  const [first, ...others] = contenders;
  const leader = first === undefined ? undefined : await withLease(toParticipant("present", first), context);
  const candidates = others.map((candidate) => toParticipant("waiting", candidate));
  const parties = [...(leader === undefined ? [] : [leader]), ...candidates, ...past];
  const earlier = past
    .filter((participant) => outlivedBy(participant, parties).length === 0)
    .map(({ who, untilRevision = 0 }) => finding("note", "election.before", { value: who, revision: untilRevision }));
  // A truncated listing does not prove that there is no leader.
  const noLeader = below.remarks.length === 0 ? [finding("warning", "election.none", { name })] : [];
  const findings = [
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

/** Locks have the same key layout, but their value is empty or a holder record. */
const isOfLock = (value: string): boolean => value === "" || parseHolder(value) !== undefined;

const toParticipant = (
  role: Participant["role"],
  { key, value, leaseId, token }: { key: string; value: string; leaseId: bigint; token: bigint },
): Participant => ({ role, key, who: value, token: Number(token), leaseId: formatLeaseId(leaseId) });
