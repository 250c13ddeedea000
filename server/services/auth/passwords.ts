// Hashes and verifies passwords with bcrypt, one at a time, in a worker thread that starts on first use. The libuv
// thread pool is not used, because WAL fsyncs depend on it.

import type { Worker } from "node:worker_threads";
import { ReplicaError } from "../../core/replica/errors.ts";
import type { Clock, Timer } from "../../lib/clock.ts";
import type { Deferred } from "../../lib/deferred.ts";
import { createDeferred } from "../../lib/deferred.ts";
import { startThread } from "../../lib/system/system-thread.ts";
import { addressOf } from "../../transport/call-context.ts";
import { AccessError } from "./access-error.ts";
import type { PasswordRequest, PasswordResult } from "./password-worker.ts";

export interface PasswordsOptions {
  readonly clock: Clock;
  /** The bcrypt cost factor. Each increment doubles the time. */
  readonly cost: number;
  /** A job that has been queued for longer than this fails with `timed-out`. */
  readonly timeoutMs: number;
}

/** The caller of a password operation. A gRPC call context satisfies this interface. */
export interface PasswordCaller {
  /** The remote `address:port`. */
  readonly peer: string;
  readonly signal: AbortSignal;
}

const maxJobs = 1000;
/** bcrypt ignores input beyond this length. */
const maxPasswordBytes = 72;

export class Passwords {
  readonly #options: PasswordsOptions;
  readonly #queue = new PasswordQueue(maxJobs);
  #current: PasswordJob | undefined;
  #worker: Worker | undefined;
  #idleTimer: Timer | undefined;
  #isClosed = false;
  /** A hash with the configured cost that no password matches. Used for unknown users. */
  readonly #dummyHash: string;

  constructor(options: PasswordsOptions) {
    this.#options = options;
    this.#dummyHash = `$2a$${String(options.cost).padStart(2, "0")}$${".".repeat(53)}`;
  }

  /**
   * Returns the bcrypt hash of a password.
   *
   * @throws AccessError `password-too-long`
   * @throws ReplicaError `too-many-requests`, `timed-out`, `stopped`
   */
  async hash(user: string, password: string, caller: PasswordCaller): Promise<string> {
    if (Buffer.byteLength(password) > maxPasswordBytes) throw new AccessError("password-too-long");
    return (await this.#submit({ kind: "hash", password, cost: this.#options.cost }, user, caller)) as string;
  }

  /**
   * Returns whether `password` matches `passwordHash`. Takes the same time without a hash, so that timing does not
   * reveal whether the user exists.
   *
   * @throws ReplicaError `too-many-requests`, `timed-out`, `stopped`
   */
  async verify(
    user: string,
    password: string,
    passwordHash: string | undefined,
    caller: PasswordCaller,
  ): Promise<boolean> {
    // One extra code unit keeps a surrogate pair at the boundary intact.
    const compared = password.slice(0, maxPasswordBytes + 1);
    const request = { kind: "compare", password: compared, passwordHash: passwordHash || this.#dummyHash } as const;
    return (await this.#submit(request, user, caller)) === true && Boolean(passwordHash);
  }

  #submit(request: PasswordRequest, user: string, { peer, signal }: PasswordCaller): Promise<PasswordResult> {
    if (this.#isClosed) throw new ReplicaError("stopped");
    const deadlineMs = this.#options.clock.nowMs() + this.#options.timeoutMs;
    const result = createDeferred<PasswordResult>();
    this.#queue.add({ request, address: addressOf(peer), user, waiters: [{ result, signal, deadlineMs }] });
    this.#next();
    this.#options.clock.reportThreadWork?.(result.promise);
    return result.promise;
  }

  #next(): void {
    while (this.#current === undefined) {
      const job = this.#queue.shift();
      if (job === undefined) {
        this.#stopWhenIdle();
        return;
      }
      const nowMs = this.#options.clock.nowMs();
      if (job.waiters.every(({ signal, deadlineMs }) => signal.aborted || deadlineMs <= nowMs)) {
        reject(job, "timed-out");
        continue;
      }
      this.#current = job;
      this.#idleTimer?.cancel();
      this.#startedWorker().postMessage(job.request);
    }
  }

  #stopWhenIdle(): void {
    this.#idleTimer?.cancel();
    const worker = this.#worker;
    if (worker === undefined || this.#isClosed) return;
    this.#idleTimer = this.#options.clock.setTimer(maxIdleMs, () => {
      this.#worker = undefined;
      void worker.terminate();
    });
  }

