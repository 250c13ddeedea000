// Runs a task, such as a migration, to completion once per cluster.
//   <name>   completion marker: JSON with the host, process and time. The task is skipped while it exists.

import { onAbort } from "../../lib/async/abort.ts";
import {
  type CallOptions,
  type Client,
  compare,
  type Duration,
  type Op,
  op,
  QuorateError,
  type Txn,
} from "../../sdk/index.ts";
import { checkOptions, checkType, sessionOptionNames } from "../../sdk/internal/options.ts";
import { checkSameVersion } from "../../sdk/internal/same-version.ts";
import { ttlToMs } from "../../sdk/internal/ttl.ts";
import { warnFor } from "../../sdk/internal/warn.ts";
import { isUnconfirmed, withUnknownOutcome } from "../errors.ts";
import { keepTrying } from "../internal/background.ts";
import { checkClient } from "../internal/check-client.ts";
import { noteUse } from "../internal/denial-advice.ts";
import { runCallback } from "../internal/run-callback.ts";
import { toRunTimeoutMs } from "../internal/run-monitor.ts";
import {
  cleanupTimeoutMs,
  hasZeroTimeout,
  isRetryable,
  pendingWriteError,
  readFromCluster,
  startTimeout,
} from "../internal/waiting.ts";
import type { HeldLock } from "../lock/lockable.ts";
import { type LockOptions, Mutex } from "../lock/mutex.ts";
import { describeHolder, lenientText } from "../ownership/contenders.ts";
import { rejectElseWrites } from "../ownership/guarded-commit.ts";
import { releaseAfter, runOwning } from "../ownership/run-owning.ts";
import { Session } from "../session/session.ts";
import type { SessionInit } from "../session/session-source.ts";

/**
 * Runs `body` unless it has already completed in this cluster. Concurrent callers wait for the one that is running it.
 * If `body` throws or its process crashes, the next caller runs it.
 *
 * The task completes once but may start several times, so its effects outside the store must be idempotent.
 * Unless `session` sets a TTL, the lock has one of at least 60 s, and survives a task that blocks for up to 25 s.
 *
 * @returns Whether this call ran the task.
 * @throws {OwnershipLostError} The lock was lost while the task was running, so another instance may have started it.
 * @throws {TimeoutError} `timeout` elapsed before the lock was acquired. By default the call waits 30 s for the
 *   cluster, and without limit for an instance that is running the task. Also if the task exceeded `runTimeout`
 *   and stopped without calling `done`; `outcome` is then `unknown`.
 *
 * @example
 * await runOnce(client, "migrations/2026-12-orders", async ({ done }) => {
 *   const { items } = await client.kv.list({ prefix: "order/" });
 *   await done(client.txn().then(...items.map(({ key, value }) => op.put(`orders/${key.slice(6)}`, value))));
 * });
 */
