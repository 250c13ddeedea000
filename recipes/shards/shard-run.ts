// One call of the task, under one token.

import { onAbort } from "../../lib/async/abort.ts";
import { createDeadlineSignal } from "../../sdk/for-recipes.ts";
import {
  type CallOptions,
  compare,
  type ErrorDetails,
  type KeyInfo,
  type Op,
  QuorateError,
  type Txn,
} from "../../sdk/index.ts";
import { brand } from "../../sdk/internal/copies.ts";
import type { Warn } from "../../sdk/internal/warn.ts";
import { type OwnershipDiagnostics, ownershipChannel } from "../diagnostics.ts";
import { OwnershipLostError, type OwnershipLostReason } from "../errors.ts";
import { Condition } from "../internal/condition.ts";
import { runCallback } from "../internal/run-callback.ts";
import { commitGuarded } from "../ownership/guarded-commit.ts";
import type { Ownership } from "../ownership/ownership.ts";
import type { Session } from "../session/session.ts";
import { shardKey } from "./layout.ts";

/**
 * The argument of the task passed to {@link startShards}. Its properties can be destructured.
 *
 * @typeParam State What the task hands over to the callbacks of {@link Shards.runLocal}.
 *
 * @experimental
 */
export interface ShardContext<State = void> {
  /** The shard's ID. With a fixed count, it is a decimal number from `"0"`. */
  readonly id: string;
  /** Fencing token. It increases with every task of this shard, including a restart in the same process. */
  readonly token: bigint;
  /**
   * Aborts when the task must return. After a {@link ShardStopError}, the task owns the shard until it has returned. After
   * an {@link OwnershipLostError}, another member may already run it. Reading `aborted` checks the session deadline first.
   */
  readonly signal: AbortSignal;
  /**
   * Commits a transaction only if this task still owns the shard, which the server checks.
   *
   * @throws {OwnershipLostError} The shard was lost, or the task has returned; nothing was written.
   */
  readonly commit: Ownership["commit"];
  /**
   * Declares the task ready: from now on, {@link Shards.runLocal} calls its callbacks, with `state`. Resolves when `signal`
   * has aborted and those callbacks have settled, so a checkpoint that follows includes their work.
   *
   * @throws {QuorateError} `FAILED_PRECONDITION` if this task has called it before.
   */
  serveUntilAborted(this: void, state: State): Promise<void>;
}

/**
 * The abort reason of a task that still owns its shard, and can commit a last checkpoint. Its code is `ABORTED`.
 *
 * @experimental
 */
export class ShardStopError extends QuorateError {
  static {
    brand(ShardStopError, "ShardStopError");
  }

  override readonly name = "ShardStopError";
  /**
   * - `moving`: another member takes over.
   * - `removed`: the shard no longer exists.
   * - `closing`: this member is leaving.
   * - `restarting`: the task has ended by itself, so the callbacks of {@link Shards.runLocal} must end too.
   */
  readonly reason: "moving" | "removed" | "closing" | "restarting";

  constructor(subject: string, reason: ShardStopError["reason"], details: ErrorDetails = {}) {
    super("ABORTED", `shard ${subject} ${reason === "removed" ? "was" : "is"} ${reason}`, details);
    this.reason = reason;
  }
}

interface RunListeners {
  readonly warn: Warn;
  readonly onStuck: () => void;
  readonly onFailure: (error: unknown) => void;
}

export class ShardRun<State = unknown> {
  readonly context: ShardContext<State>;
  readonly key: string;
  readonly session: Session;
  readonly label: string;
  /** Whether the task has ignored its signal for long enough to be reported. */
  isStuck = false;
  /** What the task has handed over, once it is ready. */
  ready: { readonly state: State } | undefined;
  /** Notified when the task is ready, and when its signal aborts. */
  readonly #changed = new Condition();
  readonly #subject: string;
  readonly #startMs: number;
  readonly #stopping = createDeadlineSignal(() => this.#check());
  readonly #callbacks = new Set<Promise<unknown>>();
  #lost: OwnershipLostError | undefined;

