// Compares what the recipes tell their callers with the history of the store: rules 1 to 3.
import type { HeldLock } from "../../../../recipes/index.ts";
import { QuorateError } from "../../../../sdk/index.ts";
import type { Change } from "../../linearizability/operation.ts";
import type { Stage } from "./stage.ts";

export type Owned = Pick<HeldLock, "name" | "key" | "token" | "signal" | "session" | "state" | "remainingMs">;

/** One use of a lock, from the acquisition until its callback returns or its holder calls `release`. */
export interface Hold {
  readonly label: string;
  readonly lock: Owned;
  /** The shares of concurrent holders add up to at most 1. */
  readonly share: number;
  readonly isCallback: boolean;
  isActive: boolean;
  /** The latest time that `remainingMs()` has promised. */
  promisedMs: number;
  /** The first deletion of its key. */
  deletion?: { readonly atMs: number; readonly wasActive: boolean; readonly wasAborted: boolean };
}

/** A guarded write, which its value identifies. */
export interface Write {
  readonly holds: readonly Hold[];
  applied: number;
  /** Who has reported that it was not and will not be applied. */
  deniedBy?: string;
}

export const isNotApplied = (error: unknown): boolean =>
  error instanceof QuorateError && error.outcome === "notApplied";

const conflict = (a: Hold, b: Hold): boolean => a.lock.name === b.lock.name && a.share + b.share > 1;

export class Ledger {
  readonly writes = new Map<string, Write>();
  readonly #holds: Hold[] = [];
  readonly #stage: Stage;

  constructor(stage: Stage) {
    this.#stage = stage;
    const { truth } = stage;
    const record = truth.onEvents.bind(truth);
    truth.onEvents = (member, revision, events) => {
      record(member, revision, events);
      for (const change of truth.changes.get(revision)!.changes) this.#onChange(change, revision);
    };
  }

  begin(label: string, lock: Owned, share: number, isCallback: boolean): Hold {
    const stage = this.#stage;
    const hold: Hold = { label, lock, share, isCallback, isActive: true, promisedMs: 0 };
    const details = `${label} holds ${lock.key} with token ${lock.token}`;
    stage.log?.(details);
    const earlier = this.#holds.filter((other) => other.lock.name === lock.name);
    this.#holds.push(hold);
    this.#readPromise(hold);
    stage.check(!earlier.some((other) => other.lock.token === lock.token), "rule 1: a token repeats", details);
    if (lock.signal.aborted) return hold;
    const isOvertaken = earlier.some((other) => conflict(other, hold) && other.lock.token > lock.token);
    stage.check(!isOvertaken, "rule 3: a token decreases", details);
    const stored = stage.truth.keyAt(lock.key, stage.truth.revision);
    stage.check(stored?.lease === lock.session.id, "rule 1: a lock is granted without its key", details);
    const others = earlier.filter((other) => other.isActive && !other.lock.signal.aborted);
    const shares = others.reduce((sum, other) => sum + other.share, share);
    stage.check(shares <= 1, "rule 2: a lock is taken over before its signal aborts", details);
    return hold;
  }

  end(hold: Hold): void {
    this.#stage.log?.(`${hold.label} has finished with ${hold.lock.name}`);
    this.#readPromise(hold);
    hold.isActive = false;
  }

  #readPromise(hold: Hold): void {
    const remainingMs = hold.lock.remainingMs();
    if (remainingMs === 0) return;
    hold.promisedMs = Math.max(hold.promisedMs, this.#stage.nowMs + remainingMs);
    this.#stage.check(!hold.lock.signal.aborted, "rule 3: remainingMs() is positive after a loss", hold.label);
  }

  #onChange({ kind, keyValue: { key, value } }: Change, revision: number): void {
    const stage = this.#stage;
    stage.log?.(`    revision ${revision}: ${kind} ${key} ${value}`);
    if (kind === "delete") {
      for (const hold of this.#holds.filter(({ lock }) => lock.key === key))
        hold.deletion ??= { atMs: stage.nowMs, wasActive: hold.isActive, wasAborted: hold.lock.signal.aborted };
      return;
    }
    const write = this.writes.get(value);
    if (write === undefined) return;
    write.applied++;
    for (const hold of write.holds) {
      const later = this.#holds.slice(this.#holds.indexOf(hold) + 1);
      const isOver = hold.deletion !== undefined || later.some((other) => conflict(hold, other));
      stage.check(!isOver, "rule 1: a guarded write is applied after its lock has passed on", value);
    }
  }

  /** How the lease of a hold had ended when its key was deleted, if it had. */
  leaseEndOf({ lock, deletion }: Hold): "expired" | "revoked" | undefined {
    const end = this.#stage.truth.leaseEnds.get(lock.session.id);
    // The member may delete the keys of a lease in several steps, but takes no time for them.
    return end !== undefined && deletion !== undefined && end.at <= deletion.atMs ? end.kind : undefined;
  }

  /** Checks what is known only once every request has arrived. */
  verify(): void {
    const stage = this.#stage;
    for (const [value, { applied, deniedBy }] of this.writes)
      stage.check(applied === 0 || deniedBy === undefined, "rule 3: notApplied after a write", `${deniedBy}: ${value}`);
    for (const hold of this.#holds) {
      const { label, lock, deletion, isCallback, promisedMs } = hold;
      const end = stage.truth.leaseEnds.get(lock.session.id);
      const isGivenUp = end?.kind === "revoked" && !deletion?.wasActive;
      stage.check(
        end === undefined || isGivenUp || end.at >= promisedMs,
        "rule 3: remainingMs() outlasts the lease",
        label,
      );
      if (!deletion?.wasActive) continue;
      const cause = this.leaseEndOf(hold);
      if (cause === undefined) {
        stage.check(deletion.wasAborted, "rule 1: the key of a held lock is deleted", label);
        stage.check(!deletion.wasAborted || !isCallback, "rule 2: a lock is released under a running callback", label);
      } else {
        stage.check(deletion.wasAborted, "rule 2: a lease ends before the signal aborts", label);
        stage.check(cause === "expired" || !isCallback, "rule 2: a lease is revoked under a running callback", label);
      }
    }
  }
}
