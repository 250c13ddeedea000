// A round-robin queue that runs at most one job per client at a time. A client whose send quota is congested is skipped
// until it has read its pending responses.
import type { ClientSendQuota } from "../../transport/send-quota.ts";

/** The caller of a job. All calls on one connection count as one client. */
export interface Caller {
  /** Identifies the client if there is no `sendQuota`. */
  readonly peer: string;
  readonly signal: AbortSignal;
  /** Absent if the call is served by another transport. */
  readonly sendQuota?: ClientSendQuota | undefined;
}

interface Client<Job> {
  readonly key: unknown;
  readonly sendQuota: ClientSendQuota | undefined;
  /** Single-step jobs, which have priority over long ones. */
  readonly short: Job[];
  readonly long: Job[];
  isServed: boolean;
  /** Rows returned to this client in the current event loop iteration. */
  rowsThisTurn: number;
  /** Whether a callback is registered for the end of the client's congestion. */
  isAwaited: boolean;
}

/** Rows per client and event loop iteration: about 4,000 keys or 4 MiB. */
const maxRowsPerTurn = 4000;

/** Maximum number of queued jobs, per client and in total. */
export interface QueueLimits {
  readonly client: number;
  readonly all: number;
}

export class FairQueue<Job> {
  readonly #limits: QueueLimits;
  readonly #onReady: () => void;
  /** Clients with queued or running jobs. */
  readonly #clients = new Map<unknown, Client<Job>>();
  /** Clients that are eligible to run, in round-robin order. */
  readonly #ready = new Set<Client<Job>>();
  /** Clients that received a result in the current event loop iteration. */
  #servedThisTurn: Client<Job>[] = [];
  #size = 0;

  /** @param onReady Called when a skipped client becomes eligible again. */
  constructor(limits: QueueLimits, onReady: () => void) {
    this.#limits = limits;
    this.#onReady = onReady;
  }

  /** Whether {@link beginTurn} must be called in the next event loop iteration. */
  get needsTurn(): boolean {
    return this.#servedThisTurn.length > 0;
  }

  /** Whether any client is eligible to run. */
  get hasReady(): boolean {
    return this.#ready.size > 0;
  }

  /** Returns the number of long jobs queued for the caller's client. */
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
    const client = this.#clients.getOrInsertComputed(key, () => ({
      key,
      sendQuota: caller.sendQuota,
      short: [],
      long: [],
      isServed: false,
      rowsThisTurn: 0,
      isAwaited: false,
    }));
    (isShort ? client.short : client.long).push(job);
    this.#size += 1;
    // A client that was skipped because of a long job may still run a short one.
    if (!client.isServed && (isShort || !client.isAwaited)) this.#ready.add(client);
  }

  /** Removes and returns the next job. Its client gets no other job until {@link FairQueue.done} is called. */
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
   * Records that a job finished with `rows` rows. Results are charged to the send quota only after this iteration, so a
   * client that has received many rows must wait for the next one.
   */
  done(caller: Caller, rows: number): void {
    const client = this.#clients.get(keyOf(caller));
    if (client === undefined) return;
    if (client.rowsThisTurn === 0) this.#servedThisTurn.push(client);
    client.rowsThisTurn += Math.max(1, rows);
    client.isServed = client.rowsThisTurn >= maxRowsPerTurn;
    if (!client.isServed && client.short.length + client.long.length > 0) this.#ready.add(client);
  }

  /** Resets the per-iteration counters. Earlier results have now been sent or charged to the send quota. */
  beginTurn(): void {
    const served = this.#servedThisTurn;
    this.#servedThisTurn = [];
    for (const client of served) {
      if (client.rowsThisTurn >= maxRowsPerTurn) client.isServed = false;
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
      // A client with a running job becomes eligible when that job finishes.
      if (client.isServed || client.short.length + client.long.length === 0) return;
      this.#ready.add(client);
      this.#onReady();
    });
  }
}

function keyOf({ sendQuota, peer }: Caller): unknown {
  return sendQuota ?? peer;
}
