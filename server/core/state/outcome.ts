// The results of applying commands. They are deterministic; the member that proposed a command responds with its
// result.
import type { LoginCommand } from "./auth/auth-command.ts";
import type { LeaseCheckpoint } from "./command.ts";
import type { StateError } from "./errors.ts";
import type { AppliedBatch } from "./mvcc/events.ts";
import type { KeyValueList } from "./mvcc/key-value-blocks.ts";
import type { RangeResult } from "./range-read.ts";

export interface PutResult {
  readonly kind: "put";
  /** Revision of the store after the put. */
  readonly revision: number;
  /** The encoded mvccpb.KeyValue before the put, if it was requested and the key existed. */
  readonly previous: Uint8Array | undefined;
}

export interface DeleteRangeResult {
  readonly kind: "delete-range";
  readonly revision: number;
  readonly deleted: number;
  /** The deleted versions in key order, if requested. Blocks contain encoded fields of a DeleteRangeResponse. */
  readonly previous: KeyValueList;
}

export interface TxnResult {
  readonly kind: "txn";
  readonly revision: number;
  readonly succeeded: boolean;
  readonly results: readonly OperationResult[];
}

export type OperationResult = ({ readonly kind: "range" } & RangeResult) | PutResult | DeleteRangeResult | TxnResult;

interface RemovedLeases {
  /** The leases without keys that were removed because their owner was deleted. */
  readonly removedLeaseIds?: readonly bigint[];
}

const noLeases: readonly bigint[] = [];

/** Returns the IDs of the leases that a command has ended. */
export function endedLeasesOf(result: CommandResult): readonly bigint[] {
  if (result.kind === "lease-revoke") return [result.id];
  if (result.kind === "revision-bump") return result.revokedLeaseIds;
  if (result.kind === "auth" || result.kind === "lease-checkpoint") return result.removedLeaseIds ?? noLeases;
  return noLeases;
}

export type CommandResult =
  | PutResult
  | DeleteRangeResult
  | TxnResult
  | { readonly kind: "compact"; readonly revision: number }
  | { readonly kind: "lease-grant"; readonly id: bigint; readonly ttlSeconds: number; readonly revision: number }
  | { readonly kind: "lease-revoke"; readonly id: bigint; readonly revision: number }
  | ({ readonly kind: "lease-checkpoint"; readonly checkpoints: readonly LeaseCheckpoint[] } & RemovedLeases)
  | { readonly kind: "member-publish" }
  | { readonly kind: "history-begin" }
  | { readonly kind: "revision-bump"; readonly revokedLeaseIds: readonly bigint[] }
  /** An auth change was applied. */
  | ({ readonly kind: "auth"; readonly revision: number } & RemovedLeases)
  /** A token was issued and is valid from this entry on. The token refers to the entry by its `index`. */
  | { readonly kind: "login"; readonly login: LoginCommand; readonly index: number; readonly revision: number }
  /** A membership change was applied. */
  | { readonly kind: "membership" }
  /** An alarm was activated or disarmed. `isKnown` is false if the alarm to disarm was not active. */
  | { readonly kind: "alarm"; readonly isKnown: boolean }
  /** `isApplied` is false if the setting did not have the expected value. */
  | { readonly kind: "setting"; readonly isApplied: boolean }
  /** `existed` is whether the prefix had a quota before. */
  | { readonly kind: "quota-set"; readonly existed: boolean }
  | { readonly kind: "quota-count" }
  | { readonly kind: "downgrade" }
  | { readonly kind: "feature-version" }
  /** The entry had no command or an obsolete one, and had no effect. */
  | { readonly kind: "ignored"; readonly reason: string }
  /** The command failed validation and had no effect. */
  | { readonly kind: "rejected"; readonly error: StateError };

export interface ApplyOutcome {
  readonly result: CommandResult;
  /** The events to deliver to watchers before the client gets its response. */
  readonly events: AppliedBatch | undefined;
  /**
   * The command was applied, but `result` lacks key-values and must not be sent. This flag may differ between members.
   */
  readonly isResponseDropped?: true;
}
