// Several locks as one: taken in one order by everybody, so that two who want the same ones never wait for each other.
import {
  type CallOptions,
  type Client,
  type Compare,
  createDeadlineSignal,
  type Op,
  op,
  type Txn,
  type TxnResult,
} from "../../sdk/index.ts";
import { type OwnershipLostError, RecipeError } from "../errors.ts";
import type { ReleaseResult } from "../internal/ownership/ownership.ts";
import { runOwning } from "../internal/ownership/run-owning.ts";
import { followSignals, Patience, type WaitOptions } from "../internal/waiting.ts";
import type { HeldLock, Lockable } from "./lockable.ts";

type Ops = readonly Op<unknown>[];

/** Several locks that are held together, from {@link acquireAll}. When one is lost, `signal` aborts: all of them count as lost. */
export class HeldLocks implements AsyncDisposable {
  /** In the order in which they were taken. */
  readonly locks: readonly HeldLock[];
  readonly #honest = createDeadlineSignal(() => this.#check());
  readonly #onLost = (): void => this.#check();
  #lost: OwnershipLostError | undefined;

  /** @internal */
  constructor(locks: readonly HeldLock[]) {
    this.locks = locks;
    for (const { signal } of locks) signal.addEventListener("abort", this.#onLost, { once: true });
    this.#check();
  }

  get name(): string {
    return this.locks.map(({ name }) => name).join(", ");
  }

  /** Aborts when the first of them ends, with what that one says. Reading `aborted` looks at the clock first. */
  get signal(): AbortSignal {
    return this.#honest.signal;
  }

  /** Why they are not held together any more, once they are not. */
  get lost(): OwnershipLostError | undefined {
    this.#check();
    return this.#lost;
  }

  /** Throws the {@link OwnershipLostError} if one of them has ended. */
  throwIfLost(): void {
    const { lost } = this;
    if (lost !== undefined) throw lost;
  }

  /** The conditions "they are still ours", for transactions. */
  ifOwner(): readonly Compare[] {
    return this.locks.map((lock) => lock.ifOwner());
  }

  /**
   * Carries a transaction out only while all of them are held. See {@link HeldLock.commit}.
   *
   * @throws {OwnershipLostError} One of them is not held any more; nothing was written.
   */
  async commit<Then extends Ops, Else extends Ops>(
    txn: Txn<Then, Else>,
    options: CallOptions = {},
  ): Promise<TxnResult<Then, Else>> {
    this.throwIfLost();
    const result = await this.#client
      .txn()
      .if(...this.ifOwner())
      .then(txn.asOp())
      .else(...this.locks.map(({ key }) => op.keys(key)))
      .commit(options);
    if (result.succeeded) return result.responses[0];
    for (const [index, lock] of this.locks.entries()) {
      if (result.responses[index]?.[0]?.createRevision !== lock.token) lock.disown();
    }
    this.throwIfLost();
    throw new RecipeError("CONFLICT", `${this.name}: refused although all of them are held`);
  }

  /** Gives all of them up, the last one first. All are tried, whatever becomes of the others. */
  async release(options: Pick<CallOptions, "signal"> = {}): Promise<ReleaseResult> {
    const before = this.lost;
    const outcomes = await Promise.allSettled([...this.locks].reverse().map((lock) => lock.release(options)));
    const failures = outcomes.flatMap((outcome) => (outcome.status === "rejected" ? [outcome.reason as unknown] : []));
    if (failures.length === 1) throw failures[0];
    if (failures.length > 1) throw new AggregateError(failures, `${this.name}: ${failures.map(String).join("; and ")}`);
    if (before !== undefined && before.reason !== "released") return { released: false, lost: before };
    const lost = outcomes.flatMap((outcome) =>
      outcome.status === "fulfilled" && !outcome.value.released ? [outcome.value.lost] : [],
    );
    return lost[0] === undefined ? { released: true } : { released: false, lost: lost[0] };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.release();
  }

  get #client(): Client {
    return this.locks[0]!.session.client;
  }

  #check(): void {
    if (this.#lost !== undefined) return;
    const lost = this.locks.map((lock) => lock.lost).find((loss) => loss !== undefined);
    if (lost === undefined) return;
    this.#lost = lost;
    for (const { signal } of this.locks) signal.removeEventListener("abort", this.#onLost);
    this.#honest.abort(lost);
  }
}

/**
 * Takes several locks, all or none: by name, in one order for everybody, so that two who want the same ones never wait for
 * each other. `timeout` is for all of them together. While it waits for the next it holds the ones before.
 *
 * @throws as {@link Lockable.acquire}; nothing stays held then.
 *
 * @example
 * const [from, to] = [new Mutex(client, "locks/accounts/1"), new Mutex(client, "locks/accounts/2")];
 * await using both = await acquireAll([from, to], { timeout: "5s" });
 * await both.commit(client.txn().then(op.put("accounts/1", "90"), op.put("accounts/2", "110")));
 */
export async function acquireAll(locks: readonly Lockable[], options: WaitOptions = {}): Promise<HeldLocks> {
  const ordered = [...locks].sort((a, b) => (a.name < b.name ? -1 : a.name > b.name ? 1 : 0));
  const twice = ordered.find((lock, index) => lock.name === ordered[index + 1]?.name);
  if (ordered.length === 0) throw new RecipeError("CONFLICT", "locks: expected at least one, found none");
  if (twice !== undefined) {
    throw new RecipeError("CONFLICT", `${twice.name} is asked for twice: the second would wait for the first for ever`);
  }
  const patience = new Patience(ordered.map(({ name }) => name).join(", "), options);
  const held: HeldLock[] = [];
  try {
    for (const lock of ordered) held.push(await acquireNext(lock, held, patience.signal));
    return new HeldLocks(held);
  } catch (error) {
    const isOver = patience.signal.aborted;
    await Promise.allSettled(held.reverse().map((lock) => lock.release()));
    throw isOver && !isUnconfirmed(error) ? patience.error : error;
  } finally {
    patience.dispose();
  }
}

/** Waits for one more. If one of those before is lost meanwhile, there is nothing to wait for any more. */
async function acquireNext(lock: Lockable, held: readonly HeldLock[], given: AbortSignal): Promise<HeldLock> {
  const scope = followSignals(given, ...held.map(({ signal }) => signal));
  try {
    return await lock.acquire({ signal: scope.signal });
  } catch (error) {
    for (const one of held) one.throwIfLost();
    throw error;
  } finally {
    scope.stop();
  }
}

const isUnconfirmed = (error: unknown): boolean => error instanceof RecipeError && error.code === "UNCONFIRMED";

/** As {@link Lockable.runExclusive}, with several locks. */
export const runWithAll = async <T>(
  locks: readonly Lockable[],
  body: (held: HeldLocks) => Promise<T> | T,
  options: WaitOptions = {},
): Promise<T> => runOwning(await acquireAll(locks, options), body);
