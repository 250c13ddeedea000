// One call of a recipe by a scenario. It records the holds and writes, and checks the result or error.
import type { HeldLock } from "../../../../recipes/index.ts";
import { type CallOptions, op, QuorateError } from "../../../../sdk/index.ts";
import type { Actor } from "./actor.ts";
import { type Injector, watchDelays } from "./injector.ts";
import { type Hold, isNotApplied, type Ledger, type Owned, type Write } from "./ledger.ts";
import type { Stage } from "./stage.ts";

export interface Context {
  readonly stage: Stage;
  readonly ledger: Ledger;
  readonly injector: Injector;
  /** The client whose requests have faults. */
  readonly subject: Actor;
  readonly rival: Actor;
}

type Handle = Pick<HeldLock, "release" | "state"> & (Owned | { readonly locks: readonly Owned[] });
type Work<Lock> = (lock: Lock, call: Call) => unknown;

/** The prefix of all lock names. */
export const lockPrefix = "locks/";
/** How long work continues after its signal has aborted. */
const stopMs = 3000;
const longTimeoutMs = 30_000;

export class Call {
  readonly label: string;
  readonly #context: Context;
  readonly #actor: Actor;
  readonly #share: number;
  readonly #controller = new AbortController();
  readonly #timeoutMs: number;
  readonly #startRevision: number;
  readonly #writes: Write[] = [];
  readonly #pending: Promise<unknown>[] = [];
  #holds: readonly Hold[] = [];

  constructor(context: Context, actor: Actor, { timeoutMs = longTimeoutMs, share = 1 } = {}) {
    this.label = `${actor.name}.${actor.signals.push(this.#controller.signal)}`;
    this.#context = context;
    this.#actor = actor;
    this.#share = share;
    this.#timeoutMs = timeoutMs;
    this.#startRevision = context.stage.truth.revision;
  }

