// A factory for programs that lock many named resources, such as orders or files.

import type { CallOptions, Client } from "../../sdk/index.ts";
import { checkOptions } from "../../sdk/internal/options.ts";
import type { HeldLock } from "./lockable.ts";
import { acquireLocks, type HeldLocks } from "./multi-lock.ts";
import { type LockInspection, Mutex, type MutexOptions } from "./mutex.ts";

/** Options of {@link Locks}. */
export interface LocksOptions extends MutexOptions {
  /** Prepended to every lock name. Default: `""`. */
  readonly prefix?: string;
}

/**
 * A factory for mutexes under a common prefix. Each method is that of {@link Mutex} with the name as first argument.
 *
 * @example
 * const locks = new Locks(client, { prefix: "locks/" });
 * await using lock = await locks.acquire("orders/42", { timeout: "5s" });
 * await lock.commit(client.txn().then(op.put("orders/42/state", "shipped")));
 */
export class Locks {
  readonly #client: Client;
  readonly #options: LocksOptions;

  constructor(client: Client, options: LocksOptions = {}) {
    checkOptions(options, ["prefix", "session", "label"], "Locks");
    this.#client = client;
    this.#options = options;
  }

  /** Returns the mutex named `prefix + name`. */
  mutex(name: string, options: Pick<MutexOptions, "label"> = {}): Mutex {
    return new Mutex(this.#client, (this.#options.prefix ?? "") + name, {
      session: this.#options.session,
      label: this.#options.label,
      ...options,
    });
  }

  /** See {@link Mutex.acquire}. */
  acquire(name: string, options: CallOptions = {}): Promise<HeldLock> {
    return this.mutex(name).acquire(options);
  }

  /** Acquires all of the named locks or none; see {@link acquireLocks}. Duplicate names are ignored. */
  acquireAll(names: Iterable<string>, options: CallOptions = {}): Promise<HeldLocks> {
    return acquireLocks(
      [...new Set(names)].map((name) => this.mutex(name)),
      options,
    );
  }

  /** See {@link Mutex.tryAcquire}. */
  tryAcquire(name: string, options: CallOptions = {}): Promise<HeldLock | undefined> {
    return this.mutex(name).tryAcquire(options);
  }

  /** See {@link Mutex.runExclusive}. */
  runExclusive<T>(name: string, body: (lock: HeldLock) => Promise<T> | T, options: CallOptions = {}): Promise<T> {
    return this.mutex(name).runExclusive(body, options);
  }

  /** See {@link Mutex.inspect}. */
  inspect(name: string, options: CallOptions = {}): Promise<LockInspection> {
    return this.mutex(name).inspect(options);
  }
}
