// An election: who leads, who would be next, who led before.
import { isContender, parseHolder } from "../../../recipes/internal/ownership/contenders.ts";
import { formatLeaseId } from "../../../sdk/index.ts";
import { finding } from "../finding.ts";
import {
  type Explanation,
  type Look,
  leaseFinding,
  outlivedBy,
  type Party,
  readPast,
  textOf,
  toldMax,
  withLease,
} from "./explanation.ts";
import { readKeysBelow, readLine } from "./line.ts";

/** `undefined` where there is no election under the name, nor was one lately. */
export async function explainElection(look: Look): Promise<Explanation | undefined> {
  const { name } = look;
  const below = await readKeysBelow(look, `${name}/`);
  const contenders = await readLine(look, below);
  if (contenders[0] !== undefined && isOfLock(contenders[0].value)) return undefined;
  const { departures, remarks } = await readPast(look, `${name}/`);
  const past = departures.flatMap(({ key, revision, last }): readonly Party[] => {
    if (last === undefined || !isContender(name, last)) return [];
    const value = textOf(last.value);
    if (isOfLock(value)) return [];
    const candidate = { key, value, leaseId: last.leaseId, token: last.createRevision };
    return [{ ...toParty("past", candidate), untilRevision: Number(revision) }];
  });
  if (contenders.length === 0 && past.length === 0 && below.remarks.length === 0) return undefined;
  const [first, ...others] = contenders;
  const leader = first === undefined ? undefined : await withLease(toParty("present", first), look);
  const candidates = others.map((candidate) => toParty("waiting", candidate));
  const parties = [...(leader === undefined ? [] : [leader]), ...candidates, ...past];
  const earlier = past
    .filter((party) => outlivedBy(party, parties).length === 0)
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
      .slice(0, toldMax)
      .map(({ who }, index) => finding("note", "election.candidate", { value: who, place: index + 1 })),
    ...(candidates.length > toldMax ? [finding("note", "line.more", { count: candidates.length - toldMax })] : []),
    ...below.remarks,
    ...(earlier.length === 0 ? remarks : earlier.slice(0, toldMax)),
  ];
  return { kind: "election", name, isThere: true, findings, parties };
}

/** Locks lie in the same places, with nothing as their value, or who holds them. */
const isOfLock = (value: string): boolean => value === "" || parseHolder(value) !== undefined;

const toParty = (
  role: Party["role"],
  { key, value, leaseId, token }: { key: string; value: string; leaseId: bigint; token: bigint },
): Party => ({ role, key, who: value, token: Number(token), leaseId: formatLeaseId(leaseId) });
