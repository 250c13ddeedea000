// Takes turns inside one process. A session has one key per name, so two acquisitions of one name under one session
// would be one and the same contender; here they wait for each other first, in the order in which they came. Where several may
// be in, a session has as many places on the server as there are permits, and the others wait here too: each place there is
// looked at by all who wait behind it.
import type { Session } from "../../session/session.ts";
import { StraySweeper } from "./orphan-key-cleaner.ts";

/** One key's queue. */
interface Line {
  readonly waiting: (() => void)[];
  /** Turns that are taken at the moment. */
  taken: number;
  /** A write of this key got no answer: it may still be carried out, at any time until the session ends. */
  isTainted: boolean;
  /** See {@link Turn.agreed}. */
  agreed: number | undefined;
  sweeper: StraySweeper | undefined;
}

const lines = new WeakMap<Session, Map<string, Line>>();

function lineOf(session: Session, key: string): Line {
  let ofSession = lines.get(session);
  if (ofSession === undefined) {
    ofSession = new Map();
    lines.set(session, ofSession);
  }
  let line = ofSession.get(key);
  if (line === undefined) {
    line = { waiting: [], taken: 0, isTainted: false, agreed: undefined, sweeper: undefined };
    ofSession.set(key, line);
  }
  return line;
}

/** The right to use a key of a session, until `leave`. */
export class Turn {
  readonly #session: Session;
  readonly #key: string;
  readonly #line: Line;
  readonly #seat: Turn | undefined;
  #isOver = false;

  /** @internal Use {@link takeTurn}. */
  constructor(session: Session, key: string, line: Line, seat: Turn | undefined) {
    this.#seat = seat;
    this.#session = session;
    this.#key = key;
    this.#line = line;
  }

  /** True once a write of the key got no answer. What is found under it may then be our own. */
  get isTainted(): boolean {
    return this.#line.isTainted;
  }

  /** A number that all who have seats in a line have to agree on. It is forgotten when the last one leaves. */
  get agreed(): number | undefined {
    return this.#seat === undefined ? this.#line.agreed : this.#seat.agreed;
  }

  agree(number: number): void {
    if (this.#seat === undefined) this.#line.agreed = number;
    else this.#seat.agree(number);
  }

  /** Remembers that a write of the key got no answer. */
  taint(): void {
    this.#line.isTainted = true;
  }

  /** Hands the key to the next in line. The caller has made sure that the key does not exist, or the session is lost. */
  leave(): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#seat?.leave();
    const line = this.#line;
    const next = line.waiting.shift();
    if (next !== undefined) {
      next();
      return;
    }
    line.taken -= 1;
    if (line.taken > 0 || this.#session.lost !== undefined) return;
    if (line.isTainted) line.sweeper = new StraySweeper(this.#session, this.#key);
    else lines.get(this.#session)?.delete(this.#key);
  }
}

/** A line that several may be in at a time, before they take a key of their own. */
export interface Seats {
  readonly name: string;
  readonly count: number;
}

/** See {@link Turn.agreed}; `undefined` where nobody has a seat. */
export const agreedIn = (session: Session, line: string): number | undefined => lines.get(session)?.get(line)?.agreed;

const takenOf = (session: Session, line: string): number => lines.get(session)?.get(line)?.taken ?? 0;

/** Takes the key if nobody in this process uses it or waits for it; `undefined` otherwise. */
export async function takeTurnNow(session: Session, key: string, seats?: Seats): Promise<Turn | undefined> {
  const isFull = takenOf(session, key) > 0 || (seats !== undefined && takenOf(session, seats.name) >= seats.count);
  return isFull ? undefined : takeTurn(session, key, undefined, seats);
}

/**
 * Waits until nobody in this process uses the key of this session, in the order of the calls. Rejects with the reason of
 * `signal` when that aborts first. With `seats` there has to be a free one first.
 */
export async function takeTurn(
  session: Session,
  key: string,
  signal: AbortSignal | undefined,
  seats?: Seats,
): Promise<Turn> {
  const seat = seats && (await takeFrom(session, seats.name, signal, seats.count, undefined));
  try {
    return await takeFrom(session, key, signal, 1, seat);
  } catch (error) {
    seat?.leave();
    throw error;
  }
}

async function takeFrom(
  session: Session,
  key: string,
  signal: AbortSignal | undefined,
  capacity: number,
  seat: Turn | undefined,
): Promise<Turn> {
  const line = lineOf(session, key);
  const turn = new Turn(session, key, line, seat);
  if (line.taken < capacity) {
    line.taken += 1;
    const { sweeper } = line;
    line.sweeper = undefined;
    // It must not take what this turn is about to create for a stray.
    await sweeper?.stop();
    return turn;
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
  return turn;
}
