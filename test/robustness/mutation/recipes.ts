// Mutants of the recipes, each with the test that must kill it.
import type { Mutant } from "./mutant.ts";

/** `killedBy` names a file in `test/recipes` and the prefix of a test title. */
export type RecipeMutant = Mutant & {
  readonly killedBy: readonly [file: string, test: string];
  /** The test fails only by timing out. */
  readonly isSlow?: true;
};

// The source lines contain template placeholders.
// biome-ignore-start lint/suspicious/noTemplateCurlyInString: text of another file
export const recipeMutants: readonly RecipeMutant[] = [
  {
    name: "recipes/lease-from-keys-only-read",
    description: "Waiters are identified without lease IDs, as in etcd 3.7 keys-only reads, so a lock has two holders.",
    file: "recipes/internal/ownership/waiter-spec.ts",
    line: "place.isWaiter(info));",
    broken: "place.isWaiter({ ...info, leaseId: 0n }));",
    killedBy: ["exclusion", "a mutex has one holder"],
  },
  {
    name: "recipes/missing-leases-go-unnoticed",
    description: "A lock is acquired although the server returns no lease IDs.",
    file: "recipes/internal/ownership/queue-entry.ts",
    line: "this.#checkOwnKey(keys);",
    broken: "",
    killedBy: ["exclusion", "a mutex is not acquired if responses omit leases"],
  },
  {
    name: "recipes/page-skips-revision",
    description: "The scan for waiters skips the remaining keys of the revision at which a page ends.",
    file: "recipes/internal/ownership/queue-entry.ts",
    line: "this.#readWaiters(pageSize, last.createRevision)",
    broken: "this.#readWaiters(pageSize, last.createRevision - 1n)",
    killedBy: ["exclusion", "a holder is found among keys created at the same revision"],
  },
  {
    name: "recipes/any-name-contends",
    description: "An unrelated key under a lock's prefix is treated as a holder.",
    file: "recipes/internal/ownership/contenders.ts",
    line: "return version > 1n && key.startsWith(prefix) && generatedLeaseId.test(key.slice(prefix.length));",
    broken: "return /^-?[0-9a-f]+$/.test(key.slice(prefix.length));",
    killedBy: ["neighbours", "data below an election's name"],
  },
  {
    name: "recipes/lost-session-lives-on",
    description: "A session that expires locally is not revoked on the server.",
    file: "recipes/session/session.ts",
    line: 'if (reason === "deadline") void this.#leaveNothing();',
    broken: "",
    isSlow: true,
    killedBy: ["neighbours", "a locally lost session is revoked"],
  },
  {
    name: "recipes/one-permit-too-many",
    description: "A semaphore admits one more holder than it has permits.",
    file: "recipes/lock/semaphore.ts",
    line: "capacity: permits,",
    broken: "capacity: permits + 1,",
    killedBy: ["shared-locks", "a semaphore admits up to"],
  },
  {
    name: "recipes/readers-ignore-writers",
    description: "Readers do not wait for writers.",
    file: "recipes/lock/read-write-lock.ts",
    line: 'waiters: { prefix: side === "read" ? `${name}/write` : `${name}/` },',
    broken: 'waiters: { prefix: side === "read" ? `${name}/nobody` : `${name}/` },',
    killedBy: ["shared-locks", "readers hold together, a writer alone"],
  },
  {
    name: "recipes/some-locks-stay",
    description: "When one of several locks cannot be acquired, the others are not released.",
    file: "recipes/lock/multi-lock.ts",
    line: "await Promise.allSettled(held.reverse().map((lock) => lock.release()));",
    broken: "",
    killedBy: ["shared-locks", "acquireAll takes all locks"],
  },
  {
    name: "recipes/barrier-forgets-its-closer",
    description: "A client that retries hold() after a lost response is told that another client holds the barrier.",
    file: "recipes/barrier/barrier.ts",
    line: "return result.succeeded || result.responses[0]?.value === mark;",
    broken: "return result.succeeded;",
    killedBy: ["barrier", "hold returns true after a lost response"],
  },
  {
    name: "recipes/old-round-counts",
    description: "Participants that are leaving one round count as having entered the next.",
    file: "recipes/barrier/double-barrier.ts",
    line: "if (readyRevision > entry.token) return readyRevision;",
    broken: "if (readyRevision > 0n) return readyRevision;",
    killedBy: ["barrier", "an extra participant is rejected"],
  },
  {
    name: "recipes/late-write-not-barred",
    description: "A retried write is applied twice when the original request arrives late.",
    file: "recipes/values/idempotent-writer.ts",
    line: '...wanted.conditions, compare(key).modRevision("==", receipts.revision))',
    broken: "...wanted.conditions)",
    killedBy: ["queue", "a delayed add does not duplicate"],
  },
  {
    name: "recipes/late-write-finds-no-receipt",
    description: "An idempotency key is deleted too early, so a delayed request is applied again.",
    file: "recipes/values/idempotency-keys.ts",
    line: 'unanswered === "none" ? setTimeout',
    broken: 'unanswered !== "unknown" ? setTimeout',
    killedBy: ["made-per-use", "an idempotency key is kept"],
  },
  {
    name: "recipes/late-worker-is-believed",
    description: "A consumer can settle an item that another consumer now owns.",
    file: "recipes/queue/item.ts",
    line: "const settling = txn.if(this.ifOwner()).then(",
    broken: "const settling = txn.then(",
    killedBy: ["queue", "a partitioned consumer's items"],
  },
  {
    name: "recipes/dead-worker-keeps-items",
    description: "The items of a failed consumer are never redelivered.",
    file: "recipes/queue/fetcher.ts",
    line: "if (owned.has(text) || record === undefined) continue;",
    broken: "if (record !== undefined) continue;",
    isSlow: true,
    killedBy: ["queue", "a partitioned consumer's items"],
  },
  {
    name: "recipes/message-read-before-its-time",
    description: "A message is marked as read on delivery, so a crash loses it.",
    file: "recipes/topic/topic-reader.ts",
    line: "this.#position = kv.createRevision;",
    broken: "this.#position = kv.createRevision; this.#read = kv.createRevision;",
    killedBy: ["topic", "a named reader resumes"],
  },
  {
    name: "recipes/singleton-runs-everywhere",
    description: "A singleton job runs on every instance.",
    file: "recipes/jobs/singleton.ts",
    line: "new Election(client, name, {",
    broken: "new Election(client, `${name}/${Math.random()}`, {",
    killedBy: ["jobs", "a singleton runs on one instance at a time"],
  },
  {
    name: "recipes/slot-not-written-down",
    description: "A completed slot is not recorded, so the next instance runs it again.",
    file: "recipes/jobs/schedule.ts",
    line: "await retry(deadline, (signal) => leadership.commit(txn, { signal }));",
    broken: "void txn;",
    killedBy: ["jobs", "a schedule runs each slot once in the cluster"],
  },
  {
    name: "recipes/mark-apart-from-work",
    description: "The completion marker is written even if the lock was lost.",
    file: "recipes/jobs/once.ts",
    line: ".if(lock.ifOwner(), compare(name).missing())",
    broken: ".if(compare(name).missing())",
    killedBy: ["jobs", "once: a failed task is retried"],
  },
  {
    name: "recipes/wishes-unheard",
    description: "An instance ignores a remote drain request.",
    file: "recipes/registry/registration.ts",
    line: "onExternalWrite: (value) => this.#follow(readEndpoint(value)?.instance?.ask),",
    broken: "",
    killedBy: ["drain", "a remotely drained instance"],
  },
];
// biome-ignore-end lint/suspicious/noTemplateCurlyInString: as above
