// Starts and stops the tasks of one process, and decides which keys it claims and releases. Invariants:
// - A task starts only when the view shows its owner key. The response to a claim may be lost, or arrive before a late one.
// - A token is spent by the first task that uses it, or when its release is planned. No task starts with a spent token.
// - An owner key is released or rewritten only while no task uses it.
// - The pool outlives sessions, so a shard that this process claims again waits for its previous task.

import { onAbort } from "../../lib/async/abort.ts";
import { backoffMs } from "../../lib/time/backoff.ts";
import type { Client } from "../../sdk/index.ts";
import type { Warn } from "../../sdk/internal/warn.ts";
import { maxRestartDelayMs } from "../jobs/singleton.ts";
import { assign } from "./assignment.ts";
import type { ShardState } from "./layout.ts";
import type { Member, Plan } from "./member.ts";
import { Probation } from "./probation.ts";
import { ShardRun } from "./shard-run.ts";
import { type ShardHealth, StandAside } from "./stand-aside.ts";

interface PoolOptions<State> {
  readonly restartDelayMs: number;
  readonly rebalanceDelayMs: number;
  readonly startsPerSecond: number;
  /** Calls the task, and resolves with whether it has failed. Never rejects. */
  readonly execute: (run: ShardRun<State>) => Promise<boolean>;
  /** Called when a task has returned. */
  readonly onReturn: () => void;
  readonly warn: Warn;
}

/** A shard that this process owns. */
interface Slot extends ShardHealth {
  readonly id: string;
  token: bigint;
  spentToken: bigint;
  failures: number;
  slowestFailureMs: number;
  startMs: number | undefined;
  restartAtMs: number;
}

const newSlot = { token: 0n, spentToken: 0n, failures: 0, slowestFailureMs: 0, startMs: undefined, restartAtMs: 0 };

/** The starts of this period may happen at once. */
const burstMs = 1000;
/** A member that keeps joining and leaving postpones a move by at most this many times `rebalanceDelay`. */
const maxRebalanceDelays = 6;
const maxReportedStuck = 10;

export class TaskPool<State> {
  /** The tasks that have not returned, by shard ID. */
  readonly runs = new Map<string, ShardRun<State>>();
  /** When the last plan must be made again, even if nothing changes. */
  replanAtMs = Number.POSITIVE_INFINITY;
  readonly #client: Client;
  readonly #name: string;
  readonly #keys: ShardState;
  readonly #options: PoolOptions<State>;
  readonly #standAside: StandAside;
  readonly #probation: Probation;
  readonly #slots = new Map<string, Slot>();
  #members = "";
  #membersChangedMs = 0;
  /** Since when this member has run more tasks than its quota. */
  #aboveQuotaSinceMs: number | undefined;
  /** Until when earlier starts and moves have used up the rate. */
  #pacedUntilMs = Number.NEGATIVE_INFINITY;

