// A lock: a mutex, a read-write lock or a semaphore, told apart by where their keys lie.
import { ReadWriteLock, Semaphore } from "../../../recipes/index.ts";
import {
  isContender,
  isSessionKey,
  type LockContender,
  toLockContender,
} from "../../../recipes/internal/ownership/contenders.ts";
import type { KeyWithLease } from "../../../recipes/internal/ownership/waiter-spec.ts";
import { bytes } from "../../../sdk/index.ts";
import { shellQuotePositional } from "../../lib/shell-quote.ts";
import { type Finding, finding } from "../finding.ts";
import {
  type Explanation,
  holderOf,
  type Look,
  leaseFinding,
  outlivedBy,
  type Party,
  partyOf,
  readPast,
  secondsSince,
  toldMax,
  withLease,
} from "./explanation.ts";
import { type KeysBelow, readKeysBelow, readLine } from "./line.ts";

/** Who is in and who waits, however many may be in. */
interface Queue {
  readonly holders: readonly LockContender[];
  readonly waiters: readonly LockContender[];
  /** What kind of lock it is, where that needs saying. */
  readonly kind: readonly Finding[];
  /** Whether somebody is in while these are there who came before. */
  readonly isIn: (party: Party, ahead: readonly Party[]) => boolean;
}

/** `undefined` where there is no lock under the name, nor was one lately. */
export async function explainLock(look: Look): Promise<Explanation | undefined> {
  const { name } = look;
  const prefix = `${name}/`;
  const below = await readKeysBelow(look, prefix);
  const { keys } = below;
  const queue =
    (await readSemaphore(look, keys)) ?? (await readReadWriteLock(look, keys)) ?? (await readMutex(look, below));
  if (queue === undefined) return undefined;
  const { departures, remarks } = await readPast(look, prefix);
  const past = departures.flatMap(({ key, revision, last }) => {
    if (last === undefined || !isOfLock(name, last)) return [];
    const { leaseId, createRevision: token, value } = last;
    // A candidate of an election, which lay in the same place.
    if (isContender(name, last) && value.length > 0 && holderOf(value) === undefined) return [];
    return [{ ...partyOf("past", { key, leaseId, token, info: holderOf(value) }), untilRevision: Number(revision) }];
  });
  const waiters = queue.waiters.map((waiter) => partyOf("waiting", waiter));
  const everybody = [...queue.holders.map((holder) => partyOf("present", holder)), ...waiters, ...past];
  if (everybody.length === 0 && queue.kind.length === 0 && below.remarks.length === 0) return undefined;
  const holders = await Promise.all(
    queue.holders.map((holder, index) => {
      const party = partyOf("present", holder);
      return index < toldMax ? withLease(party, look) : party;
    }),
  );
  const earlier = past.filter((party) => queue.isIn(party, outlivedBy(party, everybody)));
  // A truncated listing does not prove that the lock is free.
  const isFree = holders.length === 0 && waiters.length === 0 && below.remarks.length === 0;
  const findings = [
    ...queue.kind,
    ...holders.slice(0, toldMax).flatMap((party) => [holderFinding(party, look), ...leaseFinding(party)]),
    ...waiterFindings(waiters, look),
    ...takeAway(holders, waiters),
    ...(isFree ? [finding("good", "lock.none", { name })] : []),
    ...inTheWay(look, keys, waiters),
    ...below.remarks,
    ...(earlier.length === 0 ? remarks : earlier.slice(0, toldMax).map(pastFinding)),
  ];
  return { kind: "lock", name, isThere: true, findings, parties: [...holders, ...waiters, ...past] };
}

const isOfLock = (name: string, info: KeyWithLease): boolean =>
  isContender(name, info) ||
  (isSessionKey(info) && /^(holders\/|(read|write)(-|\/\2-))[^/]+$/.test(info.key.slice(name.length + 1)));

