// What the pages of locks, elections, semaphores and queues show.

/**
 * `lock`: one at a time, whoever wrote it; `election`: a lock whose holder proclaims something; `sharedLock`: many readers or
 * one writer; `semaphore`: so many at a time.
 */
export type OwnedKind = "lock" | "election" | "sharedLock" | "semaphore";

/** Somebody who holds something, or waits for it. */
export interface Party {
  readonly key: string;
  readonly leaseId: string;
  /** Place in the line; of a holder: the fencing token. */
  readonly token: string;
  /** Absent where its program says nothing of itself, as etcdctl and Go's. */
  readonly host?: string;
  readonly processId?: number;
  readonly label?: string;
  /** What a leader proclaims. */
  readonly value?: string;
  readonly wants?: "read" | "write";
  /** Since it began to ask: as it says itself, or else since the console has seen it. */
  readonly ageMs: number;
  readonly isAgeSeen: boolean;
  /** Since it holds; absent where that was before the console looked. */
  readonly heldMs?: number;
  /** Time left unless it gives a sign of life. */
  readonly remainingMs: number;
  readonly ttlMs: number;
}

/** Something that is held. */
export interface OwnedRow {
  readonly kind: OwnedKind;
  readonly name: string;
  /** The first of them; see `held`. */
  readonly holders: readonly Party[];
  readonly held: number;
  /** Of a semaphore. */
  readonly permits?: number;
  readonly waiting: number;
  readonly longestWaitMs?: number;
}

export interface QueueRow {
  readonly name: string;
  readonly ready: number;
  readonly delayed: number;
  /** Given to somebody who works at them. */
  readonly claimed: number;
  /** Put aside because they failed too often. */
  readonly deadLetters: number;
}

export interface Coordination {
  readonly owned: readonly OwnedRow[];
  readonly queues: readonly QueueRow[];
  /** There are more than were looked at, or than can be shown. */
  readonly isCut: boolean;
  /** There may be more that the person may not read. */
  readonly isHidden: boolean;
}

/** A holder that is none any more. */
export interface EarlierHolder {
  readonly party: Party;
  /** Since it was gone. */
  readonly goneMs: number;
}

/** One line: who is in, and who waits. */
export interface OwnedLine {
  readonly kind: OwnedKind;
  readonly permits?: number;
  readonly holders: readonly Party[];
  readonly waiters: readonly Party[];
  /** How many more wait than can be shown. */
  readonly leftOut: number;
}

/** All that is known of one name. */
export interface OwnedDetail {
  /** Usually one, or none when nobody holds it; but a lock and a semaphore may share a name. */
  readonly lines: readonly OwnedLine[];
  /** As far as the console has seen them, the latest first. */
  readonly earlier: readonly EarlierHolder[];
  /** The console has been looking for so long. */
  readonly watchedMs: number;
}

/** Takes something away from its holder. */
export interface ReleaseRequest {
  readonly key: string;
  readonly token: string;
  readonly leaseId: string;
  /** `key`: this alone, which its holder has to notice; `lease`: all that the holder's session has. */
  readonly scope: "key" | "lease";
}