  constructor(client: Client, name: string, keys: ShardState, options: PoolOptions<State>) {
    this.#client = client;
    this.#name = name;
    this.#keys = keys;
    this.#options = options;
    this.#probation = new Probation(
      () => client.clock.nowMs(),
      (atMs) => this.#isDue(atMs),
    );
    this.#standAside = new StandAside({
      name,
      maxRebalanceDelayMs: maxRebalanceDelays * options.rebalanceDelayMs,
      nowMs: () => client.clock.nowMs(),
      isDue: (atMs) => this.#isDue(atMs),
      warn: options.warn,
    });
  }

  /** Starts and stops the tasks that are due, and returns the writes that the view calls for. */
  plan(member: Member, isLeaving: boolean): Plan {
    this.replanAtMs = Number.POSITIVE_INFINITY;
    this.#followView(member);
    const { ids } = this.#keys;
    const { quota, claims, sendersPerReceiver, isComplete } = assign(this.#keys, member.id);
    const slots = [...this.#slots.values()];
    const isWanted = ({ id }: Slot): boolean => !isLeaving && ids.has(id);
    // A task that is stopping counts as moved, or more and more would be stopped while it returns.
    const active = slots.flatMap(({ id }) => this.runs.get(id) ?? []).filter(({ context }) => !context.signal.aborted);
    const unused = slots.filter(({ id, token }) => this.runs.get(id)?.context.token !== token);
    // A shard without a task moves at once, because that interrupts nothing. A member whose key was deleted joins again.
    const room = member.entry === undefined ? Number.POSITIVE_INFINITY : Math.max(0, quota - active.length);
    const kept = new Set(unused.filter(isWanted).sort(bySpent).slice(0, room));
    const released = unused.filter((slot) => !kept.has(slot));
    for (const slot of released) slot.spentToken = slot.token;
    const isSending = this.#isRebalanceDue(member.entry !== undefined && active.length > quota);
    // A full store accepts releases but no claims, so tasks are stopped only once the put of `isSending` has succeeded,
    // and only while the earlier releases are being claimed.
    for (const run of isSending && member.entry?.isSending && isComplete ? active.slice(quota) : []) {
      // Together, the senders stop tasks as fast as the receivers start them.
      if (this.#takeTurn(sendersPerReceiver)) run.stop("moving");
    }
    const spent = [...kept].filter(({ token, spentToken }) => token === spentToken);
    const ready = [...kept].filter((slot) => slot.token !== slot.spentToken && !this.runs.has(slot.id));
    // The longest wait comes first, so that frequent restarts starve no shard.
    for (const slot of ready.sort((a, b) => a.restartAtMs - b.restartAtMs)) {
      if (member.session.lost !== undefined || !this.#isDue(slot.restartAtMs) || !this.#takeTurn(1)) break;
      void this.#run(slot, member);
    }
    const stuck = [...this.runs].filter(([, { isStuck }]) => isStuck).map(([id]) => id);
    const { isAside, isFailing } = this.#standAside.update(
      slots.filter(isWanted),
      quota,
      member.substitute !== undefined,
    );
    const isBlocked = isAside || this.runs.values().some(({ session }) => session !== member.session);
    const probation = this.#probation.update(member.entry, this.#keys.earlyCrashes);
    return {
      isLeaving,
      status: { stuck: stuck.slice(0, maxReportedStuck), isSending, isBlocked, isFailing, ...probation },
      claims,
      releases: released.map(({ id, token }) => [id, token]),
      rewrites: spent.map(({ id, token, failures }) => [id, token, failures]),
    };
  }

  /** The number of owner keys of this process in the view of the last plan. */
  get ownedCount(): number {
    return this.#slots.size;
  }

  #isRebalanceDue(isAboveQuota: boolean): boolean {
    this.#aboveQuotaSinceMs = isAboveQuota ? (this.#aboveQuotaSinceMs ?? this.#client.clock.nowMs()) : undefined;
    if (this.#aboveQuotaSinceMs === undefined) return false;
    const delayMs = this.#options.rebalanceDelayMs;
    return this.#isDue(
      Math.min(this.#membersChangedMs + delayMs, this.#aboveQuotaSinceMs + maxRebalanceDelays * delayMs),
    );
  }

  #followView(member: Member): void {
    const { ids, members, owners } = this.#keys;
    for (const [id, run] of this.runs) {
      if (!run.isOwnKey(owners.get(id))) run.markNotFound();
      else if (!ids.has(id)) run.stop("removed");
    }
    for (const id of this.#slots.keys()) {
      const owner = owners.get(id);
      if (owner === undefined || !member.owns(owner)) this.#slots.delete(id);
    }
    for (const [id, owner] of owners) {
      if (!member.owns(owner)) continue;
      this.#slots.getOrInsertComputed(id, () => ({ id, ...newSlot })).token = owner.modRevision;
    }
    // A removal changes the quotas too, and an addition often follows it.
    const current = String([ids.size, ...members.keys()]);
    if (current !== this.#members) this.#membersChangedMs = this.#client.clock.nowMs();
    this.#members = current;
  }

  async #run(slot: Slot, { session }: Member): Promise<void> {
    const { clock, random } = this.#client;
    const run = new ShardRun<State>(session, this.#name, slot.id, slot.token);
    const startMs = clock.nowMs();
    slot.startMs = startMs;
    // The signal also aborts when the task ends by itself. Its callbacks may run on, which must not count.
    onAbort(run.context.signal, () => {
      const durationMs = clock.nowMs() - startMs;
      // A task that has outlasted the longest delay was healthy, so its failure starts a new backoff.
      const wasHealthy = durationMs > maxRestartDelayMs;
      if (wasHealthy) this.#standAside.resetBackoff();
      if (wasHealthy || run.context.signal.reason.reason !== "restarting") slot.failures = 0;
      slot.slowestFailureMs = slot.failures === 0 ? 0 : Math.max(slot.slowestFailureMs, durationMs);
      slot.startMs = undefined;
    });
    slot.spentToken = slot.token;
    this.runs.set(slot.id, run);
    const hasFailed = await this.#options.execute(run);
    this.runs.delete(slot.id);
    slot.failures = hasFailed ? slot.failures + 1 : 0;
    const initialMs = this.#options.restartDelayMs;
    const backoff = { initialMs, maxMs: Math.max(initialMs, maxRestartDelayMs) };
    slot.restartAtMs = clock.nowMs() + backoffMs(backoff, Math.max(1, slot.failures), random);
    this.#options.onReturn();
  }

  #takeTurn(cost: number): boolean {
    if (!this.#isDue(this.#pacedUntilMs)) return false;
    const intervalMs = 1000 / this.#options.startsPerSecond;
    const fromMs = Math.max(this.#pacedUntilMs, this.#client.clock.nowMs() - burstMs + intervalMs);
    this.#pacedUntilMs = fromMs + cost * intervalMs;
    return true;
  }

  #isDue(atMs: number): boolean {
    if (atMs <= this.#client.clock.nowMs()) return true;
    this.replanAtMs = Math.min(this.replanAtMs, atMs);
    return false;
  }
}

/** Shards whose tasks have returned are released first, because they were probably stopped for that. */
const bySpent = (a: Slot, b: Slot): number => Number(a.token === a.spentToken) - Number(b.token === b.spentToken);