  #startedWorker(): Worker {
    if (this.#worker !== undefined) return this.#worker;
    const worker = startThread(import.meta.url, "password-worker", {
      resourceLimits: { maxYoungGenerationSizeMb: 4 },
    });
    worker.unref();
    worker.on("message", (result: PasswordResult) => {
      for (const waiter of this.#current?.waiters ?? []) waiter.result.resolve(result);
      this.#current = undefined;
      this.#next();
    });
    const onExit = (): void => {
      if (this.#worker !== worker) return;
      this.#worker = undefined;
      if (this.#current !== undefined) reject(this.#current, "stopped");
      this.#current = undefined;
      this.#next();
    };
    worker.on("error", onExit);
    worker.on("exit", onExit);
    this.#worker = worker;
    return worker;
  }

  /** Stops the worker thread and rejects all pending jobs. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#idleTimer?.cancel();
    for (let next = this.#queue.shift(); next !== undefined; next = this.#queue.shift()) reject(next, "stopped");
    await this.#worker?.terminate();
  }
}

function reject({ waiters }: PasswordJob, reason: "timed-out" | "stopped" | "too-many-requests"): void {
  for (const { result } of waiters) result.reject(new ReplicaError(reason));
}

/** The thread takes about 10 MiB, and most members see logins only when clients start. */
const maxIdleMs = 5000;

// A fair queue of bcrypt jobs, each of which takes about 100 ms. Jobs are scheduled round-robin by client address and
// then by user, so a brute-force attack cannot starve other logins. Identical jobs are coalesced: many clients that
// reconnect with the same credentials wait for a single result.

/** A call that is waiting for a job's result. */
interface PasswordWaiter {
  readonly result: Deferred<PasswordResult>;
  readonly signal: AbortSignal;
  /** The time after which the caller is assumed to have given up, on the monotonic clock. */
  readonly deadlineMs: number;
}

interface PasswordJob {
  readonly request: PasswordRequest;
  /** The remote address of the first waiter, without the port. */
  readonly address: string;
  /** The user whom the password belongs to. */
  readonly user: string;
  readonly waiters: PasswordWaiter[];
}

interface Address {
  waiting: number;
  /** Jobs by user, in round-robin order. */
  readonly users: Map<string, PasswordJob[]>;
}

class PasswordQueue {
  readonly #maxJobs: number;
  readonly #jobs = new Map<string, PasswordJob>();
  /** In round-robin order. */
  readonly #addresses = new Map<string, Address>();

  /** @param maxJobs Queue capacity. On overflow, the newest job of the busiest address and user is rejected. */
  constructor(maxJobs: number) {
    this.#maxJobs = maxJobs;
  }

  /** Queues a job, or adds its waiters to an identical queued job. */
  add(job: PasswordJob): void {
    const key = keyOf(job);
    const same = this.#jobs.get(key);
    if (same !== undefined) {
      same.waiters.push(...job.waiters);
      return;
    }
    this.#jobs.set(key, job);
    const address: Address = this.#addresses.get(job.address) ?? { waiting: 0, users: new Map() };
    this.#addresses.set(job.address, address);
    address.waiting += 1;
    const ofUser = address.users.get(job.user);
    if (ofUser === undefined) address.users.set(job.user, [job]);
    else ofUser.push(job);
    if (this.#jobs.size > this.#maxJobs) this.#rejectOne();
  }

  /** Removes and returns the next job, and moves its address and user to the back of the rotation. */
  shift(): PasswordJob | undefined {
    for (const [name, address] of this.#addresses) {
      this.#addresses.delete(name);
      for (const [user, jobs] of address.users) {
        const job = jobs.shift() as PasswordJob;
        address.users.delete(user);
        if (jobs.length > 0) address.users.set(user, jobs);
        address.waiting -= 1;
        if (address.waiting > 0) this.#addresses.set(name, address);
        this.#jobs.delete(keyOf(job));
        return job;
      }
    }
    return undefined;
  }

  #rejectOne(): void {
    const [name, address] = largest(this.#addresses, ({ waiting }) => waiting);
    const [user, jobs] = largest(address.users, ({ length }) => length);
    const rejected = jobs.pop() as PasswordJob;
    if (jobs.length === 0) address.users.delete(user);
    address.waiting -= 1;
    if (address.waiting === 0) this.#addresses.delete(name);
    this.#jobs.delete(keyOf(rejected));
    reject(rejected, "too-many-requests");
  }
}

/** Returns the first entry of maximum size. `entries` must not be empty. */
function largest<Value>(entries: ReadonlyMap<string, Value>, sizeOf: (value: Value) => number): [string, Value] {
  let found: [string, Value] | undefined;
  for (const entry of entries) if (found === undefined || sizeOf(entry[1]) > sizeOf(found[1])) found = entry;
  return found as [string, Value];
}

/**
 * Includes the user in the key. Otherwise jobs of two unknown users would be coalesced, and the timing would reveal
 * that neither exists.
 */
function keyOf({ request, user }: PasswordJob): string {
  return JSON.stringify([user, request]);
}