  constructor(session: Session, name: string, id: string, token: bigint) {
    this.key = shardKey(name, "owners", id);
    this.session = session;
    this.#subject = `${name}/${id}`;
    this.label = `shard ${this.#subject}`;
    this.#startMs = session.client.clock.nowMs();
    this.context = {
      id,
      token,
      signal: this.#stopping.signal,
      commit: (txn, options) => this.#commit(txn, options),
      serveUntilAborted: (state) => this.#serveUntilAborted(state),
    };
    onAbort(this.context.signal, () => this.#changed.notifyAll());
  }

  /**
   * Runs `task` such that closing the session, the client or the service waits for it.
   *
   * @throws {ClosedError} The client or the service is closing. `task` was not called.
   */
  async run(task: (shard: ShardContext<State>) => unknown, { warn, onStuck, onFailure }: RunListeners): Promise<void> {
    const { client, id: leaseId, ended } = this.session;
    const { signal } = this.context;
    const { label } = this;
    const callback = { label, leaseId, isLeadership: true, isJob: true, interrupt: () => this.stop("closing") };
    const guard = client.work.guard(callback);
    const runTask = async (): Promise<void> => {
      this.#publish("held");
      const stopChecking = onAbort(ended, () => this.#check());
      await runCallback(() => task(this.context), {
        clock: client.clock,
        kind: "shard",
        name: this.#subject,
        subject: label,
        timeoutMs: Number.POSITIVE_INFINITY,
        slowMs: Number.POSITIVE_INFINITY,
        stuckEffect: "Unless it has lost the shard, that cannot move or restart",
        warn,
        onStop: (listener) => onAbort(signal, listener),
        abortReasons: () => (signal.aborted ? [signal.reason, this.#lost] : []),
        onStuck: () => {
          this.isStuck = true;
          onStuck();
          return false;
        },
        onSettled: async (settled) => {
          try {
            if (settled.status === "failed") onFailure(settled.error);
          } finally {
            this.stop("restarting");
            await Promise.allSettled(this.#callbacks);
            stopChecking();
            this.#end("released");
          }
        },
      });
    };
    await guard.enter(runTask).finally(guard.end);
  }

  /** Resolves when the task is ready, or its signal or `limit` has aborted. */
  untilReady(limit: AbortSignal): Promise<void> {
    return this.#changed.until(() => this.ready !== undefined || this.context.signal.aborted || limit.aborted, limit);
  }

  /** Runs `callback` as part of the task, if that is ready and its signal has not aborted. Returns whether it did. */
  async join(callback: (state: State, shard: ShardContext<State>) => unknown): Promise<boolean> {
    const { ready, context, session } = this;
    if (ready === undefined || context.signal.aborted) return false;
    const running = session.client.work.within(this.label, () => callback(ready.state, context), session.id);
    this.#callbacks.add(running);
    await running.finally(() => this.#callbacks.delete(running));
    return true;
  }

  /** Asks the task to return. It keeps the shard until then. */
  stop(reason: ShardStopError["reason"]): void {
    if (!this.context.signal.aborted) this.#stopping.abort(new ShardStopError(this.#subject, reason));
  }

  ifOwner() {
    return compare(this.key).modRevision("==", this.context.token);
  }

  isOwnKey(stored: Pick<KeyInfo, "modRevision"> | undefined): boolean {
    return stored?.modRevision === this.context.token;
  }

  /** Ends the ownership, because the key is gone or was overwritten. */
  markNotFound(): OwnershipLostError {
    this.#check();
    if (this.#lost === undefined) void this.session.verifyLease();
    return this.#end("deleted");
  }

  async #serveUntilAborted(state: State): Promise<void> {
    if (this.ready !== undefined) {
      const text = `failed to serve ${this.label}: its task is serving already; call serveUntilAborted once`;
      throw new QuorateError("FAILED_PRECONDITION", text);
    }
    this.ready = { state };
    this.#changed.notifyAll();
    await this.#changed.until(() => this.context.signal.aborted, undefined);
    await Promise.allSettled(this.#callbacks);
  }

  async #commit<Then extends readonly Op<unknown>[], Else extends readonly Op<unknown>[]>(
    txn: Txn<Then, Else>,
    options: CallOptions = {},
  ) {
    this.#check();
    if (this.#lost !== undefined) throw this.#lost;
    return commitGuarded(this.session.client, [this], txn, options);
  }

  #check(): void {
    if (this.session.lost !== undefined) this.#end("session", this.session.lost);
  }

  #end(reason: OwnershipLostReason, cause?: unknown): OwnershipLostError {
    if (this.#lost !== undefined) return this.#lost;
    this.#lost = new OwnershipLostError("shard", this.#subject, this.context.token, reason, { cause });
    this.#stopping.abort(this.#lost);
    this.#publish(reason === "released" ? "released" : "lost");
    return this.#lost;
  }

  #publish(event: OwnershipDiagnostics["event"]): void {
    const durationMs = this.session.client.clock.nowMs() - this.#startMs;
    const { token } = this.context;
    ownershipChannel.publish({ kind: "shard", event, name: this.#subject, token, durationMs, error: this.#lost });
  }
}
