// The types of a history: requests, results and their times. Keys and values are byte strings. The simulator, the chaos
// test and unit tests all record histories in this form.

/** A single key, or the keys in [from, to); no `to` means to the end. */
export type Keys =
  | { readonly kind: "key"; readonly key: string }
  | { readonly kind: "interval"; readonly from: string; readonly to: string | undefined };

export interface KeyValue {
  readonly key: string;
  readonly value: string;
  readonly createRevision: number;
  readonly modRevision: number;
  readonly version: number;
  readonly lease: bigint;
}

export interface PutRequest {
  readonly kind: "put";
  readonly key: string;
  readonly value: string;
  /** 0n means no lease. */
  readonly lease: bigint;
  readonly wantsPrevious?: boolean;
  readonly ignoresValue?: boolean;
  readonly ignoresLease?: boolean;
}

export interface DeleteRequest {
  readonly kind: "delete";
  readonly keys: Keys;
  readonly wantsPrevious?: boolean;
}

export interface RangeRequest {
  readonly kind: "range";
  readonly keys: Keys;
  /** 0 or absent means the current revision. */
  readonly revision?: number;
  /** 0 or absent means no limit. */
  readonly limit?: number;
  readonly isCountOnly?: boolean;
  readonly isKeysOnly?: boolean;
  readonly sort?: { readonly target: "key" | "version" | "create" | "mod" | "value"; readonly isDescending: boolean };
  /** May be served from the member's local state. Checked separately in serializable-check.ts. */
  readonly isSerializable?: boolean;
}

export interface Compare {
  readonly keys: Keys;
  readonly result: "equal" | "greater" | "less" | "not-equal";
  readonly operand:
    | { readonly target: "version" | "create" | "mod"; readonly number: number }
    | { readonly target: "value"; readonly value: string }
    | { readonly target: "lease"; readonly lease: bigint };
}

export interface TxnRequest {
  readonly kind: "txn";
  readonly compares: readonly Compare[];
  readonly success: readonly TxnStep[];
  readonly failure: readonly TxnStep[];
}

export type TxnStep = PutRequest | DeleteRequest | RangeRequest | TxnRequest;

export type Request =
  | TxnStep
  | { readonly kind: "lease-grant"; readonly id: bigint; readonly ttlSeconds: number }
  | { readonly kind: "lease-revoke"; readonly id: bigint }
  /** The revocation of an expired lease by the cluster. It has no client, so its outcome is always unknown. */
  | { readonly kind: "lease-expiry"; readonly id: bigint }
  | { readonly kind: "compact"; readonly revision: number };

/** `revision` is the store revision from the response header, or undefined if the client did not receive it. */
export interface PutResult {
  readonly kind: "put";
  readonly revision: number | undefined;
  readonly previous?: KeyValue | undefined;
}

export interface DeleteResult {
  readonly kind: "delete";
  readonly revision: number | undefined;
  readonly deleted: number;
  readonly previous?: readonly KeyValue[] | undefined;
}

export interface RangeResult {
  readonly kind: "range";
  readonly revision: number | undefined;
  readonly keyValues: readonly KeyValue[];
  readonly count: number;
  readonly hasMore: boolean;
}

export interface TxnResult {
  readonly kind: "txn";
  readonly revision: number | undefined;
  readonly succeeded: boolean;
  readonly results: readonly TxnStepResult[];
}

export type TxnStepResult = PutResult | DeleteResult | RangeResult | TxnResult;

/** A rejection that depends on the state. It must be linearizable, like a read. */
export type Refusal = "key-not-found" | "lease-not-found" | "lease-exists" | "compacted" | "future-revision";

export type Result =
  | TxnStepResult
  | { readonly kind: "lease-grant"; readonly revision: number | undefined }
  | { readonly kind: "lease-revoke"; readonly revision: number | undefined }
  | { readonly kind: "compact"; readonly revision: number | undefined }
  | { readonly kind: "refused"; readonly reason: Refusal };

/**
 * - `returned`: the response arrived at `time`.
 * - `unknown`: the request may have been applied, may be applied later, or may never be.
 * - `failed`: the request was not applied and never will be.
 */
export type Outcome =
  | { readonly kind: "returned"; readonly time: number; readonly result: Result }
  /** `told` is the result if the request was applied. Used when a counterexample is shrunk. */
  | { readonly kind: "unknown"; readonly told?: Result }
  | { readonly kind: "failed" };

export interface Operation {
  /** Unique in its history. */
  readonly id: number;
  /** The client and member, for reports only. */
  readonly client: string;
  readonly request: Request;
  /** The invocation time on the history's clock. An operation that returned at the same time counts as concurrent. */
  readonly invokedAt: number;
  readonly outcome: Outcome;
}

/** One change, as watchers see it. Deletes have no value, version, lease or create revision. */
export interface Change {
  readonly kind: "put" | "delete";
  readonly keyValue: KeyValue;
}

/** All changes of one revision, in order. */
export interface RevisionChanges {
  readonly revision: number;
  readonly changes: readonly Change[];
}

export function includesKey(keys: Keys, key: string): boolean {
  if (keys.kind === "key") return keys.key === key;
  return key >= keys.from && (keys.to === undefined || key < keys.to);
}