async function readMutex(look: Look, below: KeysBelow): Promise<Queue | undefined> {
  const contenders = await readLine(look, below);
  const [holder, ...waiters] = contenders.map(toLockContender);
  // Candidates of an election lie in the same places. Locks have nothing as their value, or who they are.
  if (holder !== undefined && holder.info === undefined && contenders[0]?.value !== "") return undefined;
  return { holders: holder === undefined ? [] : [holder], waiters, kind: [], isIn: (_, ahead) => ahead.length === 0 };
}

async function readReadWriteLock(
  { client, name, signal }: Look,
  keys: readonly KeyWithLease[],
): Promise<Queue | undefined> {
  const form = /^(read|write)(-|\/\1-)/;
  if (!keys.some((info) => isSessionKey(info) && form.test(info.key.slice(name.length + 1)))) return undefined;
  const { readers, writer, waiters } = await new ReadWriteLock(client, name).inspect(given(signal));
  const writers = writer === undefined ? [] : [writer];
  const values = { name, readers: readers.length, writers: writers.length, waiters: waiters.length };
  const isWriter = ({ key: own }: Party): boolean => own.startsWith("write", name.length + 1);
  return {
    holders: [...readers, ...writers],
    waiters,
    kind: [finding("note", "lock.readWrite", values)],
    isIn: (party, ahead) => (isWriter(party) ? ahead.length === 0 : !ahead.some(isWriter)),
  };
}

async function readSemaphore(
  { client, name, signal }: Look,
  keys: readonly KeyWithLease[],
): Promise<Queue | undefined> {
  const key = `${name}/permits`;
  if (!keys.some((info) => info.key === key)) return undefined;
  const stored = await client.kv.get(key, { codec: bytes, signal });
  if (stored?.value.length !== 4) return undefined;
  const permits = Buffer.from(stored.value).readInt32BE();
  if (permits < 1) return undefined;
  const { holders, waiters } = await new Semaphore(client, name, { permits }).inspect(given(signal));
  const values = { name, taken: holders.length, permits, waiters: waiters.length };
  const kind = [finding("note", "lock.semaphore", values)];
  return { holders, waiters, kind, isIn: (_, ahead) => ahead.length < permits };
}

const given = (signal: AbortSignal | undefined) => (signal === undefined ? {} : { signal });

function holderFinding({ who, token, since }: Party, { name, nowMs }: Look): Finding {
  const askedSeconds = secondsSince(since, nowMs);
  return askedSeconds === undefined
    ? finding("good", "lock.held", { who, name, token })
    : finding("good", "lock.heldSince", { who, name, token, askedSeconds });
}

function waiterFindings(waiters: readonly Party[], { nowMs }: Look): readonly Finding[] {
  const told = waiters.slice(0, toldMax).map(({ who, since }, index) => {
    const waitedSeconds = secondsSince(since, nowMs);
    const place = index + 1;
    return waitedSeconds === undefined
      ? finding("note", "lock.waiting", { who, place })
      : finding("note", "lock.waitingSince", { who, place, waitedSeconds });
  });
  const count = waiters.length - told.length;
  return count > 0 ? [...told, finding("note", "line.more", { count })] : told;
}

/** Only where somebody waits for it is there a reason to end a session by force. */
function takeAway([holder]: readonly Party[], waiters: readonly Party[]): readonly Finding[] {
  if (holder?.leaseId === undefined || waiters.length === 0) return [];
  return [finding("note", "lock.takeAway", { who: holder.who }, `quorate lease revoke ${holder.leaseId}`)];
}

function inTheWay({ name }: Look, keys: readonly KeyWithLease[], waiters: readonly Party[]): readonly Finding[] {
  const newest = Math.max(
    0,
    ...waiters.filter(({ key }) => !key.slice(name.length + 1).includes("/")).map(({ token }) => token),
  );
  const data = keys.find((info) => info.leaseId === 0n && info.createRevision < newest);
  if (data === undefined) return [];
  return [finding("warning", "lock.inTheWay", { key: data.key }, `quorate get ${shellQuotePositional(data.key)}`)];
}

const pastFinding = ({ who, untilRevision = 0 }: Party): Finding =>
  finding("note", "lock.before", { who, revision: untilRevision });
