// Describes commands for the audit log and for slow-request warnings. The result never contains a value or a secret.
import type { ByteString } from "../../lib/byte-string.ts";
import type { LogFields } from "../../lib/logger.ts";
import type { Command, Operation, TxnOperation } from "../state/command.ts";
import { type KeyRange, rangeEndOf, startOf } from "../state/key-range.ts";
import type { OperationResult } from "../state/outcome.ts";

/** Longer keys and names are truncated, because clients choose them. */
export const maxLoggedBytes = 256;
const maxLoggedOperations = 16;
/** Range deletes have their own limit, the default of --max-txn-ops, so that other writes cannot hide them. */
const maxLoggedRangeDeletes = 128;

/** Converts a key or name to text of bounded length. Invalid UTF-8 becomes U+FFFD. */
export function loggedText(bytes: ByteString): string {
  const text = Buffer.from(bytes.slice(0, maxLoggedBytes), "latin1").toString();
  return bytes.length > maxLoggedBytes ? `${text}…` : text;
}

export const describeRange = (range: KeyRange): LogFields => ({
  key: loggedText(startOf(range)),
  ...(range.kind === "key" ? {} : { rangeEnd: loggedText(rangeEndOf(range)) }),
});

/** Whether an operation can delete more than one key at once, in either branch and at any depth of a txn. */
export function deletesRange(operation: Operation): boolean {
  if (operation.kind === "txn") return operation.success.some(deletesRange) || operation.failure.some(deletesRange);
  return operation.kind === "delete-range" && operation.range.kind !== "key";
}

/** Whether an applied operation has deleted at least one key by range. */
export function hasDeletedRange(operation: Operation, result: OperationResult): boolean {
  if (result.kind === "delete-range") return result.deleted > 0 && deletesRange(operation);
  if (result.kind !== "txn" || operation.kind !== "txn") return false;
  const branch = result.succeeded ? operation.success : operation.failure;
  return result.results.some((each, index) => hasDeletedRange(branch[index]!, each));
}

/** Returns the keys and IDs that a command refers to. For a txn, `key` is the first key. */
export function describeCommand(command: Command | Operation): LogFields {
  switch (command.kind) {
    case "put":
      return { key: loggedText(command.key), ...(command.lease === 0n ? {} : { lease: hex(command.lease) }) };
    case "range":
    case "delete-range":
      return describeRange(command.range);
    case "txn":
      return describeTxn(command);
    case "compact":
      return { revision: command.revision };
    case "lease-grant":
    case "lease-revoke":
      return { lease: hex(command.id) };
    case "member-add":
      return { id: hex(command.member.id), peerURLs: command.member.peerUrls, isLearner: command.member.isLearner };
    case "member-update":
      return { id: hex(command.id), peerURLs: command.peerUrls };
    case "member-remove":
    case "member-promote":
      return { id: hex(command.id) };
    case "alarm":
      return { alarm: command.alarm.type, memberID: hex(command.alarm.memberId), isRaised: command.isRaised };
    case "feature-version":
      return { version: command.version };
    case "setting":
      return { name: command.name, isDeleted: command.value === undefined };
    default:
      return {};
  }
}

/** Lists the writes of both branches, since the request does not determine which one runs. */
function describeTxn(txn: TxnOperation): LogFields {
  const writes: LogFields[] = [];
  let writeCount = 0;
  let rangeDeleteCount = 0;
  let firstRead = txn.compares[0]?.range;
  const visit = (operation: Operation): void => {
    if (operation.kind === "txn") for (const branch of [operation.success, operation.failure]) branch.forEach(visit);
    else if (operation.kind === "range") firstRead ??= operation.range;
    else if (operation.kind !== "empty") {
      const isEarly = writeCount++ < maxLoggedOperations;
      if ((deletesRange(operation) && rangeDeleteCount++ < maxLoggedRangeDeletes) || isEarly)
        writes.push({ kind: operation.kind, ...describeCommand(operation) });
    }
  };
  visit(txn);
  return { key: writes[0]?.["key"] ?? (firstRead && loggedText(startOf(firstRead))), writeCount, writes };
}

/** Formats an ID as the CLI does. */
export const hex = (id: bigint): string => BigInt.asUintN(64, id).toString(16);