  /** Acquires a handle, works, and releases it. */
  async use<Lock extends Handle>(acquire: (options: CallOptions) => Promise<Lock | undefined>, work?: Work<Lock>) {
    const { stage } = this.#context;
    await this.#track(async (options) => {
      const lock = await acquire(options);
      if (lock === undefined) return this.#checkBusy();
      await this.#hold("locks" in lock ? lock.locks : [lock], false, () => work?.(lock, this));
      await lock.release();
      const isTrue = lock.state === "lost" ? this.#actor.hasLostSession || this.#wasLost : !this.#wasLost;
      stage.check(isTrue, `rule 3: the state after a release is wrongly ${lock.state}`, this.label);
    });
  }

  /** Works in the callback of `run`, which must return the callback's result if it calls it. */
  async run<Lock extends Owned | { readonly locks: readonly Owned[] }>(
    run: (body: (lock: Lock) => Promise<true>, options: CallOptions) => Promise<boolean>,
    work?: Work<Lock>,
  ): Promise<void> {
    const { stage, ledger } = this.#context;
    let hasFinished = false;
    const body = async (lock: Lock): Promise<true> => {
      await this.#hold("locks" in lock ? lock.locks : [lock], true, () => work?.(lock, this));
      hasFinished = !this.#isAborted && !this.#wasLost;
      return true;
    };
    await this.#track(async (options) => {
      try {
        const result = await run(body, options);
        stage.check(result === this.#holds.length > 0, "rule 3: the result is not the callback's", this.label);
        stage.check(!this.#wasLost, "rule 3: a call succeeds although its lock was lost", this.label);
      } catch (error) {
        // A release that finds no key cannot know whether it outlasted the callback.
        const isKeyMissing = this.#holds.some((hold) => ledger.leaseEndOf(hold) !== undefined);
        stage.check(!hasFinished || isKeyMissing, `rule 3: finished work is lost with ${codeOf(error)}`, this.label);
        if (isNotApplied(error)) for (const write of this.#writes) write.deniedBy = `${this.label}: ${error}`;
        throw error;
      }
    });
  }

  /** Makes a guarded write of a new value, and returns whether it has succeeded. It need not be awaited. */
  write(send: (value: string) => Promise<unknown>): Promise<boolean> {
    const { stage, ledger } = this.#context;
    const write: Write = { holds: this.#holds, applied: 0 };
    const value = `write ${this.#writes.push(write)} of ${this.label}`;
    ledger.writes.set(value, write);
    const result = send(value).then(
      () => {
        stage.check(write.applied > 0, "rule 3: a write succeeds without being applied", value);
        return true;
      },
      (error: unknown) => {
        if (isNotApplied(error)) write.deniedBy = String(error);
        // The release may overtake a write that was not awaited.
        if (codeOf(error) !== "LOCK_LOST" || this.#holds.every(({ isActive }) => isActive)) this.#checkCause(error);
        return false;
      },
    );
    this.#pending.push(result);
    return result;
  }

  commit(lock: Pick<HeldLock, "commit">): Promise<boolean> {
    return this.write((value) => lock.commit(this.#actor.client.txn().then(op.put("data", value))));
  }

  get #isAborted(): boolean {
    return this.#holds.some(({ lock }) => lock.signal.aborted);
  }

  get #wasLost(): boolean {
    return this.#holds.some(({ deletion }) => deletion?.wasActive);
  }

  async #hold(locks: readonly Owned[], isCallback: boolean, work: () => unknown): Promise<void> {
    const { stage, ledger, injector, subject } = this.#context;
    this.#actor.waiters.delete(this.#controller);
    for (const { session } of locks) this.#actor.sessions.add(session);
    this.#holds = locks.map((lock) => ledger.begin(this.label, lock, this.#share, isCallback));
    try {
      const { arrivals } = injector;
      await injector.step();
      // Gives the others time to act on what has arrived.
      if (injector.arrivals > arrivals) await stage.sleep(5);
      await work();
    } finally {
      while (this.#actor === subject && injector.outages.includes("deadline")) await stage.sleep(500);
      if (this.#isAborted) await stage.sleep(stopMs);
      for (const hold of this.#holds) ledger.end(hold);
    }
  }

  async #track(call: (options: CallOptions) => Promise<void>): Promise<void> {
    const { stage } = this.#context;
    const actor = this.#actor;
    stage.log?.(`${this.label} starts`);
    actor.waiters.set(this.#controller, stage.nowMs + this.#timeoutMs);
    try {
      await call({ signal: this.#controller.signal, timeout: this.#timeoutMs });
      stage.log?.(`${this.label} resolves`);
    } catch (error) {
      this.#checkCause(error);
      if (this.#holds.length === 0 && isNotApplied(error)) this.#checkNoKey(error);
    }
    actor.waiters.delete(this.#controller);
    await Promise.all(this.#pending);
  }

  /** No other client deletes a key or a lease, so each error must follow from an injected fault. */
  #checkCause(error: unknown): void {
    const { stage, injector } = this.#context;
    stage.log?.(`${this.label} gets ${codeOf(error)}, ${(error as QuorateError).outcome}: ${error}`);
    // A waiter that times out after a brief delay of its watch has missed a release.
    const faults = injector.injected.filter((kind) => this.#timeoutMs < longTimeoutMs || !watchDelays.includes(kind));
    const hasFault = faults.length > 0 || injector.shouldLose !== undefined;
    const { hasLostSession } = this.#actor;
    const isExplained: Record<string, boolean> = {
      ABORTED: this.#controller.signal.aborted,
      PERMISSION_DENIED: injector.injected.includes("denied"),
      ...{ TIMEOUT: hasFault, INDETERMINATE: hasFault, UNAVAILABLE: hasFault },
      ...{ SESSION_LOST: hasLostSession, LOCK_LOST: hasLostSession, LEADERSHIP_LOST: hasLostSession },
    };
    const code = codeOf(error);
    stage.check(
      isExplained[code] === true,
      `rule 1: a call ends with ${code} for no reason`,
      `${this.label}: ${error}`,
    );
  }

  #checkNoKey(error: unknown): void {
    const { stage, injector } = this.#context;
    // The key may be that of another call, even one that has ended, or a late one that the guard is about to remove.
    if (this.#actor.signals.length > 1 || injector.arrivals > 0) return;
    const leaseId = this.#actor.currentSession()?.id;
    const isLeft = stage.truth
      .live()
      .some(
        ({ key, lease, createRevision }) =>
          key.startsWith(lockPrefix) && lease === leaseId && createRevision > this.#startRevision,
      );
    stage.check(!isLeft, "rule 3: notApplied although the call's key exists", `${this.label}: ${error}`);
  }

  /** An earlier call counts as a contender, because its cleanup may continue in the background. */
  #checkBusy(): void {
    const { stage, subject, rival } = this.#context;
    const isContended = subject.signals.length + rival.signals.length > 1;
    stage.check(isContended, "rule 3: tryAcquire finds a free lock busy", this.label);
  }
}

const codeOf = (error: unknown): string => (error instanceof QuorateError ? error.code : (error as Error).name);
