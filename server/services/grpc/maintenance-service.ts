// The Maintenance service: status, alarms, defragmentation, hashes, snapshots, leadership transfer and downgrade.

import type { SnapshotResponse } from "../../../proto/gen/etcdserverpb/rpc.ts";
import {
  type AlarmMember,
  AlarmRequest_AlarmAction,
  AlarmType,
  MaintenanceDefinition,
} from "../../../proto/gen/etcdserverpb/rpc.ts";
import type { Snapshots } from "../../backup/snapshots.ts";
import type { Alarm } from "../../core/state/command.ts";
import type { CallContext } from "../../transport/call-context.ts";
import type { Caller } from "../auth/caller.ts";
import { type BoundService, bindService } from "./bound-service.ts";
import { downgrade, minorVersionOf } from "./downgrade.ts";
import { expectResult } from "./kv-service.ts";
import type { ServiceOptions } from "./service-options.ts";

export interface MaintenanceServiceOptions extends ServiceOptions {
  readonly snapshots: Snapshots;
  readonly apiVersion: string;
  /** Returns the database's size on disk and the part of it that is in use. */
  readonly storeSizeBytes: () => { readonly total: number; readonly inUse: number };
  /** Returns whether a running member has a history that has diverged from this member's. */
  readonly hasDivergedPeer: () => boolean;
  readonly quotaBytes: number;
}

const path = (method: string): string => `/${MaintenanceDefinition.fullName}/${method}`;

export function createMaintenanceService(options: MaintenanceServiceOptions): BoundService {
  const { replica, header, interceptor } = options;
  return bindService(MaintenanceDefinition, {
    status: interceptor.unary(path("Status"), async () => {
      const size = options.storeSizeBytes();
      const raft = replica.raftStatus();
      return {
        header: header.fields(),
        version: options.apiVersion,
        dbSize: BigInt(size.total),
        leader: raft.leader ?? 0n,
        raftIndex: BigInt(raft.commit),
        raftTerm: BigInt(raft.term),
        raftAppliedIndex: BigInt(replica.machine.appliedIndex),
        errors: [
          ...(raft.leader === undefined ? ["etcdserver: no leader"] : []),
          ...(options.hasDivergedPeer() ? ["another member's history has diverged from this one"] : []),
          ...replica.health.alarms().map(alarmText),
          ...[replica.health.diskProblem, replica.health.stall].filter((problem) => problem !== undefined),
        ],
        dbSizeInUse: BigInt(size.inUse),
        isLearner: raft.confState.learners.includes(replica.memberId),
        storageVersion: minorVersionOf(options.apiVersion),
        dbSizeQuota: BigInt(options.quotaBytes),
        downgradeInfo: {
          enabled: replica.machine.downgradeTarget !== "",
          targetVersion: replica.machine.downgradeTarget,
        },
      };
    }),
    alarm: interceptor.unary(path("Alarm"), async ({ action, alarm, memberID }, _context, { principal }) => {
      const types = typesOf(alarm);
      if (action === AlarmRequest_AlarmAction.GET) {
        await replica.readBarrier();
        const raised = replica.health.alarms().filter(({ type }) => types.includes(type));
        return { header: header.fields(), alarms: raised.map(toAlarmMember) };
      }
      const isRaised = action === AlarmRequest_AlarmAction.ACTIVATE;
      const changed: Alarm[] = [];
      // Activating or deactivating alarm type NONE does nothing.
      for (const type of alarm === AlarmType.NONE ? [] : types) {
        const target = { memberId: memberID, type };
        const { result } = await replica.proposeInternal({ kind: "alarm", alarm: target, isRaised }, principal);
        if (expectResult(result, "alarm").isKnown) changed.push(target);
      }
      return { header: header.fields(), alarms: changed.map(toAlarmMember) };
    }),
    defragment: interceptor.unary(path("Defragment"), async () => {
      await replica.maintenance.defragment();
      // etcd's response has no header.
      return { header: undefined };
    }),
    hash: interceptor.unary(path("Hash"), async (_request, { signal }) => {
      const hash = await options.snapshots.hash(signal);
      return { header: header.fields(), hash };
    }),
    hashKV: interceptor.unary(path("HashKV"), async ({ revision }, { signal }) => {
      const found = await replica.maintenance.keyHashes.at(Number(revision), signal);
      return {
        header: header.fields(),
        hash: found.hash,
        compactRevision: BigInt(found.compactRevision),
        hashRevision: BigInt(found.revision),
      };
    }),
    snapshot: interceptor.stream(path("Snapshot"), (_request, context, caller) =>
      streamSnapshot(options, context, caller),
    ),
    moveLeader: interceptor.unary(path("MoveLeader"), async ({ targetID }) => {
      await replica.leaderTransfer.moveTo(targetID);
      // etcd's response has no header.
      return { header: undefined };
    }),
    downgrade: interceptor.unary(path("Downgrade"), async (request, _context, caller) => {
      const version = await downgrade(replica, options.apiVersion, request, caller);
      return { header: header.fields(), version };
    }),
  });
}

const wireTypes: { readonly [T in Alarm["type"]]: AlarmType } = {
  "no-space": AlarmType.NOSPACE,
  corrupt: AlarmType.CORRUPT,
};

/** Returns the alarm types that a request selects. NONE selects all. */
function typesOf(wireType: AlarmType): readonly Alarm["type"][] {
  const all = ["no-space", "corrupt"] as const;
  return all.filter((type) => wireType === AlarmType.NONE || wireTypes[type] === wireType);
}

function toAlarmMember({ memberId, type }: Alarm): AlarmMember {
  return { memberID: memberId, alarm: wireTypes[type] };
}

/** Formats an alarm as etcd does in `StatusResponse.errors`. */
function alarmText({ memberId, type }: Alarm): string {
  return `memberID:${memberId} alarm:${type === "no-space" ? "NOSPACE" : "CORRUPT"} `;
}

// Implements Maintenance.Snapshot. As in etcd, the file is streamed in messages, followed by its SHA-256 digest.

/**
 * Sizes of the snapshot's messages. Large ones take less CPU time. The small size, which is etcd's, fits the memory
 * that every connection is guaranteed, so a snapshot still works when other clients have filled the pool.
 */
const blobBytes = { large: 768 * 1024, small: 32 * 1024 } as const;

export async function* streamSnapshot(
  { snapshots, apiVersion }: Pick<MaintenanceServiceOptions, "snapshots" | "apiVersion">,
  context: CallContext,
  caller: Caller,
): AsyncIterable<SnapshotResponse> {
  const snapshot = await snapshots.take(context.signal);
  const { sendQuota } = context;
  let remainingBytes = snapshot.sizeBytes;
  try {
    for await (const chunk of snapshot.chunks()) {
      for (let at = 0; at < chunk.length;) {
        // Authorize each message, because the caller may lose the root role while the snapshot is taken or
        // downloaded.
        caller.check("root");
        const blob = chunk.subarray(
          at,
          at + (sendQuota?.hasSpaceFor(blobBytes.large) ? blobBytes.large : blobBytes.small),
        );
        at += blob.length;
        // The trailing digest is not included in the size.
        remainingBytes = Math.max(0, remainingBytes - blob.length);
        // etcd's response has no header.
        yield { header: undefined, remainingBytes: BigInt(remainingBytes), blob, version: apiVersion };
      }
    }
  } finally {
    await snapshot.close();
  }
}
