// Hashes and verifies passwords with bcrypt, in worker threads. The libuv thread pool is not used, because WAL fsyncs
// depend on it.

import type { Clock } from "../../../lib/time/clock.ts";
import { ReplicaError } from "../../core/replica/errors.ts";
import { addressOf, type ConnectionInfo } from "../../transport/call-context.ts";
import { AccessError } from "./access-error.ts";
import { PasswordThread } from "./password-thread.ts";
import type { PasswordRequest, PasswordResult } from "./password-worker.ts";

export interface PasswordsOptions {
  readonly clock: Clock;
  /** The bcrypt cost factor. Each increment doubles the time. */
  readonly cost: number;
  /** A job that has been queued for longer than this fails with `timed-out`. */
  readonly timeoutMs: number;
  /** How many passwords are processed at once. Default: 1. */
  readonly maxThreads?: number;
}

/** The caller of a password operation. A gRPC call context satisfies this interface. */
export interface PasswordCaller {
  /** The remote `address:port`. */
  readonly peer: string;
  readonly connection?: Pick<ConnectionInfo, "clientCertificate">;
  readonly signal: AbortSignal;
}

const maxJobs = 1000;
/** bcrypt ignores input beyond this length. */
const maxPasswordBytes = 72;

export class Passwords {
  readonly #options: PasswordsOptions;
  readonly #queue = new PasswordQueue(maxJobs);
  readonly #threads: readonly PasswordThread[];
  #isClosed = false;
  /** A hash with the configured cost that no password matches. Used for unknown users. */
  readonly #dummyHash: string;

  constructor(options: PasswordsOptions) {
    this.#options = options;
    this.#threads = Array.from({ length: options.maxThreads ?? 1 }, () => new PasswordThread(options.clock));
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

  #submit(request: PasswordRequest, user: string, caller: PasswordCaller): Promise<PasswordResult> {
    if (this.#isClosed) throw new ReplicaError("stopped");
    const deadlineMs = this.#options.clock.nowMs() + this.#options.timeoutMs;
    const result = Promise.withResolvers<PasswordResult>();
    const { peer, connection, signal } = caller;
    const commonName = connection?.clientCertificate?.commonName ?? "";
    this.#queue.add({ request, peer, commonName, user, waiters: [{ result, signal, deadlineMs }] });
    this.#next();
    this.#options.clock.reportThreadWork?.(result.promise);
    return result.promise;
  }

  /** Takes the first free thread, so that the others stop unless jobs overlap. */
  #next(): void {
    const thread = this.#threads.find(({ isFree }) => isFree);
    if (thread === undefined) return;
    this.#queue.expire(this.#options.clock.nowMs());
    const job = this.#queue.shift();
    if (job === undefined) return;
    thread.run(job.request, (result) => {
      if (result === undefined) reject(job.waiters, "stopped");
      else for (const waiter of job.waiters) waiter.result.resolve(result);
      this.#next();
    });
  }

