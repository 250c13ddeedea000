// Mutants of the replica, each named after the rule that it violates.
import type { Mutant } from "./mutant.ts";

export const replicaMutants: readonly Mutant[] = [
  {
    name: "replica/log-released-ahead",
    description: "WAL segments are released before the applied state is flushed.",
    file: "server/core/replica/maintenance/flusher.ts",
    line: "this.#options.onFlushed(index);",
    broken: "this.#options.onFlushed(Number.MAX_SAFE_INTEGER);",
  },
  {
    name: "replica/log-gone-behind-snapshot",
    description: "The entries that follow an in-flight snapshot are released.",
    file: "server/core/replica/maintenance/wal-retention.ts",
    line: "const neededAfter = Math.min(index, straggler?.after ?? index);",
    broken: "const neededAfter = index;",
  },
  {
    name: "replica/read-before-applied",
    description: "A linearizable read is served before the member has applied the read index.",
    file: "server/core/replica/read-index.ts",
    line: "else if (isCovered(state, this.#options.applied())) batch.deferred.resolve();",
    broken: "else if (true) batch.deferred.resolve();",
  },
  {
    name: "replica/reads-share-a-request",
    description: "A read joins a ReadIndex request that was sent before the read started.",
    file: "server/core/replica/read-index.ts",
    line: "if (this.#unrequested === undefined) {",
    broken:
      "const running = this.#requested.values().next().value;\n    if (running !== undefined) return running.deferred.promise;\n    if (this.#unrequested === undefined) {",
  },
  {
    name: "replica/slow-read-discarded",
    description: "A ReadIndex request without a response after 500 ms is replaced, and its response is ignored.",
    file: "server/core/replica/read-index.ts",
    line: "if (batch.deadlineMs > nowMs) continue;",
    broken:
      "if (batch.deadlineMs > nowMs) {\n        this.#requested.delete(id);\n        this.#requestAgain(batch);\n        continue;\n      }",
  },
  {
    name: "replica/heartbeats-behind-entries",
    description: "All messages to a peer share one queue with the log entries.",
    file: "server/core/replica/transport.ts",
    line: 'type === "append" || type === "propose"',
    broken: "true",
  },
  {
    name: "replica/snapshot-keeps-queue",
    description: "Queued entries are applied on top of a snapshot that already contains them.",
    file: "server/core/replica/snapshot/snapshot-installer.ts",
    line: "applyLoop.drop();",
    broken: "",
  },
  {
    name: "replica/snapshot-loaded-early",
    description: "A snapshot replaces the rows as soon as it has arrived, before it is verified and accepted.",
    file: "server/core/replica/snapshot/snapshotter.ts",
    line: "onLoaded = await decision.promise;",
    broken: "onLoaded = () => undefined; decision.promise.then((loaded) => loaded(), () => undefined);",
  },
  {
    name: "replica/lease-without-slack",
    description: "A lease expires without a margin for clock drift between leader and client.",
    file: "server/core/replica/lessor.ts",
    line: "const endMs = reportedDeadlineMs + ttlSeconds * 1000 * (this.#options.slack ?? slackDefault);",
    broken: "const endMs = reportedDeadlineMs;",
  },
  {
    name: "replica/lease-not-restarted",
    description: "A new leader counts a lease's TTL from the grant instead of restarting it.",
    file: "server/core/replica/lessor.ts",
    line: "  #stalledMs = 0;",
    broken: "  #stalledMs = 0;\n  #grantedMs = new Map();",
    and: [
      {
        file: "server/core/replica/lessor.ts",
        line: "this.#extend(id, remainingTtlSeconds, this.#options.electionTimeoutMs);",
        broken:
          "const grantedMs = this.#grantedMs.get(id);\n      this.#extend(id, remainingTtlSeconds, grantedMs === undefined ? this.#options.electionTimeoutMs : grantedMs - this.#nowMs);",
      },
      {
        file: "server/core/replica/lessor.ts",
        line: "onResult(result: CommandResult): void {",
        broken:
          'onResult(result: CommandResult): void {\n    if (result.kind === "lease-grant") this.#grantedMs.set(result.id, this.#nowMs);',
      },
    ],
  },
  {
    name: "replica/renewed-without-quorum",
    description: "A leader renews a lease without confirming its leadership.",
    file: "server/core/replica/leader-forwarder.ts",
    line: "await leadershipBarrier();",
    broken: "",
  },
  {
    name: "replica/renewed-while-revoked",
    description: "A keepalive renews a lease whose revocation is in flight.",
    file: "server/core/replica/lessor.ts",
    line: "const isRevoking = this.#revoking.size > 0 && this.#revoking.has(id);",
    broken: "const isRevoking = false;",
  },
  {
    name: "replica/expiry-forgotten",
    description: "A new leader never expires leases that were granted before its term.",
    file: "server/core/replica/lessor.ts",
    line: "for (const { id, remainingTtlSeconds } of this.#options.leases.list()) {",
    broken: "for (const { id, remainingTtlSeconds } of []) {",
  },
  {
    name: "replica/forwarded-again-early",
    description: "A forwarded proposal is resent to the next leader before it is known to be lost.",
    file: "server/core/replica/proposals/route.ts",
    line: "onRoleState({ role, leader }: RoleState): void {",
    broken:
      "onRoleState({ role, leader, term }: RoleState): void {\n    for (const id of this.#forwarded.onApplied(term)) this.#lose(id, true);",
  },
  {
    name: "replica/deletion-made-again",
    description: "A delete that finishes after entries of a newer term is treated as lost and proposed again.",
    file: "server/core/replica/apply-loop.ts",
    line: "if (isApplying) proposals.begin(id);",
    broken: "",
  },
  {
    name: "replica/revoke-reports-old-revision",
    description: "A large revoke is acknowledged with the revision before it.",
    file: "server/core/replica/apply-loop.ts",
    line: "revision: machine.mvcc.currentRevision };",
    broken: "revision: machine.mvcc.currentRevision - 1 };",
  },
  {
    name: "replica/expiry-overtaken",
    description: "An expiry waits outside the log for an incremental delete, and later entries overtake it.",
    file: "server/core/replica/replica.ts",
    line: "if (mayWait && this.machine.isBlocked(command))",
    broken: "if (this.machine.isBlocked(command))",
  },
  {
    name: "replica/join-overtaken",
    description:
      "The txn of a cancelled Lock waits outside the log for an incremental delete, and its retry overtakes it.",
    file: "server/core/replica/replica.ts",
    line: 'command.kind !== "txn" || !dependsOnLeaseKeys(command);',
    broken: "true;",
  },
  {
    name: "replica/forwarded-outlive-snapshot",
    description: "A proposal that a snapshot may contain is treated as lost and proposed again.",
    file: "server/core/replica/proposals/forwarded.ts",
    line: "if (sentTerm === undefined || sentTerm > term) break;",
    broken: "if (true) break;",
  },
  {
    name: "replica/pending-called-refused",
    description: "On shutdown, pending proposals are reported as not applied although their outcome is unknown.",
    file: "server/core/replica/proposals/table.ts",
    line: 'new ReplicaError("stopped-waiting")',
    broken: 'new ReplicaError("stopped")',
  },
  {
    name: "replica/half-command-flushed",
    description: "A flush may contain a partially applied command.",
    file: "server/core/storage/buffered-backend.ts",
    line: "for (let wait = waitForBoundary?.(); wait !== undefined; wait = waitForBoundary?.()) await wait;",
    broken: "",
  },
  {
    name: "replica/majority-of-answers",
    description: "The hash majority is computed over the responding members instead of all members.",
    file: "server/core/replica/maintenance/corruption-checks.ts",
    line: "votesOf(ids) > memberCount / 2",
    broken: "votesOf(ids) > hashes.length / 2",
  },
  {
    name: "replica/first-hash-is-right",
    description: "The member that compares hashes assumes that its own hash is correct.",
    file: "server/core/replica/maintenance/corruption-checks.ts",
    line: "const majority = byHash.values().find((ids) => votesOf(ids) > memberCount / 2);",
    broken: "const [majority] = byHash.values();",
  },
];
