// Describes a lock, election or semaphore from the keys and values of its contenders.

import type { KeyInfo, KeyValue } from "../../sdk/index.ts";
import { jobOf, type LockContender, lenientText, parseHolder } from "../ownership/contenders.ts";
import { kindOf, type LockKind } from "../ownership/lock-kinds.ts";
import { type Demand, demandOf, type Line, splitLine } from "../ownership/lock-state.ts";
import type { KeyWithLease } from "../ownership/waiter-spec.ts";
import { classifyKey } from "./key-classifier.ts";

/** The recipe that a contender's key belongs to. */
export type LockUse = "lock" | "election" | "singleton" | "schedule" | "sharedLock" | "semaphore";

export interface LockEntry extends LockContender, Demand {
  readonly use: LockUse;
  readonly value: string;
}

export interface LockLine extends Line<LockEntry> {
  readonly name: string;
  /** The use of the first holder. */
  readonly use: LockUse;
  /** Whether it has more than one of these: mutexes and elections, permits, and readers and writers. */
  readonly isMixed: boolean;
  /** Of a semaphore: the limit of its newest contender, which is the one that a deploy introduces. */
  readonly permits: number | undefined;
}

/** Locks, elections and jobs share a key layout. The value of a lock is empty or a holder record. */
export const useOfValue = (value: string): Exclude<LockUse, "sharedLock" | "semaphore"> =>
  jobOf(value) ?? (value === "" || parseHolder(value) !== undefined ? "lock" : "election");

export const isElected = (use: LockUse): boolean => use === "election" || use === "singleton" || use === "schedule";

/** Like {@link kindOf}, but also for a lock that is a single key. */
export function contenderKindOf(name: string, info: KeyWithLease): LockKind | undefined {
  if (info.key !== name) return kindOf(name, info);
  return classifyKey(name, info.leaseId)?.kind === "flatLock" ? "mutex" : undefined;
}

/** A lease ID that a server has generated, in hex or in decimal. */
const leaseIdForm = /^[0-9a-f]{14,19}$/;

/** Whether a key under `<name>/` may be a contender, for a listing that has no lease IDs. */
export const mayContend = (name: string, info: KeyInfo): boolean =>
  leaseIdForm.test(info.key.slice(name.length + 1)) || contenderKindOf(name, { ...info, leaseId: 1n }) !== undefined;

/** Returns `undefined` for data, and for the keys of nested names. */
export function toLockEntry(name: string, kv: KeyValue<Uint8Array>): LockEntry | undefined {
  const { key, leaseId, createRevision: token } = kv;
  const kind = contenderKindOf(name, kv);
  if (kind === undefined) return undefined;
  const value = lenientText.decode(kv.value);
  const use =
    key === name ? "lock" : kind === "mutex" ? useOfValue(value) : kind === "permit" ? "semaphore" : "sharedLock";
  return { ...demandOf(kind, kv.value), key, leaseId, token, info: parseHolder(value), use, value };
}

/** Returns one line, or none if the name is free. A lock that is a single key excludes no other, so it is a further line. */
export function toLockLines(name: string, entries: readonly LockEntry[]): readonly LockLine[] {
  const byAge = entries.toSorted((a, b) => Number(a.token - b.token));
  return [...Map.groupBy(byAge, ({ key }) => key === name).values()].map((line) => {
    const first = line[0]!;
    // The leader of a job can proclaim any value, so its candidates say what it leads.
    const job = line.find(({ use }) => use === "singleton" || use === "schedule")?.use;
    const use = first.kind === "mutex" ? (job ?? first.use) : first.use;
    const isMixed = new Set(line.map(({ kind }) => (kind === "write" ? "read" : kind))).size > 1;
    const permits = use === "semaphore" ? line.findLast((entry) => entry.permits !== undefined)?.permits : undefined;
    return { name, use, isMixed, permits, ...splitLine(line) };
  });
}

export interface FormerEntry extends LockEntry {
  /** The revision at which its key was deleted. */
  readonly untilRevision: number;
  /** Whether it held the lock then, or gave up waiting. */
  readonly hasHeld: boolean;
}

/** Returns the contenders among deleted keys, in the same order. `line` has those that remain. */
export function formerEntries(
  name: string,
  line: LockLine | undefined,
  deletions: readonly { readonly revision: bigint; readonly last: KeyValue<Uint8Array> | undefined }[],
): readonly FormerEntry[] {
  const former = deletions.flatMap(({ revision, last }) => {
    const entry = last && toLockEntry(name, last);
    return entry === undefined ? [] : [{ ...entry, untilRevision: Number(revision) }];
  });
  const present = line === undefined ? [] : [...line.holders, ...line.waiters];
  const all = [...former, ...present.map((entry) => ({ ...entry, untilRevision: Number.POSITIVE_INFINITY }))];
  all.sort((a, b) => Number(a.token - b.token));
  return former.map((entry) => {
    const ahead = all.filter((other) => other.token < entry.token && other.untilRevision > entry.untilRevision);
    return { ...entry, hasHeld: splitLine([...ahead, entry]).holders.at(-1) === entry };
  });
}