  /** Stops the threads and rejects all pending jobs. */
  async close(): Promise<void> {
    this.#isClosed = true;
    for (let next = this.#queue.shift(); next !== undefined; next = this.#queue.shift())
      reject(next.waiters, "stopped");
    await Promise.all(this.#threads.map((thread) => thread.stop()));
  }
}

function reject(waiters: readonly PasswordWaiter[], reason: "timed-out" | "stopped" | "too-many-requests"): void {
  for (const { result } of waiters) result.reject(new ReplicaError(reason));
}

// A fair queue of bcrypt jobs, each of which takes about 100 ms. Client addresses take turns. Clients behind a load
// balancer share an address, so its next job is the one whose connection, certificate and user have the fewest queued:
// a flood that has any of them in common cannot starve other logins. Identical jobs are coalesced: many clients that
// reconnect with the same credentials wait for a single result.

/** A call that is waiting for a job's result. */
interface PasswordWaiter {
  readonly result: PromiseWithResolvers<PasswordResult>;
  readonly signal: AbortSignal;
  /** The time after which the caller is assumed to have given up, on the monotonic clock. */
  readonly deadlineMs: number;
}

interface PasswordJob {
  readonly request: PasswordRequest;
  /** The remote `address:port` of the first waiter. */
  readonly peer: string;
  /** The common name of its client certificate, or empty. */
  readonly commonName: string;
  /** The user whom the password belongs to. */
  readonly user: string;
  waiters: PasswordWaiter[];
}

class PasswordQueue {
  readonly #maxJobs: number;
  readonly #jobs = new Map<string, PasswordJob>();
  /** Each address's jobs, oldest first. The addresses are in round-robin order. */
  readonly #addresses = new Map<string, Set<PasswordJob>>();
  readonly #byPeer = new JobCounts();
  readonly #byCommonName = new JobCounts();
  readonly #byUser = new JobCounts();

  /** @param maxJobs Queue capacity. On overflow, the job of the busiest address that would run last is rejected. */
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
    const address = addressOf(job.peer);
    this.#addresses.getOrInsertComputed(address, () => new Set()).add(job);
    this.#count(job, 1);
    if (this.#jobs.size <= this.#maxJobs) return;
    const busiest = largest(this.#addresses.values(), ({ size }) => size);
    const rejected = largest([...busiest].reverse(), (queued) => this.#loadOf(queued));
    this.#delete(rejected);
    reject(rejected.waiters, "too-many-requests");
  }

  /** Removes and returns the next job, and moves its address to the back of the rotation. */
  shift(): PasswordJob | undefined {
    for (const [address, jobs] of this.#addresses) {
      this.#addresses.delete(address);
      this.#addresses.set(address, jobs);
      const job = largest(jobs, (queued) => -this.#loadOf(queued));
      this.#delete(job);
      return job;
    }
    return undefined;
  }

  /** Rejects the waiters that have given up, and removes the jobs that have no other. */
  expire(nowMs: number): void {
    const hasLeft = ({ signal, deadlineMs }: PasswordWaiter): boolean => signal.aborted || deadlineMs <= nowMs;
    for (const job of this.#jobs.values()) {
      if (!job.waiters.some(hasLeft)) continue;
      reject(job.waiters.filter(hasLeft), "timed-out");
      job.waiters = job.waiters.filter((waiter) => !hasLeft(waiter));
      if (job.waiters.length === 0) this.#delete(job);
    }
  }

  #count({ peer, commonName, user }: PasswordJob, change: number): void {
    this.#byPeer.add(peer, change);
    this.#byCommonName.add(commonName, change);
    this.#byUser.add(user, change);
  }

  #loadOf({ peer, commonName, user }: PasswordJob): number {
    return this.#byPeer.of(peer) + this.#byCommonName.of(commonName) + this.#byUser.of(user);
  }

  #delete(job: PasswordJob): void {
    const address = addressOf(job.peer);
    const jobs = this.#addresses.get(address)!;
    jobs.delete(job);
    if (jobs.size === 0) this.#addresses.delete(address);
    this.#jobs.delete(keyOf(job));
    this.#count(job, -1);
  }
}

/** The number of queued jobs by name. */
class JobCounts {
  readonly #counts = new Map<string, number>();

  of(name: string): number {
    return this.#counts.get(name) ?? 0;
  }

  add(name: string, change: number): void {
    const count = this.of(name) + change;
    if (count === 0) this.#counts.delete(name);
    else this.#counts.set(name, count);
  }
}

/** Returns the first value of maximum size. `values` must not be empty. */
function largest<Value>(values: Iterable<Value>, sizeOf: (value: Value) => number): Value {
  let found: { value: Value; size: number } | undefined;
  for (const value of values) {
    const size = sizeOf(value);
    if (found === undefined || size > found.size) found = { value, size };
  }
  return found!.value;
}

/**
 * Includes the user in the key. Otherwise jobs of two unknown users would be coalesced, and the timing would reveal
 * that neither exists.
 */
function keyOf({ request, user }: PasswordJob): string {
  return JSON.stringify([user, request]);
}
