// In-process FIFO locks on keys. A session has one key per lock name, so concurrent acquisitions under one session
// would be the same contender on the server; they queue here first. For semaphores, a session has at most `permits`
// keys on the server and further acquisitions also wait here, because each key is read by every waiter behind it.
import { sharedState } from "../../sdk/internal/copies.ts";
import type { Session } from "../session/session.ts";
import { OrphanKeyCleaner } from "./orphan-key-cleaner.ts";

/** The in-process wait queue of one key. */
interface Line {
  readonly waiting: (() => void)[];
  /** Number of current holders. */
  taken: number;
  /** A write of this key has an unknown outcome and may still be applied at any time until the session ends. */
  hasUnknownWrite: boolean;
  cleaner: OrphanKeyCleaner | undefined;
}

const linesOf = (session: Session) => sharedState(session, "local-queues", () => new Map<string, Line>());

function lineOf(session: Session, key: string): Line {
  const ofSession = linesOf(session);
  let line = ofSession.get(key);
  if (line === undefined) {
    line = { waiting: [], taken: 0, hasUnknownWrite: false, cleaner: undefined };
    ofSession.set(key, line);
  }
  return line;
}

/** The in-process right to use a session's key, until `release`. */
export class LocalLock {
  readonly #session: Session;
  readonly #key: string;
  readonly #line: Line;
  readonly #permit: LocalLock | undefined;
  #isOver = false;

  /** @internal Use {@link acquireLocalLock}. */
  constructor(session: Session, key: string, line: Line, permit: LocalLock | undefined) {
    this.#permit = permit;
    this.#session = session;
    this.#key = key;
    this.#line = line;
  }

  /** `true` once a write of the key had an unknown outcome. An existing key may then be our own. */
  get hasUnknownWrite(): boolean {
    return this.#line.hasUnknownWrite;
  }

  markUnknownWrite(): void {
    this.#line.hasUnknownWrite = true;
  }

  /** Passes the key to the next local waiter. The caller must ensure that the key is deleted or the session is lost. */
  leave(): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#permit?.leave();
    const line = this.#line;
    const next = line.waiting.shift();
    if (next !== undefined) {
      next();
      return;
    }
    line.taken -= 1;
    if (line.taken > 0 || this.#session.lost !== undefined) return;
    const { client, signal, id } = this.#session;
    if (line.hasUnknownWrite) line.cleaner = new OrphanKeyCleaner(client, this.#key, signal, (kv) => kv.leaseId === id);
    else linesOf(this.#session).delete(this.#key);
  }
}

/** Limits how many acquisitions of a shared resource may create keys at the same time. */
export interface LocalLimit {
  readonly name: string;
  readonly count: number;
}

const takenOf = (session: Session, line: string): number => linesOf(session).get(line)?.taken ?? 0;

/** Returns whether {@link acquireLocalLock} would have to wait. */
export const isLocalLockTaken = (session: Session, key: string, localLimit: LocalLimit | undefined): boolean =>
  takenOf(session, key) > 0 || (localLimit !== undefined && takenOf(session, localLimit.name) >= localLimit.count);

/** Acquires the local lock without waiting. Returns `undefined` if it is held or `limit` is reached. */
export async function tryAcquireLocalLock(
  session: Session,
  key: string,
  localLimit?: LocalLimit,
): Promise<LocalLock | undefined> {
  return isLocalLockTaken(session, key, localLimit) ? undefined : acquireLocalLock(session, key, undefined, localLimit);
}

/**
 * Acquires the local lock on a session's key in FIFO order, after first taking one of the slots of `limit`, if given.
 * Rejects with the reason of `signal` if it aborts first.
 */
export async function acquireLocalLock(
  session: Session,
  key: string,
  signal: AbortSignal | undefined,
  localLimit?: LocalLimit,
): Promise<LocalLock> {
  const permit = localLimit && (await takeFrom(session, localLimit.name, signal, localLimit.count, undefined));
  try {
    return await takeFrom(session, key, signal, 1, permit);
  } catch (error) {
    permit?.leave();
    throw error;
  }
}

async function takeFrom(
  session: Session,
  key: string,
  signal: AbortSignal | undefined,
  capacity: number,
  permit: LocalLock | undefined,
): Promise<LocalLock> {
  const line = lineOf(session, key);
  const localLock = new LocalLock(session, key, line, permit);
  if (line.taken < capacity) {
    line.taken += 1;
    const { cleaner } = line;
    line.cleaner = undefined;
    // Stop the cleaner first, or it would delete the key that the new holder is about to create.
    await cleaner?.stop();
    return localLock;
  }
  await new Promise<void>((resolve, reject) => {
    if (signal?.aborted) return reject(signal.reason);
    const onTurn = (): void => {
      signal?.removeEventListener("abort", onAbort);
      resolve();
    };
    const onAbort = (): void => {
      line.waiting.splice(line.waiting.indexOf(onTurn), 1);
      reject(signal?.reason);
    };
    line.waiting.push(onTurn);
    signal?.addEventListener("abort", onAbort, { once: true });
  });
  return localLock;
}
