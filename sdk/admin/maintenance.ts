// The Maintenance service: status, alarms, defragmentation, hashes and snapshots.

import { createDeferred, type Deferred, onAbort } from "../../lib/async/abort.ts";
import { keepAliveDuring, keepProcessAlive } from "../../lib/time/keep-process-alive.ts";
import {
  AlarmRequest_AlarmAction,
  AlarmType,
  DowngradeRequest_DowngradeAction,
} from "../../proto/gen/etcdserverpb/rpc.ts";
import { maintenanceMethods } from "../call/methods.ts";
import { abortError, toClientError } from "../call/server-errors.ts";
import type { UnaryInvoker } from "../call/unary-invoker.ts";
import { CallFailure, grpcStatus } from "../connection/grpc-status.ts";
import { checkCallOptions } from "../internal/options.ts";
import { type Header, toHeader } from "../keys/key-value.ts";
import type { CallOptions } from "../options.ts";

/** The status of one member, from etcd's `StatusResponse`. */
export interface MemberStatus {
  readonly header: Header;
  /** The etcd version that the member reports. */
  readonly version: string;
  /** The size of the database on disk. */
  readonly dbSizeBytes: number;
  /** The part of the database that is in use. Defragmentation releases the rest. */
  readonly dbSizeInUseBytes: number;
  /** The storage quota; 0 if the server does not report it (etcd before 3.6). */
  readonly dbSizeQuotaBytes: number;
  /** Member ID of the leader as known to this member; `0n` if there is none. */
  readonly leaderId: bigint;
  readonly raftTerm: bigint;
  /** The committed Raft index. */
  readonly raftIndex: bigint;
  readonly raftAppliedIndex: bigint;
  readonly isLearner: boolean;
  readonly storageVersion: string;
  /** Active alarms and other errors. */
  readonly errors: readonly string[];
  /** The state of a cluster downgrade, if the server reports it. */
  readonly downgrade: { readonly isEnabled: boolean; readonly targetVersion: string } | undefined;
}

/** An alarm and the member that it concerns. */
export interface Alarm {
  readonly memberId: bigint;
  /** `NOSPACE`: the storage quota is exceeded. `CORRUPT`: data corruption was detected. */
  readonly alarm: "NOSPACE" | "CORRUPT";
}

/** Number of buffered messages at which a snapshot stream is paused. */
const maxQueuedMessages = 16;

const downgradeActions = {
  validate: DowngradeRequest_DowngradeAction.VALIDATE,
  enable: DowngradeRequest_DowngradeAction.ENABLE,
  cancel: DowngradeRequest_DowngradeAction.CANCEL,
} as const;

/**
 * Maintenance operations, available as `client.maintenance`. Most apply only to the connected member; to address a
 * specific one, use `client.clone({ endpoints })`.
 */
export class Maintenance {
  readonly #invoker: UnaryInvoker;
  readonly #connectTimeoutMs: number;

  /** @internal */
  constructor(invoker: UnaryInvoker, connectTimeoutMs: number) {
    this.#invoker = invoker;
    this.#connectTimeoutMs = connectTimeoutMs;
  }

  /** Returns the status of the connected member (`Status`). */
  async status(options: CallOptions = {}): Promise<MemberStatus> {
    const response = await this.#invoker.unary(maintenanceMethods.status, {}, options);
    const { downgradeInfo } = response;
    return {
      header: toHeader(response.header),
      version: response.version,
      dbSizeBytes: Number(response.dbSize),
      dbSizeInUseBytes: Number(response.dbSizeInUse),
      dbSizeQuotaBytes: Number(response.dbSizeQuota),
      leaderId: response.leader,
      raftTerm: response.raftTerm,
      raftIndex: response.raftIndex,
      raftAppliedIndex: response.raftAppliedIndex,
      isLearner: response.isLearner,
      storageVersion: response.storageVersion,
      errors: response.errors,
      downgrade:
        downgradeInfo === undefined
          ? undefined
          : { isEnabled: downgradeInfo.enabled, targetVersion: downgradeInfo.targetVersion },
    };
  }

  /** Lists the active alarms of the cluster. */
  alarms(options: CallOptions = {}): Promise<{ readonly header: Header; readonly alarms: readonly Alarm[] }> {
    return this.#alarm(AlarmRequest_AlarmAction.GET, { memberId: 0n, alarm: undefined }, options);
  }

  /** Activates an alarm. While `NOSPACE` is active, the cluster rejects writes that need space. */
  raiseAlarm(
    alarm: Alarm,
    options: CallOptions = {},
  ): Promise<{ readonly header: Header; readonly alarms: readonly Alarm[] }> {
    return this.#alarm(AlarmRequest_AlarmAction.ACTIVATE, alarm, options);
  }

  /** Deactivates an alarm. Remove its cause first, or it is raised again. */
  disarmAlarm(
    alarm: Alarm,
    options: CallOptions = {},
  ): Promise<{ readonly header: Header; readonly alarms: readonly Alarm[] }> {
    return this.#alarm(AlarmRequest_AlarmAction.DEACTIVATE, alarm, options);
  }

