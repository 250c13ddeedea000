// Who waits to have a password looked at, each of which costs a tenth of a second by design. Addresses take turns, and at one
// address its users do, so that somebody who guesses does not keep the others out. The same job is worked on once: a
// hundred clients that come back with one account wait for one answer.
import type { Deferred } from "../../lib/deferred.ts";
import { ReplicaError } from "../../replica/errors.ts";
import type { PasswordRequest, PasswordResult } from "./password-worker.ts";

/** One that waits for the answer to a job. */
export interface PasswordWaiter {
  readonly result: Deferred<PasswordResult>;
  readonly signal: AbortSignal;
  /** On the process's clock. After it the client has given up. */
  readonly deadlineMs: number;
}

export interface PasswordJob {
  readonly request: PasswordRequest;
  /** Where the first asker's connection comes from, without a port. */
  readonly address: string;
  /** Whose password it is. */
  readonly user: string;
  readonly waiters: PasswordWaiter[];
}

interface Address {
  waiting: number;
  /** By user, the next one first. */
  readonly users: Map<string, PasswordJob[]>;
}

export class PasswordQueue {
  readonly #maxJobs: number;
  readonly #jobs = new Map<string, PasswordJob>();
  /** The next one first. */
  readonly #addresses = new Map<string, Address>();

  /** @param maxJobs With more, the address that asks the most has its latest one refused. */
  constructor(maxJobs: number) {
    this.#maxJobs = maxJobs;
  }

  /** Who asks what somebody waits for already shares the answer. */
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

  /** The next job; its address and its user go to the end of their rows. */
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

/** The first of those with the most. There is one. */
function largest<Value>(entries: ReadonlyMap<string, Value>, sizeOf: (value: Value) => number): [string, Value] {
  let found: [string, Value] | undefined;
  for (const entry of entries) if (found === undefined || sizeOf(entry[1]) > sizeOf(found[1])) found = entry;
  return found as [string, Value];
}

/**
 * Questions are the same for the same user alone: otherwise two names that share an answer would show that neither has an
 * account.
 */
function keyOf({ request, user }: PasswordJob): string {
  return JSON.stringify([user, request]);
}
