// Explains a mutex, read-write lock or semaphore. The key layout determines the type.
import { ReadWriteLock, Semaphore } from "../../../recipes/index.ts";
import { contenderOf, readLockState } from "../../../recipes/ownership/lock-state.ts";
import { decodeLimit, decodeSharedLimit, sharedLimitKey } from "../../../recipes/ownership/permit-limit.ts";
import { isContender, jobOf, type LockContender, toLockContender } from "../../../recipes/ownership/contenders.ts";
import { isPermit, kindOf, sideOf } from "../../../recipes/ownership/lock-kinds.ts";
import type { KeyWithLease } from "../../../recipes/ownership/waiter-spec.ts";
import { bytesCodec } from "../../../sdk/index.ts";
import { shellQuotePositional } from "../../../server/lib/shell-quote.ts";
import { type Finding, finding } from "../finding.ts";
import {
  type ExplainContext,
  type Explanation,
  holderOf,
  leaseFinding,
  maxListed,
  outlivedBy,
  type Participant,
  participantOf,
  readPast,
  secondsSince,
  textOf,
  withLease,
} from "./explanation.ts";
import { isLockValue } from "./names.ts";
import { type KeysBelow, readKeysBelow, readWaitQueue } from "./wait-queue.ts";

/** The holders and waiters of a lock of any type. */
interface Queue {
  readonly holders: readonly LockContender[];
  readonly waiters: readonly LockContender[];
  /** Describes the lock's type, unless it is a mutex. */
  readonly kind: readonly Finding[];
  /** Whether a participant holds the lock, given the participants ahead of it. */
  readonly isIn: (participant: Participant, ahead: readonly Participant[]) => boolean;
}

/** Returns `undefined` if no lock has used the name recently. */
export async function explainLock(context: ExplainContext): Promise<Explanation | undefined> {
  const { name } = context;
  const prefix = `${name}/`;
  const below = await readKeysBelow(context, prefix);
  const { keys } = below;
  const queue =
    (await readMixed(context, keys)) ??
    (await readSemaphore(context, keys)) ??
    (await readReadWriteLock(context, keys)) ??
    (await readMutex(context, below));
  if (queue === undefined) return undefined;
  const { departures, remarks } = await readPast(context, prefix);
  const latest = departures.find(({ last }) => last !== undefined && isOfLock(name, last))?.last;
  if (queue.holders.length === 0 && latest !== undefined && jobOf(textOf(latest.value)) !== undefined) return undefined;
  const past = departures.flatMap(({ key, revision, last }) => {
    if (last === undefined || !isOfLock(name, last)) return [];
    const { leaseId, createRevision: token, value } = last;
    // Skip election candidates, which have the same key layout.
    if (isContender(name, last) && !isLockValue(textOf(value))) return [];
    return [
      { ...participantOf("past", { key, leaseId, token, info: holderOf(value) }), untilRevision: Number(revision) },
    ];
  });
  const waiters = queue.waiters.map((waiter) => participantOf("waiting", waiter));
  const holders = await Promise.all(
    queue.holders.map((holder, index) => {
      const participant = participantOf("present", holder);
      return index < maxListed ? withLease(participant, context) : participant;
    }),
  );
  const participants = [...holders, ...waiters, ...past];
  if (participants.length === 0 && queue.kind.length === 0 && below.remarks.length === 0) return undefined;
  const earlier = past.filter((participant) => queue.isIn(participant, outlivedBy(participant, participants)));
  // A truncated listing does not prove that the lock is free.
  const isFree = holders.length === 0 && waiters.length === 0 && below.remarks.length === 0;
  const findings = [
    ...queue.kind,
    ...holders
      .slice(0, maxListed)
      .flatMap((participant) => [holderFinding(participant, context), ...leaseFinding(participant)]),
    ...waiterFindings(waiters, context),
    ...revokeAdvice(holders, waiters),
    ...(isFree ? [finding("good", "lock.none", { name })] : []),
    ...foreignKeyFindings(context, keys, waiters),
    ...below.remarks,
    ...(earlier.length === 0 ? remarks : earlier.slice(0, maxListed).map(pastFinding)),
  ];
  return { kind: "lock", name, isThere: true, findings, parties: participants };
}

const isOfLock = (name: string, info: KeyWithLease): boolean => kindOf(name, info) !== undefined;

/** During a deploy that changes the type, the counts of no single type would explain who waits. */
async function readMixed(
  { client, name, signal }: ExplainContext,
  keys: readonly KeyWithLease[],
): Promise<Queue | undefined> {
  const types = new Set(keys.flatMap((info) => kindOf(name, info)?.replace("write", "read") ?? []));
  if (types.size < 2) return undefined;
  const { holders, waiters } = await readLockState(client, name, { signal });
  return {
    holders: holders.map(contenderOf),
    waiters: waiters.map(contenderOf),
    kind: [finding("note", "lock.mixed", { name })],
    isIn: (_, ahead) => ahead.length === 0,
  };
}

async function readMutex(context: ExplainContext, below: KeysBelow): Promise<Queue | undefined> {
  const contenders = await readWaitQueue(context, below);
  const [holder, ...waiters] = contenders.map(toLockContender);
  // Elections have the same key layout. A lock's value is empty or a holder record.
  if (holder !== undefined && holder.info === undefined && contenders[0]?.value !== "") return undefined;
  if (contenders.some(({ value }) => jobOf(value) !== undefined)) return undefined;
  return { holders: holder === undefined ? [] : [holder], waiters, kind: [], isIn: (_, ahead) => ahead.length === 0 };
}

async function readReadWriteLock(
  { client, name, signal }: ExplainContext,
  keys: readonly KeyWithLease[],
): Promise<Queue | undefined> {
  if (keys.every((info) => sideOf(name, info) === undefined)) return undefined;
  const { readers, writer, waiters } = await new ReadWriteLock(client, name).inspect({ signal });
  const writers = writer === undefined ? [] : [writer];
  const values = { name, readers: readers.length, writers: writers.length, waiters: waiters.length };
  const isWriter = ({ key: own }: Participant): boolean => own.startsWith("write", name.length + 1);
  return {
    holders: [...readers, ...writers],
    waiters,
    kind: [finding("note", "lock.readWrite", values)],
    isIn: (participant, ahead) => (isWriter(participant) ? ahead.length === 0 : !ahead.some(isWriter)),
  };
}

async function readSemaphore(
  { client, name, signal }: ExplainContext,
  keys: readonly KeyWithLease[],
): Promise<Queue | undefined> {
  const contenders = keys.filter((info) => isPermit(name, info));
  const read = async (key: string) => (await client.kv.get(key, { codec: bytesCodec, signal }))?.value;
  const newest = contenders.sort((a, b) => (a.createRevision < b.createRevision ? 1 : -1)).slice(0, maxListed);
  const values = await Promise.all(newest.map(({ key }) => read(key)));
  const limits = values.flatMap((value) => (value && decodeLimit(value)) ?? []);
  const shared = keys.some(({ key }) => key === sharedLimitKey(name)) ? await read(sharedLimitKey(name)) : undefined;
  const permits = (limits[0] ?? decodeSharedLimit(shared))?.permits;
  if (permits === undefined) return undefined;
  const { holders, waiters } = await new Semaphore(client, name, { permits }).inspect({ signal });
  const kind = [finding("note", "lock.semaphore", { name, taken: holders.length, permits, waiters: waiters.length })];
  return { holders, waiters, kind, isIn: (_, ahead) => ahead.length < permits };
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