  async #alarm(
    action: AlarmRequest_AlarmAction,
    { memberId, alarm }: { readonly memberId: bigint; readonly alarm: Alarm["alarm"] | undefined },
    options: CallOptions,
  ): Promise<{ readonly header: Header; readonly alarms: readonly Alarm[] }> {
    const method = action === AlarmRequest_AlarmAction.GET ? maintenanceMethods.alarmGet : maintenanceMethods.alarm;
    const request = { action, memberID: memberId, alarm: AlarmType[alarm ?? "NONE"] };
    const { header, alarms } = await this.#invoker.unary(method, request, options);
    const known = alarms.map((entry) => ({
      memberId: entry.memberID,
      alarm: entry.alarm === AlarmType.CORRUPT ? ("CORRUPT" as const) : ("NOSPACE" as const),
    }));
    return { header: toHeader(header), alarms: known };
  }

  /** Releases free space in the member's database to the file system. The member may block requests meanwhile. */
  async defragment(options: CallOptions = {}): Promise<void> {
    await this.#invoker.unary(maintenanceMethods.defragment, {}, options);
  }

  /**
   * Returns a hash of all keys up to `revision` (default: the current one). Consistent members return the same hash.
   */
  async hashKv(options: { readonly revision?: bigint | undefined } & CallOptions = {}): Promise<{
    readonly header: Header;
    /** A 32-bit hash. */
    readonly hash: number;
    readonly compactRevision: bigint;
    /** The revision up to which keys were hashed; `0n` if the server does not report it (etcd before 3.6). */
    readonly hashRevision: bigint;
  }> {
    const request = { revision: options.revision ?? 0n };
    const { header, hash, compactRevision, hashRevision } = await this.#invoker.unary(
      maintenanceMethods.hashKv,
      request,
      checkCallOptions(options, ["revision"]),
    );
    return { header: toHeader(header), hash, compactRevision, hashRevision };
  }

  /**
   * Streams a snapshot of the member's store in chunks. The last 32 bytes are the SHA-256 of the preceding bytes. The
   * snapshot is as large as the store, so write the chunks to a file as they arrive. Never retried.
   */
  async *snapshot(options: CallOptions = {}): AsyncGenerator<
    {
      readonly blob: Uint8Array;
      readonly remainingBytes: number;
    },
    void,
    undefined
  > {
    // A retry is not possible, because some chunks may already have been consumed.
    const method = maintenanceMethods.snapshot;
    const { signal } = checkCallOptions(options, []);
    const queue: Uint8Array[] = [];
    let arrival: Deferred<void> | undefined;
    let end: { readonly failure: CallFailure | undefined } | undefined;
    const finish = (failure: CallFailure | undefined): void => {
      end ??= { failure };
      arrival?.resolve();
    };
    const ready = await acquire(this.#invoker, this.#connectTimeoutMs, signal);
    const { metadata } = await this.#invoker.metadata(options);
    const call = ready.connection.stream(method.path, metadata, {
      onMessage: (message) => {
        queue.push(message);
        if (queue.length >= maxQueuedMessages) call.pause();
        arrival?.resolve();
      },
      onEnd: finish,
    });
    const stopListening = onAbort(signal, () =>
      finish(new CallFailure(grpcStatus.canceled, "request aborted", "sent")),
    );
    const processRef = keepProcessAlive();
    try {
      call.write(method.request.encode({}).finish());
      call.endWriting();
      for (;;) {
        const message = queue.shift();
        if (message !== undefined) {
          if (queue.length === 0) call.resume();
          const { blob, remainingBytes } = method.response.decode(message);
          yield { blob, remainingBytes: Number(remainingBytes) };
        } else if (end !== undefined) {
          if (signal?.aborted) throw abortError(signal, "notApplied");
          if (end.failure !== undefined) throw toClientError(end.failure, method.kind, ready.endpoint.address.url);
          return;
        } else {
          arrival = createDeferred();
          await arrival.promise;
        }
      }
    } finally {
      processRef.cancel();
      stopListening();
      call.cancel();
    }
  }

  /** Transfers leadership to `memberId`. The request must be sent to the current leader. */
  async moveLeader(memberId: bigint, options: CallOptions = {}): Promise<void> {
    await this.#invoker.unary(maintenanceMethods.moveLeader, { targetID: memberId }, options);
  }

  /** Validates, starts or cancels a downgrade of the cluster to `version`. Returns the current cluster version. */
  async downgrade(
    action: "validate" | "enable" | "cancel",
    version: string,
    options: CallOptions = {},
  ): Promise<{ readonly header: Header; readonly version: string }> {
    const request = { action: downgradeActions[action], version };
    const response = await this.#invoker.unary(maintenanceMethods.downgrade, request, options);
    return { header: toHeader(response.header), version: response.version };
  }
}

async function acquire(invoker: UnaryInvoker, timeoutMs: number, signal: AbortSignal | undefined) {
  try {
    return invoker.pool.ready ?? (await keepAliveDuring(invoker.pool.acquire(timeoutMs, signal)));
  } catch (error) {
    if (signal?.aborted) throw abortError(signal, "notApplied");
    throw error instanceof CallFailure ? toClientError(error, "read", undefined) : error;
  }
}
