// Classifies requests for rate limiting and traffic counting.

import type { ByteString } from "../../../lib/bytes/byte-string.ts";
import type { DeleteRangeOperation, Operation, TxnOperation } from "../../core/state/command.ts";
import { addsToStore } from "../../core/state/guards.ts";
import type { MvccStore } from "../../core/state/mvcc/mvcc-store.ts";
import { sizeOf } from "../../core/state/quota/measure.ts";
import type { WireRequest } from "../grpc/definitions.ts";
import type { RequestKind } from "./rate-limiter.ts";

/**
 * Shared by the local calls that serve one request of the Lock, Election or v2 API. Only the first is checked against
 * the rate limit, so that a request is not rejected after it has written, and a waiter does not lose its position.
 */
export interface RateTicket {
  kind: RequestKind;
  isAdmitted: boolean;
}

export const createTicket = (kind: RequestKind): RateTicket => ({ kind, isAdmitted: false });

export type Classifier = (request: never) => RequestKind;

/** A larger request that goes to the WAL counts as a write, even if it stores nothing. */
const maxUnmeteredBytes = 4096;

const classifiers: { readonly [path: string]: Classifier } = {
  "/etcdserverpb.KV/Put": () => "write",
  "/etcdserverpb.KV/DeleteRange": ({ operation, bytes }: WireRequest<DeleteRangeOperation>) =>
    operation.range.kind === "key" && bytes.length <= maxUnmeteredBytes ? "release" : "write",
  "/etcdserverpb.KV/Txn": ({ operation, bytes }: WireRequest<TxnOperation>) => {
    const kind = kindOfTxn(operation);
    return kind === "read" || bytes.length <= maxUnmeteredBytes ? kind : "write";
  },
  "/etcdserverpb.Lease/LeaseGrant": () => "write",
  "/etcdserverpb.Lease/LeaseRevoke": () => "release",
  // A client that has lost its connection must be able to bind its leases again, or it loses them. The member batches these writes.
  "/quoratepb.LeaseBinding/Bind": () => "exempt",
  // Clients call these two when they connect, before they can renew a lease.
  "/etcdserverpb.Maintenance/Status": () => "exempt",
  "/etcdserverpb.Cluster/MemberList": () => "exempt",
};

/** Returns the classifier for the requests of an RPC that authenticates its caller. */
export const classifierOf = (path: string): Classifier => classifiers[path] ?? (() => "read");

function kindOfTxn(txn: TxnOperation): RequestKind {
  if (addsToStore(txn)) return "write";
  const [first] = txn.success;
  // The SDK detects a replaced store with an empty nested txn, and a rejection would hide the replacement.
  if (first?.kind === "txn" && sizeOfTxn(txn) === 1 && sizeOfTxn(first) === 0) return "exempt";
  const changes = [...txn.success, ...txn.failure].filter(({ kind }) => kind !== "range");
  if (changes.length === 0) return "read";
  return changes.every((change) => change.kind === "delete-range" && change.range.kind === "key") ? "release" : "write";
}

const sizeOfTxn = ({ compares, success, failure }: TxnOperation): number =>
  compares.length + success.length + failure.length;

/** Returns the key of a put, or of the last put in the success branch of a txn. */
export function keyPutBy(operation: Operation): ByteString | undefined {
  if (operation.kind === "put") return operation.key;
  return operation.kind === "txn" ? operation.success.findLast((inner) => inner.kind === "put")?.key : undefined;
}

/** Measuring a value reads it. After this many bytes, the remaining values are assumed to have the last one's size. */
const maxMeasuredBytes = 4 * 1024 * 1024;

/** Estimates the bytes that puts with `ignore_value`, in any branch, write again although the request omits them. */
export function rewrittenBytes(mvcc: MvccStore, request: Operation): number {
  if (request.kind !== "txn" && !(request.kind === "put" && request.ignoresValue)) return 0;
  let total = 0;
  let last = 0;
  const visit = (operation: Operation): void => {
    if (operation.kind === "txn") {
      operation.success.forEach(visit);
      operation.failure.forEach(visit);
    } else if (operation.kind === "put" && operation.ignoresValue) {
      if (total < maxMeasuredBytes) {
        const version = mvcc.current(operation.key);
        last = version === undefined ? 0 : sizeOf(mvcc, version) - version.key.length;
      }
      total += last;
    }
  };
  visit(request);
  return total;
}
