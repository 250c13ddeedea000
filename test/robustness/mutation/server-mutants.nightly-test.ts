// Checks that the regular tests kill the mutants of storage, corruption detection and enrollment.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { test } from "node:test";
import { isLongRun } from "../../support/iterations.ts";
import { appMutants } from "./apps.ts";
import { commandMutants } from "./commands.ts";
import { consoleMutants } from "./console.ts";
import { importMutants } from "./imports.ts";
import { localApiMutants } from "./local-api.ts";
import { addTestFile, mutantEnvironment, mutate } from "./mutate.ts";
import { moveMutants, pkiMutants, renewalMutants } from "./pki.ts";
import { startMutants } from "./start.ts";

/** The sweep waits 45 seconds for a starved client, so only a long run uses it. */
const sweepKillers = [
  ["transport/ended-calls-recurse", "a burst and a disconnect: get on gRPC with compression$"],
  ["services/derived-context", "a reader that stops: replaying watch on gRPC with hasleader$"],
  ["services/local-stream-never-dropped", "a reader that stops: observe on gRPC with no feature"],
  ["proxy/second-upstream-stream", "a loss of the leader: every kind on proxy without auth"],
] as const;

const killers: readonly (readonly [mutant: string, file: string, test: string])[] = [
  [
    "state/hash-counts-superseded",
    "server/core/state/key-hash",
    "a known history has the hashes that etcd reported for it",
  ],
  ["transport/ended-calls-recurse", "server/transport/compression-queue", "the messages of ended calls"],
  ["services/derived-context", "server/services/backpressure", "the transport learns what a watch stream holds"],
  ["services/local-stream-never-dropped", "server/services/local-calls", "a caller that stops reading"],
  ["proxy/second-upstream-stream", "tools/proxy/upstream", "a watch that is added during"],
  ["proxy/unlimited-watches", "tools/proxy/client-watches", "coalesced watches are limited"],
  ["proxy/ended-keepalive-call-kept", "tools/proxy/keep-alives", "a shared keepalive stream has only"],
  ...(isLongRun ? sweepKillers : []).map(([name, title]) => [name, "robustness/abuse/sweep", title] as const),
  ["state/scrub-stale-version-unseen", "server/core/state/scrub", "stale and missing rows are detected"],
  ["state/create-order-at-any-revision", "server/core/state/create-order-cache", "reads of a wait queue match a scan"],
  ["state/create-order-during-delete", "server/core/state/create-order-cache", "reads of a wait queue match a scan"],
  ["state/create-order-survives-snapshot", "server/core/state/create-order-cache", "a reload empties the cache"],
  ["watch/replay-skips-start", "server/core/watch/limits", "a watcher of one key skips the replay"],
  ["watch/compacted-put-unseen", "server/core/watch/compaction-model", "with room in the summary"],
  ["watch/compacted-delete-unseen", "server/core/watch/compaction-model", "with room in the summary"],
  ["watch/unswept-delete-unseen", "server/core/watch/compaction-model", "with room in the summary"],
  ["watch/merge-keeps-older-revision", "server/core/watch/compaction-model", "with a full summary"],
  ["watch/stale-summary-trusted", "server/core/watch/compaction-model", "with room in the summary"],
  ["watch/summary-survives-snapshot", "server/core/watch/compaction-model", "with room in the summary"],
  ["watch/client-compaction-spares", "server/core/watch/compaction-model", "with room in the summary"],
  ["log/short-segment-accepted", "server/core/wal/recover", "zeros from any byte"],
  ["log/lost-segment-unseen", "server/core/wal/recover", "files that are missing"],
  ["state/scrub-end-unseen", "server/core/state/scrub", "stale and missing rows are detected"],
  ["state/revision-log-survives-snapshot", "server/core/state/revision-log", "a Raft snapshot replaces the metadata"],
  ["state/delayed-stamp-lowers-times", "server/core/state/revision-log", "skewed, delayed and reset clocks"],
  [
    "replica/deletion-made-again",
    "server/core/replica/large-commands",
    "an incremental delete that ends after entries",
  ],
  ["replica/expiry-overtaken", "server/core/replica/large-commands", "an expiry is logged at once"],
  ["replica/join-overtaken", "server/core/replica/large-commands", "a txn that joins a wait queue"],
  ["replica/reads-share-a-request", "server/core/replica/read-index", "reads of one turn share a request"],
  ["replica/majority-of-answers", "server/core/replica/corruption-checks", "members that differ from the majority"],
  ["replica/first-hash-is-right", "server/core/replica/corruption-checks", "members that differ from the majority"],
  [
    "storage/oldest-files-count",
    "robustness/crash/defragment",
    "recovery from an interrupted defragmentation keeps one complete store",
  ],
  ["repair/neighbors-unverified", "server/core/storage/lmdb-pages", "a flipped bit fails a range"],
  ["repair/node-count-unverified", "server/core/storage/lmdb-pages", "a flipped bit fails a range"],
  ["repair/snapshot-unverified", "server/core/replica/corruption-checks", "a leader sends no snapshot"],
  ["repair/outvoted-by-another-build", "server/core/replica/corruption-checks", "an outvoted member stops only"],
  ["repair/outcome-ignores-events", "server/core/replica/corruption-checks", "a follower that applies a write"],
  ["repair/disarmed-by-scrub-alone", "server/core/replica/corrupt-alarm", "2 voters: .* last one has another value"],
  ["repair/disarmed-by-old-hashes", "server/core/replica/corrupt-alarm", "2 voters: .* last one has another value"],
  ["repair/two-at-once", "server/core/replica/repair-handler", "a repair is granted to one"],
  ["repair/learner-replaces-voter-data", "server/lifecycle/repair", "a power loss at any step"],
  ["repair/unmounted-wal-repaired", "server/lifecycle/lost-data", "a member stops while its WAL"],
  ["repair/move-not-resumed", "server/lifecycle/repair", "a power loss at any step"],
  ["storage/commit-failure-ignored", "server/core/storage/generations", "a store rejects writes after a failure"],
  ["storage/copy-truncates-values", "server/core/storage/generations", "defragmentation copies every row"],
  ["namespaces/open-range-escapes", "sdk/admin/raw-namespace", "raw calls stay inside the namespace"],
  ["namespaces/context-goes-anywhere", "sdk/environment", "a context is used only with its own endpoints"],
  ["discovery/xds-serves-without-access", "tools/discovery/xds", "without access to the registry"],
  ["transport/namesake-hides-revoked-ca", "server/transport/member-chains", "a CRL revokes intermediate CAs"],
  ["pki/renewal-escapes-revocation", "server/pki/revocation", "a renewal is the same credential"],
  ["pki/unconfirmed-renewal-stored", "server/pki/applications", "a client reports a renewal that its predecessor"],
  ["discovery/xds-stale-server-rolls-back", "tools/discovery/xds", "a stale server sheds its clients"],
  ["services/no-reserve-for-root", "server/services/user-shares", "each user gets a quarter of the connections"],
  ["services/user-without-limit", "server/services/user-shares", "each user gets a quarter of the connections"],
  ["discovery/consul-field-overflows", "tools/discovery/consul-kv", "a ModifyIndex fits in 31 bits"],
  ["restore/backups-ignored", "server/pki/shared-cas", "backups of an earlier cluster prevent an empty one"],
  ["restore/forced-serves-at-once", "server/backup/force-fence", "a lock from a lost write"],
  ["restore/forced-reuses-revisions", "server/backup/force-fence", "a lock from a lost write"],
  ["restore/forced-unverified", "server/backup/force-fence", "a store with a bad row"],
  ["restore/forced-without-data", "server/backup/force-fence", "data that does not list the member"],
  ["restore/forced-changes-lineage", "server/backup/force-fence", "the lineage continues"],
  ...appMutants.map(({ name, killedBy: [file, title] }) => [name, `tools/cli/app/${file}`, title] as const),
  ...commandMutants.map(({ name, killedBy: [file, title] }) => [name, `tools/cli/${file}`, title] as const),
  ...localApiMutants.map(({ name, killedBy: [file, title] }) => [name, `tools/${file}`, title] as const),
  ...consoleMutants.map(({ name, killedBy: [file, title] }) => [name, `tools/console/${file}`, title] as const),
  ...importMutants.map(({ name, killedBy }) => [name, "tools/cli/client/import-records", killedBy] as const),
  ...startMutants.map(({ name, killedBy: [file, title] }) => [name, `server/lifecycle/${file}`, title] as const),
  ...renewalMutants.map(({ name }) => [name, "server/pki/applications", "a member renews only a current"] as const),
  // Each of these runs a cluster.
  ...(isLongRun ? ["discovery/consul-index-misses-deletion"] : []).map(
    (name) => [name, "tools/discovery/consul-kv", "deleting any number of keys"] as const,
  ),
  ["copies/declaration-ignored", "server/lifecycle/copies", "a copy does not disarm"],
  ["copies/answers-for-its-original", "server/lifecycle/copies", "a member that answers the leader"],
  ...moveMutants.map(({ name }) => [name, "server/pki/new-address", "a member keeps its data"] as const),
  ...(isLongRun ? pkiMutants : []).map(
    ({ name }) => [name, "server/pki/enrollment", "a cluster created with init"] as const,
  ),
];

for (const [mutant, file, name] of killers) {
  test(`${mutant} is killed`, () => {
    const mutated = addTestFile(mutate([mutant]), file);
    const { status, stdout } = spawnSync(
      process.execPath,
      ["--test-reporter=tap", `--test-name-pattern=${name}`, mutated],
      { encoding: "utf8", env: mutantEnvironment },
    );
    assert.equal(status, 1, stdout);
    // The test must fail on an assertion, not because it failed to load.
    assert.match(stdout, new RegExp(`^not ok \\d+ - ${name}`, "m"));
    assert.match(stdout, /code: 'ERR_ASSERTION'/);
  });
}
