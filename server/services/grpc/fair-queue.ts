// What clients wait for, one of each in turn, and never two of one client at the same time. A client that has much to
// take first is passed over until it has taken it.
import type { ClientSendQuota } from "../../transport/send-quota.ts";

/** Who waits. Calls of one connection share its turns. */
export interface Caller {
  /** Names the client where there is no `room`. */
  readonly peer: string;
  readonly signal: AbortSignal;
  /** Missing where another carrier than our transport serves the call. */
  readonly sendQuota?: ClientSendQuota;
}

interface Client<Job> {
  readonly key: unknown;
  readonly sendQuota: ClientSendQuota | undefined;
  /** What takes one short step goes first. */
  readonly short: Job[];
  readonly long: Job[];
  isServed: boolean;
  /** What it was given in this turn. */
  rowsThisTurn: number;
  /** It will tell when it has taken enough. */
  isAwaited: boolean;
}

/** Some mebibytes, or as many thousand keys. */
const maxGivenRows = 4000;

/** Of one client and of all. */
export interface QueueLimits {
  readonly client: number;
  readonly all: number;
}

export class FairQueue<Job> {
  readonly #limits: QueueLimits;
  readonly #onReady: () => void;
  /** Those that have something waiting, or are being served. */
  readonly #clients = new Map<unknown, Client<Job>>();
  /** Those whose turn may come, the next one first. */
  readonly #ready = new Set<Client<Job>>();
  /** Those that were given something in this turn. */
  #servedThisTurn: Client<Job>[] = [];
  #size = 0;

  /** @param onReady Called when a client that was passed over may be served again. */
  constructor(limits: QueueLimits, onReady: () => void) {
    this.#limits = limits;
    this.#onReady = onReady;
  }

  /** Whether there is something to be done when the next turn begins. */
  get needsTurn(): boolean {
    return this.#servedThisTurn.length > 0;
  }

  /** Whether somebody could be served now. */
  get hasReady(): boolean {
    return this.#ready.size > 0;
  }

  /** Long jobs that wait for a client. */
  longOf(caller: Caller): number {
    return this.#clients.get(keyOf(caller))?.long.length ?? 0;
  }

  isFullFor(caller: Caller): boolean {
    const client = this.#clients.get(keyOf(caller));
    const own = client === undefined ? 0 : client.short.length + client.long.length;
    return this.#size >= this.#limits.all || own >= this.#limits.client;
  }

  push(caller: Caller, job: Job, isShort: boolean): void {
    const key = keyOf(caller);
    let client = this.#clients.get(key);
    if (client === undefined) {
      client = {
        key,
        sendQuota: caller.sendQuota,
        short: [],
        long: [],
        isServed: false,
        rowsThisTurn: 0,
        isAwaited: false,
      };
      this.#clients.set(key, client);
    }
    (isShort ? client.short : client.long).push(job);
    this.#size += 1;
    // One that is passed over because of a long job may have a short one done.
    if (!client.isServed && (isShort || !client.isAwaited)) this.#ready.add(client);
  }

  /** The next job. Its client gets no other before {@link FairQueue.done} is called for it. */
  shift(): Job | undefined {
    for (const client of this.#ready) {
      this.#ready.delete(client);
      const isShort = client.short.length > 0;
      if (isShort ? client.sendQuota?.isSaturated : client.sendQuota?.isCongested) {
        this.#await(client);
        continue;
      }
      client.isServed = true;
      this.#size -= 1;
      return (isShort ? client.short : client.long).shift();
    }
    return undefined;
  }

  /**
   * A client's job is over, and came to so many rows. What it was given in this turn has yet to be sent, so if that is
   * much its next job waits until it shows in its room.
   */
  done(caller: Caller, rows: number): void {
    const client = this.#clients.get(keyOf(caller));
    if (client === undefined) return;
    if (client.rowsThisTurn === 0) this.#servedThisTurn.push(client);
    client.rowsThisTurn += Math.max(1, rows);
    client.isServed = client.rowsThisTurn >= maxGivenRows;
    if (!client.isServed && client.short.length + client.long.length > 0) this.#ready.add(client);
  }

  /** What was given in the last turn has been sent, or waits in its client's room. */
  beginTurn(): void {
    const served = this.#servedThisTurn;
    this.#servedThisTurn = [];
    for (const client of served) {
      if (client.rowsThisTurn >= maxGivenRows) client.isServed = false;
      client.rowsThisTurn = 0;
      if (client.isServed) continue;
      if (client.short.length + client.long.length > 0) this.#ready.add(client);
      else this.#clients.delete(client.key);
    }
  }

  #await(client: Client<Job>): void {
    if (client.isAwaited) return;
    client.isAwaited = true;
    client.sendQuota?.onceUncongested(() => {
      client.isAwaited = false;
      // Otherwise its turn comes when what it is served with is over.
      if (client.isServed || client.short.length + client.long.length === 0) return;
      this.#ready.add(client);
      this.#onReady();
    });
  }
}

function keyOf({ sendQuota, peer }: Caller): unknown {
  return sendQuota ?? peer;
}
