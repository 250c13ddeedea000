// Explains a mutex, read-write lock or semaphore.

import { shellQuotePositional } from "../../../lib/text/shell-quote.ts";
import { isElected, type KeyWithLease, type LockLine } from "../../../recipes/for-tools.ts";
import { type Finding, finding } from "../finding.ts";
import {
  type ExplainContext,
  type Explanation,
  leaseFinding,
  maxListed,
  type Participant,
  participantOf,
  secondsSince,
  withLease,
} from "./explanation.ts";
import { readFormer, readLine } from "./wait-queue.ts";

/** Returns `undefined` if no lock has used the name recently. */
export async function explainLock(context: ExplainContext): Promise<Explanation | undefined> {
  const { name } = context;
  const { line, keys, truncation } = await readLine(context);
  if (line !== undefined && isElected(line.use) && !line.isMixed) return undefined;
  const { former, remarks } = await readFormer(context, line);
  if (line === undefined && (former[0]?.use === "singleton" || former[0]?.use === "schedule")) return undefined;
  const past = former.filter(({ use }) => !isElected(use));
  const waiters = line?.waiters.map((waiter) => participantOf("waiting", waiter)) ?? [];
  const holders = await Promise.all(
    (line?.holders ?? []).map((holder, index) => {
      const participant = participantOf("present", holder);
      return index < maxListed ? withLease(participant, context) : participant;
    }),
  );
  const kind = kindFindings(name, line);
  if (line === undefined && past.length + kind.length + truncation.length === 0) return undefined;
  const left = past.map((entry) => ({ ...participantOf("past", entry), untilRevision: entry.untilRevision }));
  const earlier = left.filter((_, index) => past[index]!.hasHeld);
  const findings = [
    ...kind,
    ...holders
      .slice(0, maxListed)
      .flatMap((participant) => [holderFinding(participant, context), ...leaseFinding(participant)]),
    ...waiterFindings(waiters, context),
    ...revokeAdvice(holders, waiters),
    // A truncated listing does not prove that the lock is free.
    ...(line === undefined && truncation.length === 0 ? [finding("good", "lock.none", { name })] : []),
    ...foreignKeyFindings(context, keys, waiters),
    ...truncation,
    ...(earlier.length === 0 ? remarks : earlier.slice(0, maxListed).map(pastFinding)),
  ];
  return { kind: "lock", name, isThere: true, findings, parties: [...holders, ...waiters, ...left] };
}

/** Describes the lock's type, unless it is a mutex. */
function kindFindings(name: string, line: LockLine | undefined): readonly Finding[] {
  // During a deploy that changes the type, the counts of no single type would explain who waits.
  if (line?.isMixed) return [finding("note", "lock.mixed", { name })];
  const taken = line?.holders.length ?? 0;
  const waiters = line?.waiters.length ?? 0;
  if (line?.use === "sharedLock") {
    const writers = line.holders[0]?.kind === "write" ? 1 : 0;
    return [finding("note", "lock.readWrite", { name, readers: taken - writers, writers, waiters })];
  }
  const permits = line?.permits;
  return permits === undefined ? [] : [finding("note", "lock.semaphore", { name, taken, permits, waiters })];
}

function holderFinding({ who, token, since }: Participant, { name, nowMs }: ExplainContext): Finding {
  const askedSeconds = secondsSince(since, nowMs);
  return askedSeconds === undefined
    ? finding("good", "lock.held", { who, name, token })
    : finding("good", "lock.heldSince", { who, name, token, askedSeconds });
}

function waiterFindings(waiters: readonly Participant[], { nowMs }: ExplainContext): readonly Finding[] {
  const listed = waiters.slice(0, maxListed).map(({ who, since }, index) => {
    const waitedSeconds = secondsSince(since, nowMs);
    const place = index + 1;
    return waitedSeconds === undefined
      ? finding("note", "lock.waiting", { who, place })
      : finding("note", "lock.waitingSince", { who, place, waitedSeconds });
  });
  const count = waiters.length - listed.length;
  return count > 0 ? [...listed, finding("note", "waiters.more", { count })] : listed;
}

/** Suggests revoking the holder's lease, but only if there are waiters. */
function revokeAdvice([holder]: readonly Participant[], waiters: readonly Participant[]): readonly Finding[] {
  if (holder?.leaseId === undefined || waiters.length === 0) return [];
  return [finding("note", "lock.revoke", { who: holder.who }, `quorate lease revoke ${holder.leaseId}`)];
}

function foreignKeyFindings(
  { name }: ExplainContext,
  keys: readonly KeyWithLease[],
  waiters: readonly Participant[],
): readonly Finding[] {
  const newest = Math.max(
    0,
    ...waiters.filter(({ key }) => !key.slice(name.length + 1).includes("/")).map(({ token }) => token),
  );
  const data = keys.find((info) => info.leaseId === 0n && info.createRevision < newest);
  if (data === undefined) return [];
  return [finding("warning", "lock.foreignKey", { key: data.key }, `quorate get ${shellQuotePositional(data.key)}`)];
}

const pastFinding = ({ who, untilRevision = 0 }: Participant): Finding =>
  finding("note", "lock.before", { who, revision: untilRevision });
