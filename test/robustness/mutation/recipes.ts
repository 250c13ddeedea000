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
    description: "Rivals are judged by what a keys-only read returns on etcd 3.7, so a lock has two holders.",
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
    description: "The search for rivals skips the remaining keys of the revision at which a page ends.",
    file: "recipes/internal/ownership/queue-entry.ts",
    line: "this.#readWaiters(pageSize, last.createRevision)",
    broken: "this.#readWaiters(pageSize, last.createRevision - 1n)",
    killedBy: ["exclusion", "a holder is found among keys created at the same revision"],
  },
  {
    name: "recipes/any-name-contends",
    description: "Data below a lock's name counts as somebody who holds it.",
    file: "recipes/internal/ownership/contenders.ts",
    line: "return version > 1n && key.startsWith(prefix) && generatedLeaseId.test(key.slice(prefix.length));",
    broken: "return /^-?[0-9a-f]+$/.test(key.slice(prefix.length));",
    killedBy: ["neighbours", "data below an election's name"],
  },
  {
    name: "recipes/lost-session-lives-on",
    description: "A session that is lost here goes on holding things on the server.",
    file: "recipes/session/session.ts",
    line: 'if (reason === "deadline") void this.#leaveNothing();',
    broken: "",
    isSlow: true,
    killedBy: ["neighbours", "a locally lost session is revoked"],
  },
  {
    name: "recipes/one-permit-too-many",
    description: "A semaphore lets one more in than it has permits.",
    file: "recipes/lock/semaphore.ts",
    line: "capacity: permits,",
    broken: "capacity: permits + 1,",
    killedBy: ["shared-locks", "a semaphore admits up to"],
  },
  {
    name: "recipes/readers-ignore-writers",
    description: "Whoever wants to read does not wait for a writer.",
    file: "recipes/lock/read-write-lock.ts",
    line: 'waiters: { prefix: side === "read" ? `${name}/write` : `${name}/` },',
    broken: 'waiters: { prefix: side === "read" ? `${name}/nobody` : `${name}/` },',
    killedBy: ["shared-locks", "readers hold together, a writer alone"],
  },
  {
    name: "recipes/some-locks-stay",
    description: "When one of several locks is not to be had, the others stay held.",
    file: "recipes/lock/multi-lock.ts",
    line: "await Promise.allSettled(held.reverse().map((lock) => lock.release()));",
    broken: "",
    killedBy: ["shared-locks", "acquireAll takes all locks"],
  },
  {
    name: "recipes/barrier-forgets-its-closer",
    description: "Who closed a barrier and lost the answer is told that somebody else did.",
    file: "recipes/barrier/barrier.ts",
    line: "return result.succeeded || result.responses[0]?.value === mark;",
    broken: "return result.succeeded;",
    killedBy: ["barrier", "hold returns true after a lost response"],
  },
  {
    name: "recipes/old-round-counts",
    description: "Those who are leaving a round count as having come to the next.",
    file: "recipes/barrier/double-barrier.ts",
    line: "if (readyRevision > entry.token) return readyRevision;",
    broken: "if (readyRevision > 0n) return readyRevision;",
    killedBy: ["barrier", "an extra participant is rejected"],
  },
  {
    name: "recipes/late-write-not-barred",
    description: "A change that was made again is carried out a second time when the first request arrives late.",
    file: "recipes/values/idempotent-writer.ts",
    line: '...wanted.conditions, compare(key).modRevision("==", receipts.revision))',
    broken: "...wanted.conditions)",
    killedBy: ["queue", "a delayed add does not duplicate"],
  },
  {
    name: "recipes/late-write-finds-no-receipt",
    description: "What keeps a late request out is tidied away, and it is carried out after all.",
    file: "recipes/values/idempotency-keys.ts",
    line: 'unanswered === "none" ? setTimeout',
    broken: 'unanswered !== "unknown" ? setTimeout',
    killedBy: ["made-per-use", "an idempotency key is kept"],
  },
  {
    name: "recipes/late-worker-is-believed",
    description: "What a consumer says of an item counts, though another has the item by now.",
    file: "recipes/queue/item.ts",
    line: "const settling = txn.if(this.ifOwner()).then(",
    broken: "const settling = txn.then(",
    killedBy: ["queue", "a partitioned consumer's items"],
  },
  {
    name: "recipes/dead-worker-keeps-items",
    description: "Nobody gets the items of a consumer that has died.",
    file: "recipes/queue/fetcher.ts",
    line: "if (owned.has(text) || record === undefined) continue;",
    broken: "if (record !== undefined) continue;",
    isSlow: true,
    killedBy: ["queue", "a partitioned consumer's items"],
  },
  {
    name: "recipes/message-read-before-its-time",
    description: "A message counts as read when it is handed out, so that a crash loses it.",
    file: "recipes/topic/topic-reader.ts",
    line: "this.#position = kv.createRevision;",
    broken: "this.#position = kv.createRevision; this.#read = kv.createRevision;",
    killedBy: ["topic", "a named reader resumes"],
  },
  {
    name: "recipes/singleton-runs-everywhere",
    description: "Work that belongs to one instance begins without being elected.",
    file: "recipes/jobs/singleton.ts",
    line: "new Election(client, name, {",
    broken: "new Election(client, `${name}/${Math.random()}`, {",
    killedBy: ["jobs", "a singleton runs on one instance at a time"],
  },
  {
    name: "recipes/slot-not-written-down",
    description: "What ran is not written down, so the next instance runs it again.",
    file: "recipes/jobs/schedule.ts",
    line: "await retry(deadline, (signal) => leadership.commit(txn, { signal }));",
    broken: "void txn;",
    killedBy: ["jobs", "a schedule runs each slot once in the cluster"],
  },
  {
    name: "recipes/mark-apart-from-work",
    description: "The mark that something is done is written whatever became of the lock.",
    file: "recipes/jobs/once.ts",
    line: ".if(lock.ifOwner(), compare(name).missing())",
    broken: ".if(compare(name).missing())",
    killedBy: ["jobs", "once: a failed task is retried"],
  },
  {
    name: "recipes/wishes-unheard",
    description: "An instance that is asked to leave its list does not hear it.",
    file: "recipes/registry/registration.ts",
    line: "onExternalWrite: (value) => this.#follow(readEndpoint(value)?.instance?.ask),",
    broken: "",
    killedBy: ["drain", "a remotely drained instance"],
  },
];
// biome-ignore-end lint/suspicious/noTemplateCurlyInString: as above