export async function runOnce(
  client: Client,
  name: string,
  body: (context: {
    /**
     * Aborts when the lock is lost and another instance may start the task, when `runTimeout` elapses, or when a shutdown
     * tells the task to stop. A task that uses the signal may then return early, so it counts as completed only if it
     * calls `done`.
     */
    readonly signal: AbortSignal;
    /** The lock held while the task runs. Use it to guard intermediate writes. */
    readonly lock: HeldLock;
    /**
     * Commits `txn` atomically with the completion marker. A task whose effects are all in `txn` therefore takes effect
     * exactly once. May be called at most once; if it is not called, the marker is written when the task returns.
     *
     * @throws {InvalidArgumentError} `txn` writes in its `else` branch.
     * @throws {QuorateError} `CONFLICT` if a condition of `txn` failed; nothing was written.
     */
    readonly done: (txn: Txn<readonly Op<unknown>[], readonly Op<unknown>[]>) => Promise<void>;
  }) => unknown,
  options: LockOptions &
    CallOptions & {
      /**
       * Time limit of the task. When it elapses, the task's signal aborts. The lock is held until the task returns.
       * Default: no limit; a task that takes 5 minutes is reported as the warning `QuorateJobWarning`.
       */
      readonly runTimeout?: Duration;
    } = {},
): Promise<boolean> {
  checkClient(client);
  checkOptions(options, ["session", "label", "runTimeout", "signal", "timeout"], "runOnce");
  const { session, label, runTimeout, ...waitOptions } = options;
  checkType(body, "function", "callback");
  const mutex = new Mutex(client, name, { session: withLongTtl(client, session), label });
  noteUse(client, "run-once", name);
  const timeoutMs = toRunTimeoutMs(runTimeout);
  const remaining = startTimeout(client.clock, waitOptions);
  const readOptions = hasZeroTimeout(waitOptions) ? { ...waitOptions, timeout: cleanupTimeoutMs } : waitOptions;
  if (await isDone(client, name, readOptions)) return false;
  const lock = await mutex.acquireForRecipe(remaining());
  const runTask = async (): Promise<boolean> => {
    try {
      if (await isDone(client, name, { signal: lock.endSignal })) return false;
    } catch (error) {
      throw await releaseAfter(error, [lock]);
    }
    let isFinished = false;
    const done = async (txn: Txn<readonly Op<unknown>[], readonly Op<unknown>[]>): Promise<void> => {
      if (isFinished)
        throw new QuorateError(
          "FAILED_PRECONDITION",
          `failed to finish ${name}: already finished; nothing was written`,
        );
      rejectElseWrites(txn);
      await commitOnce(client, name, lock, txn, describeHolder(client, label));
      isFinished = true;
    };
    const context = {
      get signal() {
        return lock.signal;
      },
      lock,
      done,
    };
    const { settled } = await runCallback(() => body(context), {
      clock: client.clock,
      kind: "once",
      name,
      subject: `task ${name}`,
      timeoutMs,
      abort: (error) => lock.interrupt(error),
      warn: warnFor(client, "QuorateJobWarning"),
      onStop: (listener) => onAbort(lock.endSignal, listener),
    });
    if (settled !== undefined && settled.status !== "returned") throw settled.error;
    if (isFinished) return true;
    lock.throwIfToldToStop();
    await done(client.txn());
    return true;
  };
  let hasRun: boolean | undefined;
  try {
    return await runOwning([lock], async () => (hasRun = await runTask()));
  } catch (error) {
    // The marker proves the result, even if the lock was lost afterwards.
    if (hasRun === undefined) throw error;
    return hasRun;
  }
}

/** Migrations often block the event loop. This is the longest TTL that a restore waits for (`--max-session-ttl`). */
const defaultTtl = "60s";

function withLongTtl(client: Client, session: SessionInit = {}): SessionInit {
  checkSameVersion(session, "session");
  if (session instanceof Session) return session;
  checkOptions(session, sessionOptionNames, "session");
  const { ttl } = client.sessionOptions;
  const isLongEnough = ttl !== undefined && ttlToMs(ttl) >= ttlToMs(defaultTtl);
  return session.ttl !== undefined || isLongEnough ? session : { ...session, ttl: defaultTtl };
}

const isDone = async (client: Client, name: string, options: CallOptions): Promise<boolean> =>
  (await readFromCluster(client, name, options, (signal) => client.kv.keys(name, { signal }))).length > 0;

/**
 * Commits `txn` and the marker under the lock. After a lost response, the marker's value shows whether it was applied.
 */
async function commitOnce(
  client: Client,
  name: string,
  lock: HeldLock,
  txn: Txn<readonly Op<unknown>[], readonly Op<unknown>[]>,
  mark: string,
): Promise<void> {
  const guarded = client
    .txn()
    .if(lock.ifOwner(), compare(name).missing())
    .then(txn.then(op.put(name, mark)).asOp())
    .else(op.get(name, { codec: lenientText }));
  const signal = lock.endSignal;
  const commit = () => {
    lock.throwIfLost();
    return guarded.commit({ signal });
  };
  const warn = warnFor(client, "QuorateJobWarning");
  let isUnanswered = false;
  const shouldRetry = (error: unknown): boolean => {
    isUnanswered ||= isUnconfirmed(error);
    return isRetryable(error);
  };
  const retries = { action: `finish ${name}`, warn, signal, shouldRetry, ref: true };
  const result = await keepTrying(client, commit, retries).catch((error) => {
    if (!isUnanswered) throw lock.lost ?? error;
    throw lock.lost === undefined ? pendingWriteError(error) : withUnknownOutcome(lock.lost);
  });
  if (result.succeeded && !result.responses[0].succeeded) {
    throw new QuorateError("CONFLICT", `failed to finish ${name}: a transaction condition failed; nothing was written`);
  }
  // If the marker is ours, an earlier attempt succeeded.
  if (!result.succeeded && result.responses[0]?.value !== mark) throw lock.markNotFound();
}
