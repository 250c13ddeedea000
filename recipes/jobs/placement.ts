// Spreads schedules over their instances. An election is FIFO, so the oldest instance would lead all of them.
//
// A client numbers its schedules, and each candidate stores that ordinal in its key. A schedule belongs to the candidate
// at the position `ordinal mod count`, in the order of the lease IDs. Only the ordinal of the first candidate is used, so
// all instances agree even if they run different schedules. Any other leader resigns between two runs and campaigns again,
// until that candidate is at the head of the queue.

import type { Timer } from "../../lib/time/clock.ts";
import { RangeMirror } from "../../sdk/for-recipes.ts";
import type { Client, WatchBatch } from "../../sdk/index.ts";
import { sharedState } from "../../sdk/internal/copies.ts";
import type { Warn } from "../../sdk/internal/warn.ts";
import type { Leadership } from "../election/election.ts";
import { ListWatch } from "../internal/list-watch.ts";
import { isContender, lenientText, queuePrefix } from "../ownership/contenders.ts";
import { type CandidateRecord, decodeCandidate } from "./schedule-record.ts";

/** How long the candidates must be unchanged before the leader decides. The previous leader rejoins within this time. */
const settleMs = 1000;

interface Ordinals {
  readonly byName: Map<string, { readonly ordinal: number; users: number }>;
  /** Ordinals of closed schedules. Reusing them keeps the ordinals dense, and so the placement even. */
  readonly free: number[];
}

/** Numbers a schedule among the open ones of its client. Call `release` once, when it has closed. */
export function takeOrdinal(client: Client, name: string): { readonly ordinal: number; release(): void } {
  const { byName, free } = sharedState(client, "schedule-ordinals", (): Ordinals => ({ byName: new Map(), free: [] }));
  const entry = byName.getOrInsertComputed(name, () => ({ ordinal: free.pop() ?? byName.size, users: 0 }));
  entry.users += 1;
  return {
    ordinal: entry.ordinal,
    release() {
      entry.users -= 1;
      if (entry.users > 0) return;
      byName.delete(name);
      free.push(entry.ordinal);
    },
  };
}

interface Candidate {
  readonly leaseId: bigint;
  /** `undefined` for an instance that does not take part in the placement. */
  readonly record: CandidateRecord | undefined;
}

/** Watches the candidates of a schedule while this instance leads it. */
export class Placement {
  readonly #client: Client;
  readonly #leadership: Leadership;
  readonly #pattern: string;
  readonly #candidates: RangeMirror<string, Candidate>;
  readonly #watch: ListWatch<string>;
  #misplaced = new AbortController();
  #timer: Timer | undefined;

  /** While the watch fails, the schedule stays on this instance. */
  constructor(client: Client, leadership: Leadership, pattern: string, warn: Warn) {
    this.#client = client;
    this.#leadership = leadership;
    this.#pattern = pattern;
    this.#candidates = new RangeMirror((kv) =>
      isContender(leadership.name, kv) ? { leaseId: kv.leaseId, record: decodeCandidate(kv.value) } : undefined,
    );
    this.#watch = new ListWatch(client, {
      range: { prefix: queuePrefix(leadership.name) },
      codec: lenientText,
      onBatch: (batch) => this.#onBatch(batch),
      action: `watch the instances of job ${leadership.name}`,
      warn,
    });
  }

  /** Aborts when the schedule belongs to another instance. It is replaced if the candidates change afterwards. */
  get misplaced(): AbortSignal {
    return this.#misplaced.signal;
  }

  [Symbol.dispose](): void {
    void this.#watch.close();
    this.#timer?.cancel();
  }

  #onBatch(batch: WatchBatch<string>): void {
    if (this.#candidates.apply(batch).every(({ before, after }) => before === after)) return;
    if (this.#misplaced.signal.aborted) this.#misplaced = new AbortController();
    this.#timer?.cancel();
    this.#timer = this.#client.clock.setTimer(settleMs, () => {
      const owner = this.#owner();
      if (owner !== undefined && owner.leaseId !== this.#leadership.session.id) this.#misplaced.abort();
    });
  }

  /**
   * Returns `undefined` while a candidate has another pattern or does not take part, as during a deploy. A handover to it
   * could lose slots: a change of the pattern discards the missed ones, and a candidate that is no schedule runs none.
   */
  #owner(): Candidate | undefined {
    const candidates = [...this.#candidates.entries.values()].sort((a, b) => (a.leaseId < b.leaseId ? -1 : 1));
    const ordinal = candidates[0]?.record?.ordinal;
    if (ordinal === undefined || candidates.some(({ record }) => record?.pattern !== this.#pattern)) return undefined;
    return candidates[ordinal % candidates.length];
  }
}
