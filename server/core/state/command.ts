// Commands that change the replicated state, and the operations of a txn. They are plain values, decoded by
// request-codec.ts and command-codec.ts and applied by state-machine.ts.
import type { ByteString } from "../../../lib/bytes/byte-string.ts";
import type { AuthCommand } from "./auth/auth-command.ts";
import type { Member } from "./cluster/member-codec.ts";
import type { KeyRange } from "./key-range.ts";

export interface PutOperation {
  readonly kind: "put";
  readonly key: ByteString;
  readonly value: Uint8Array;
  /** Lease to attach the key to; 0n for none. */
  readonly lease: bigint;
  readonly wantsPrevious: boolean;
  /** Keep the current value; the key must exist. */
  readonly ignoresValue: boolean;
  /** Keep the current lease; the key must exist. */
  readonly ignoresLease: boolean;
}

export interface DeleteRangeOperation {
  readonly kind: "delete-range";
  readonly range: KeyRange;
  readonly wantsPrevious: boolean;
}

export const sortOrders = ["none", "ascend", "descend"] as const;
export type SortOrder = (typeof sortOrders)[number];

export const sortTargets = ["key", "version", "create", "mod", "value"] as const;
export type SortTarget = (typeof sortTargets)[number];

export interface RangeOperation {
  readonly kind: "range";
  readonly range: KeyRange;
  /** Maximum number of keys to return; no limit if <= 0. */
  readonly limit: number;
  /** Revision to read at; the current revision if <= 0. */
  readonly revision: number;
  /** `unknown` if the request had an undefined enum value. */
  readonly sortOrder: SortOrder | "unknown";
  readonly sortTarget: SortTarget | "unknown";
  readonly isSerializable: boolean;
  readonly isKeysOnly: boolean;
  readonly isCountOnly: boolean;
  /** Revision filters, all inclusive; 0 disables a filter. */
  readonly minModRevision: number;
  readonly maxModRevision: number;
  readonly minCreateRevision: number;
  readonly maxCreateRevision: number;
}

export const compareResults = ["equal", "greater", "less", "not-equal"] as const;
export type CompareResult = (typeof compareResults)[number];

/** The target of a comparison and the value to compare it with. An omitted value is zero or empty. */
export type CompareOperand =
  | { readonly target: "version" | "create" | "mod"; readonly number: number }
  | { readonly target: "value"; readonly value: Uint8Array }
  | { readonly target: "lease"; readonly lease: bigint }
  | { readonly target: "unknown" };

export interface Compare {
  readonly range: KeyRange;
  readonly result: CompareResult | "unknown";
  readonly operand: CompareOperand;
}

export interface TxnOperation {
  readonly kind: "txn";
  readonly compares: readonly Compare[];
  readonly success: readonly Operation[];
  readonly failure: readonly Operation[];
}

/** An operation in a txn. `empty` represents a RequestOp whose oneof is not set. */
export type Operation =
  RangeOperation | PutOperation | DeleteRangeOperation | TxnOperation | { readonly kind: "empty" };

export interface LeaseCheckpoint {
  readonly id: bigint;
  readonly remainingTtlSeconds: number;
}

export type MemberAttributes = Pick<Member, "id" | "name" | "clientUrls" | "directoryId">;

/**
 * - `no-space`: the storage quota is exceeded; requests that grow the store are rejected.
 * - `corrupt`: members have inconsistent data; all key and lease writes are rejected.
 */
export type AlarmType = "no-space" | "corrupt";

export interface Alarm {
  readonly memberId: bigint;
  readonly type: AlarmType;
}

/** A member that is being added. It has no name until it starts. */
export type NewMember = Pick<Member, "id" | "peerUrls" | "isLearner">;

/** A change of cluster membership. */
export type MembershipCommand =
  | { readonly kind: "member-add"; readonly member: NewMember; readonly learnersMax: number }
  | { readonly kind: "member-remove"; readonly id: bigint }
  | { readonly kind: "member-update"; readonly id: bigint; readonly peerUrls: readonly string[] }
  | { readonly kind: "member-promote"; readonly id: bigint };

/** Sets or deletes a cluster setting (cluster/settings-table.ts). */
export interface SettingCommand {
  readonly kind: "setting";
  readonly name: string;
  /** Undefined deletes the setting. */
  readonly value: string | undefined;
  /** Apply the change only if the setting has this value. An undefined value means that it must not exist. */
  readonly expected?: { readonly value: string | undefined };
}

/** Sets the quota of a prefix. A limit of 0 means none, and the quota is removed if both are 0. */
export interface QuotaSetCommand {
  readonly kind: "quota-set";
  readonly prefix: ByteString;
  readonly maxKeys: number;
  readonly maxBytes: number;
}

/** Adds the next `maxKeys` existing keys to the usage of a new quota (quota/quota-table.ts). */
export interface QuotaCountCommand {
  readonly kind: "quota-count";
  readonly prefix: ByteString;
  readonly maxKeys: number;
}

/** A change to the replicated state, applied atomically. */
export type Command =
  | PutOperation
  | DeleteRangeOperation
  | TxnOperation
  | CompactCommand
  /** `capacity` is the number of leases that users share (lease/lease-owners.ts). Without it, there is no limit. */
  | {
      readonly kind: "lease-grant";
      readonly id: bigint;
      readonly ttlSeconds: number;
      readonly capacity?: number | undefined;
    }
  | { readonly kind: "lease-revoke"; readonly id: bigint; readonly expiry: LeaseExpiry | undefined }
  | { readonly kind: "lease-checkpoint"; readonly checkpoints: readonly LeaseCheckpoint[] }
  | { readonly kind: "member-publish"; readonly member: MemberAttributes }
  /** Sets the history ID. An existing ID is replaced only if `isForced` is set. */
  | { readonly kind: "history-begin"; readonly historyId: bigint; readonly isForced: boolean }
  /** Revokes `lockLeaseIds` and the leases with a TTL of at most `sessionTtlSeconds`, advances to `revision`, and compacts all history. */
  | {
      readonly kind: "revision-bump";
      readonly revision: number;
      readonly sessionTtlSeconds: number;
      readonly lockLeaseIds: readonly bigint[];
    }
  /** Raises the cluster feature version; has no effect if it is already at least `version`. */
  | { readonly kind: "feature-version"; readonly version: number }
  | MembershipCommand
  | AuthCommand
  | SettingCommand
  | QuotaSetCommand
  | QuotaCountCommand
  | { readonly kind: "alarm"; readonly alarm: Alarm; readonly isRaised: boolean }
  /** Sets the downgrade target version, such as `3.5.0`. An empty target cancels the downgrade. */
  | { readonly kind: "downgrade"; readonly target: string };

/** Marks a revoke as caused by lease expiry. `term` is the term of the leader that observed the expiry. */
export interface LeaseExpiry {
  readonly term: number;
}

export interface CompactCommand {
  readonly kind: "compact";
  readonly revision: number;
  readonly isPhysical: boolean;
  /**
   * Why a member proposed the compaction; absent for a client's. It has no effect on the replicated state. `schedule` stands for
   * etcd's flags for auto-compaction.
   */
  readonly reason?: "retention" | "quota" | "schedule";
}

/** Whether a txn has only serializable ranges, so that a member may serve it without asking a quorum. */
export function isSerializable({ success, failure }: TxnOperation): boolean {
  const isLocal = (operation: Operation): boolean => operation.kind === "range" && operation.isSerializable;
  return success.every(isLocal) && failure.every(isLocal);
}
