// Mutants of the replica, each named after the rule that it violates.
import type { Mutant } from "./mutant.ts";

export const replicaMutants: readonly Mutant[] = [
  {
    name: "replica/log-released-ahead",
    description: "Log files go as soon as the state was applied, not when it is on disk.",
    file: "server/replica/maintenance/flusher.ts",
    line: "this.#options.onFlushed(index);",
    broken: "this.#options.onFlushed(Number.MAX_SAFE_INTEGER);",
  },
  {
    name: "replica/log-gone-behind-snapshot",
    description: "The log that a snapshot on its way needs behind it is given up.",
    file: "server/replica/maintenance/wal-retention.ts",
    line: "const neededAfter = Math.min(index, straggler?.after ?? index);",
    broken: "const neededAfter = index;",
  },
  {
    name: "replica/read-before-applied",
    description: "A confirmed read is answered before this member has applied what it has to show.",
    file: "server/replica/read-index.ts",
    line: "else if (state.index <= this.#options.appliedIndex()) batch.deferred.resolve();",
    broken: "else if (true) batch.deferred.resolve();",
  },
  {
    name: "replica/reads-share-a-request",
    description: "A read joins others whose request to the leader was sent before it.",
    file: "server/replica/read-index.ts",
    line: "if (this.#unrequested === undefined) {",
    broken:
      "const running = this.#requested.values().next().value;\n    if (running !== undefined) return running.deferred.promise;\n    if (this.#unrequested === undefined) {",
  },
  {
    name: "replica/snapshot-keeps-queue",
    description: "Entries that waited to be applied are applied over a snapshot that has them.",
    file: "server/replica/snapshot/snapshot-installer.ts",
    line: "applyLoop.drop();",
    broken: "",
  },
  {
    name: "replica/lease-without-slack",
    description: "A lease ends by the leader's clock alone, whatever its client's clock says.",
    file: "server/replica/lessor.ts",
    line: "const endMs = promisedMs + ttlSeconds * 1000 * (this.#options.slack ?? slackDefault);",
    broken: "const endMs = promisedMs;",
  },
  {
    name: "replica/lease-not-restarted",
    description: "A new leader goes on with the time that it has seen pass since the grant.",
    file: "server/replica/lessor.ts",
    line: "  #stalledMs = 0;",
    broken: "  #stalledMs = 0;\n  #grantedMs = new Map();",
    and: [
      {
        file: "server/replica/lessor.ts",
        line: "this.#extend(id, remainingTtlSeconds, this.#options.electionTimeoutMs);",
        broken:
          "const grantedMs = this.#grantedMs.get(id);\n      this.#extend(id, remainingTtlSeconds, grantedMs === undefined ? this.#options.electionTimeoutMs : grantedMs - this.#nowMs);",
      },
      {
        file: "server/replica/lessor.ts",
        line: "onResult(result: CommandResult): void {",
        broken:
          'onResult(result: CommandResult): void {\n    if (result.kind === "lease-grant") this.#grantedMs.set(result.id, this.#nowMs);',
      },
    ],
  },
  {
    name: "replica/renewed-without-quorum",
    description: "A keepalive is answered by a leader that may have been replaced.",
    file: "server/replica/leader-forwarder.ts",
    line: "await leadershipBarrier();",
    broken: "",
  },
  {
    name: "replica/renewed-while-revoked",
    description: "A keepalive revives a lease whose revoke is on its way.",
    file: "server/replica/lessor.ts",
    line: "const isRevoking = this.#revoking.size > 0 && this.#revoking.has(id);",
    broken: "const isRevoking = false;",
  },
  {
    name: "replica/expiry-forgotten",
    description: "Of the leases that run out, a new leader ends none it did not see granted.",
    file: "server/replica/lessor.ts",
    line: "for (const { id, remainingTtlSeconds } of this.#options.leases.list()) {",
    broken: "for (const { id, remainingTtlSeconds } of []) {",
  },
  {
    name: "replica/forwarded-again-early",
    description: "What was sent to a leader is sent to the next one before it is known to be lost.",
    file: "server/replica/proposals/route.ts",
    line: "onRoleState({ role, leader }: RoleState): void {",
    broken:
      "onRoleState({ role, leader, term }: RoleState): void {\n    for (const id of this.#forwarded.onApplied(term)) this.#lose(id, true);",
  },
  {
    name: "replica/deletion-made-again",
    description: "A deletion that is carried out behind the entries of a newer term is taken for lost and made again.",
    file: "server/replica/apply-loop.ts",
    line: "if (isApplying) proposals.begin(id);",
    broken: "",
  },
  {
    name: "replica/forwarded-outlive-snapshot",
    description: "What a snapshot may hold is taken for lost, and proposed again.",
    file: "server/replica/proposals/forwarded.ts",
    line: "if (sentTerm === undefined || sentTerm > term) break;",
    broken: "if (true) break;",
  },
  {
    name: "replica/pending-called-refused",
    description: "A member that stops says of pending proposals that nothing was done.",
    file: "server/replica/proposals/table.ts",
    line: 'new ReplicaError("stopped-waiting")',
    broken: 'new ReplicaError("stopped")',
  },
  {
    name: "replica/half-command-flushed",
    description: "What is flushed may hold half a command.",
    file: "server/storage/buffered-backend.ts",
    line: "for (let wait = waitForBoundary?.(); wait !== undefined; wait = waitForBoundary?.()) await wait;",
    broken: "",
  },
  {
    name: "replica/majority-of-answers",
    description: "Members that agree are taken for a majority when the others are only away.",
    file: "server/replica/maintenance/corruption-checks.ts",
    line: "ids.length > memberCount / 2",
    broken: "ids.length > hashes.length / 2",
  },
  {
    name: "replica/first-hash-is-right",
    description: "Whoever compares members takes itself for the sound one.",
    file: "server/replica/maintenance/corruption-checks.ts",
    line: "const majority = [...byHash.values()].find((ids) => ids.length > memberCount / 2);",
    broken: "const [majority] = byHash.values();",
  },
];
