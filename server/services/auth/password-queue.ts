// A fair queue of bcrypt jobs, each of which takes about 100 ms. Jobs are scheduled round-robin by client address and
// then by user, so a brute-force attack cannot starve other logins. Identical jobs are coalesced: many clients that
// reconnect with the same credentials wait for a single result.
import type { Deferred } from "../../lib/deferred.ts";
import { ReplicaError } from "../../replica/errors.ts";
import type { PasswordRequest, PasswordResult } from "./password-worker.ts";

/** A call that is waiting for a job's result. */
export interface PasswordWaiter {
  readonly result: Deferred<PasswordResult>;
  readonly signal: AbortSignal;
  /** The time after which the caller is assumed to have given up, on the monotonic clock. */
  readonly deadlineMs: number;
}

export interface PasswordJob {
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

export class PasswordQueue {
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
    let address = this.#addresses.get(job.address);
    if (address === undefined) {
      address = { waiting: 0, users: new Map() };
      this.#addresses.set(job.address, address);
    }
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
    for (const { result } of rejected.waiters) result.reject(new ReplicaError("too-many-requests"));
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
