// Work that is done once and for all in a cluster, such as a migration.
//   <name>   JSON: who did it and when. While it is there, nobody does it again
import { type Client, compare, type Op, op, type Txn } from "../../sdk/index.ts";
import { RecipeError } from "../errors.ts";
import { describeHolder, lenientText } from "../internal/ownership/contenders.ts";
import { runOwning } from "../internal/ownership/run-owning.ts";
import {
  mayPass,
  pauseMs,
  silenceOf,
  sleep,
  untilRead,
  type WaitOptions,
  waitForCluster,
} from "../internal/waiting.ts";
import type { HeldLock } from "../lock/lockable.ts";
import { Mutex, type MutexOptions } from "../lock/mutex.ts";

type AnyTxn = Txn<readonly Op<unknown>[], readonly Op<unknown>[]>;

/** What a body is given. */
export interface OnceContext {
  /** Aborts when another instance may begin. */
  readonly signal: AbortSignal;
  readonly lock: HeldLock;
  /**
   * Writes the last changes and the mark that the work is done in one transaction: both are there, or neither. For work that is
   * all in this store nothing can then happen twice. Once it has resolved there is nothing more to finish.
   */
  readonly finish: (txn: AnyTxn) => Promise<void>;
}

/**
 * Runs `body` if nobody in the cluster has yet; the others wait until it is done. When the body throws, the call rejects and
 * the next instance tries; when an instance dies at it, the next one does.
 *
 * So the work is finished once, and may have been begun more often: what it does outside of this store has to stand that.
 *
 * @returns Whether it was done here.
 * @throws {LockLostError} The work took so long, or the network was away so long, that another instance may have begun.
 *
 * @example
 * await once(client, "migrations/2026-12-orders", async ({ finish }) => {
 *   const { items } = await client.kv.list({ prefix: "order/" });
 *   await finish(client.txn().then(...items.map(({ key, value }) => op.put(`orders/${key.slice(6)}`, value))));
 * });
 */
export async function once(
  client: Client,
  name: string,
  body: (context: OnceContext) => unknown,
  options: MutexOptions & WaitOptions = {},
): Promise<boolean> {
  const { session, label, ...waitOptions } = options;
  if (await isDone(client, name, waitOptions)) return false;
  const lock = await new Mutex(client, name, { session, label }).acquire(waitOptions);
  return runOwning(lock, async () => {
    const { signal } = lock;
    if (await isDone(client, name, { signal })) return false;
    let isFinished = false;
    const finish = async (txn: AnyTxn): Promise<void> => {
      if (isFinished) throw new RecipeError("CONFLICT", `${name} is finished already; nothing was written`);
      await commitOnce(client, name, lock, txn, describeHolder(label));
      isFinished = true;
    };
    await body({ signal, lock, finish });
    if (!isFinished) await finish(client.txn());
    return true;
  });
}

const isDone = (client: Client, name: string, options: WaitOptions): Promise<boolean> =>
  waitForCluster(
    name,
    options,
    silenceOf(client),
    async (patience) => (await untilRead(patience, (signal) => client.kv.keys(name, { signal }))).length > 0,
  );

/** Commits under the lock. Where the answer is lost, the mark tells what became of it. */
async function commitOnce(client: Client, name: string, lock: HeldLock, txn: AnyTxn, mark: string): Promise<void> {
  const guarded = client
    .txn()
    .if(lock.ifOwner(), compare(name).missing())
    .then(txn.then(op.put(name, mark)).asOp())
    .else(op.get(name, { codec: lenientText }));
  for (let attempt = 1; ; attempt++) {
    lock.throwIfLost();
    try {
      const result = await guarded.commit({ signal: lock.signal });
      if (result.succeeded) {
        if (result.responses[0].succeeded) return;
        throw new RecipeError(
          "CONFLICT",
          `${name}: a condition of the last transaction does not hold; nothing was written`,
        );
      }
      // The mark is there already, and it is ours: an earlier try made it.
      if (result.responses[0]?.value === mark) return;
      throw lock.disown();
    } catch (error) {
      if (!mayPass(error)) throw error;
      await sleep(pauseMs(attempt), lock.signal);
    }
  }
}
