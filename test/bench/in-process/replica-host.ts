// A replica with a real WAL and store but no listeners, assembled from the same components as in server.ts.

import { join } from "node:path";
import { createDeferred } from "../../../server/lib/deferred.ts";
import { silentLogger } from "../../../server/lib/logger.ts";
import { noMetrics } from "../../../server/lib/metrics.ts";
import { createRandom } from "../../../server/lib/random.ts";
import { systemClock } from "../../../server/lib/system-clock.ts";
import { systemDisk } from "../../../server/lib/system-disk.ts";
import { bootstrapSnapshot } from "../../../server/raft/config.ts";
import type { ReplicaErrorCode } from "../../../server/replica/errors.ts";
import { encodeConfState } from "../../../server/replica/membership/conf-state-codec.ts";
import { Replica } from "../../../server/replica/replica.ts";
import type { PeerResponse, Transport } from "../../../server/replica/transport.ts";
import { StateMachine } from "../../../server/state/state-machine.ts";
import { BufferedBackend } from "../../../server/storage/buffered-backend.ts";
import { LmdbStore } from "../../../server/storage/lmdb-store.ts";
import { SnapshotStore } from "../../../server/wal/snapshot-store.ts";
import { Wal } from "../../../server/wal/wal.ts";

const memberId = 1n;

export interface ReplicaHost {
  readonly replica: Replica;
  close(): Promise<void>;
}

/** Opens a single-member replica in an existing directory. Resolves when it is the leader. */
export async function openReplica(folder: string): Promise<ReplicaHost> {
  const clock = systemClock;
  const onFailed = (error: unknown): never => {
    throw error;
  };
  const backend = new BufferedBackend(new LmdbStore({ dir: join(folder, "store"), clock, metrics: noMetrics }));
  const machine = new StateMachine(backend);
  const beginning = bootstrapSnapshot([memberId]);
  machine.bootstrap(
    [{ id: memberId, name: "bench", peerUrls: [], clientUrls: [], isLearner: false, directoryId: 0n }],
    beginning.index,
    beginning.term,
  );
  machine.setConfiguration(encodeConfState(beginning.confState));
  const log = await Wal.open({
    disk: systemDisk,
    dir: join(folder, "log"),
    clock,
    logger: silentLogger,
    metrics: noMetrics,
    bootstrap: {
      base: { index: beginning.index, term: beginning.term },
      hardState: { term: beginning.term, vote: undefined, commit: beginning.index },
    },
    onSaved: (saveId) => replica.onSaved(saveId),
    onFailed,
  });
  const leads = createDeferred<void>();
  const replica: Replica = new Replica({
    memberId,
    confState: beginning.confState,
    initialPeers: [],
    machine,
    backend,
    wal: log,
    disk: systemDisk,
    dir: folder,
    snapshots: new SnapshotStore(systemDisk, join(folder, "snapshots"), clock),
    unfinished: undefined,
    transport: noTransport,
    clock,
    random: createRandom(1),
    logger: silentLogger,
    metrics: noMetrics,
    heartbeatIntervalMs: 100,
    electionTimeoutMs: 1000,
    maxRequestBytes: 1.5 * 1024 * 1024,
    quotaBytes: 0,
    slowApplyMs: 100,
    catchUpEntries: 5000,
    strictReconfigCheck: true,
    preVote: true,
    authTokenTtlMs: 300_000,
    hasDivergedPeer: () => false,
    onStateReplaced: () => undefined,
    onRemoved: () => undefined,
    onEvents: () => undefined,
    onRoleState: ({ leader }) => {
      if (leader !== undefined) leads.resolve();
    },
    onFailed,
  });
  replica.start();
  await leads.promise;
  await replica.readBarrier();
  return {
    replica,
    close: async () => {
      await replica.close();
      await log.close();
      await backend.close();
    },
  };
}

/** A transport for a single-member cluster. */
export const noTransport: Transport = {
  send: () => undefined,
  setPeers: () => undefined,
  call: async (): Promise<PeerResponse> => ({ kind: "failed", code: "no-leader" satisfies ReplicaErrorCode }),
  sendSnapshot: async () => undefined,
  connectedMs: () => undefined,
  close: async () => undefined,
};
