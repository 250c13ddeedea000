// What an encoded request would do to the store. This knows etcd's protocol, and nothing about the recipes.
import {
  type Compare,
  LeaseRevokeRequest,
  type RequestOp,
  TxnRequest,
} from "../../../../proto/gen/etcdserverpb/rpc.ts";
import type { UnaryRequest } from "../../../../sdk/internal/transport.ts";
import type { KeyValue } from "../../linearizability/operation.ts";
import type { Oracle } from "../oracle.ts";

const text = (bytes: Uint8Array): string => Buffer.from(bytes).toString();
const txnOf = ({ path, message }: UnaryRequest) => (path.endsWith("/Txn") ? TxnRequest.decode(message) : undefined);

const hasWrite = ({ success, failure }: TxnRequest): boolean =>
  [...success, ...failure].some(({ request }) =>
    request?.$case === "requestTxn" ? hasWrite(request.value) : request?.$case !== "requestRange",
  );

/** Whether the request can change a key. A lease that is granted without its client's knowledge has none, and expires. */
export function canWrite(request: UnaryRequest): boolean {
  const txn = txnOf(request);
  return txn === undefined ? /\/(Put|DeleteRange|LeaseRevoke)$/.test(request.path) : hasWrite(txn);
}

/** Whether the request may change a key if it arrives now. */
export function wouldWrite(request: UnaryRequest, truth: Oracle): boolean {
  const txn = txnOf(request);
  if (txn !== undefined) return txnWouldWrite(txn, truth);
  if (!request.path.endsWith("/LeaseRevoke")) return canWrite(request);
  const { ID } = LeaseRevokeRequest.decode(request.message);
  return !truth.leaseEnds.has(ID);
}

function txnWouldWrite({ compare, success, failure }: TxnRequest, truth: Oracle): boolean {
  return (compare.every((condition) => holds(condition, truth)) ? success : failure).some(({ request }) => {
    if (request?.$case === "requestTxn") return txnWouldWrite(request.value, truth);
    if (request?.$case === "requestPut") return !truth.leaseEnds.has(request.value.lease);
    return request?.$case === "requestDeleteRange" && keysIn(request.value, truth).length > 0;
  });
}

function keysIn(range: Pick<Compare, "key" | "rangeEnd">, truth: Oracle): KeyValue[] {
  const [start, end] = [text(range.key), text(range.rangeEnd)];
  return truth.live().filter(({ key }) => (end === "" ? key === start : key >= start && (end === "\0" || key < end)));
}

const operators = ["==", ">", "<", "!="];

function holds(condition: Compare, truth: Oracle): boolean {
  const target = condition.targetUnion!;
  const found = keysIn(condition, truth);
  const matches = <T>(actual: T, expected: T): boolean =>
    [actual === expected, actual > expected, actual < expected, actual !== expected][condition.result]!;
  if (target.$case === "value")
    return found.length > 0 && found.every(({ value }) => matches(value, text(target.value)));
  if (found.length === 0) return matches(0n, target.value);
  return found.every((keyValue) => matches(BigInt(keyValue[target.$case]), target.value));
}

/** Formats a request for the trace. */
export function describeRequest(request: UnaryRequest): string {
  const txn = txnOf(request);
  return `${request.path.split(".").at(-1)} ${txn === undefined ? "" : describeTxn(txn)}`;
}

function describeTxn({ compare, success, failure }: TxnRequest): string {
  const conditions = compare.map(({ key, result, targetUnion }) => {
    const value = targetUnion?.$case === "value" ? text(targetUnion.value) : targetUnion?.value;
    return `${targetUnion?.$case}(${text(key)}) ${operators[result]} ${value}`;
  });
  return `if [${conditions}] then [${success.map(describeOp)}] else [${failure.map(describeOp)}]`;
}

const describeOp = ({ request }: RequestOp): string =>
  request?.$case === "requestTxn"
    ? describeTxn(request.value)
    : `${request?.$case.replace("request", "")} ${text(request!.value.key)}`;
