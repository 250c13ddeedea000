// Describes commands for the audit log and for slow-request warnings. The result never contains a value or a secret.
import type { ByteString } from "../../../lib/bytes/byte-string.ts";
import type { LogFields } from "../../../lib/log/logger.ts";
import type { Command, Operation, TxnOperation } from "../state/command.ts";
import { type KeyRange, rangeEndOf, startOf } from "../state/key-range.ts";
import type { OperationResult } from "../state/outcome.ts";

/**
 * - `complete`: every write, for a request that may have changed something. The size of each write is bounded.
 * - `brief`: of bounded size, for anything that any client can cause at no cost.
 */
export type Detail = "brief" | "complete";

/** Longer keys and names are truncated, because clients choose them, and log collectors drop or cut long lines. */
export const maxLoggedBytes: { readonly [D in Detail]: number } = { brief: 256, complete: 1024 };
const maxBriefWrites = 16;

/** Converts a key or name to text. Invalid UTF-8 becomes U+FFFD. */
export function loggedText(bytes: ByteString, detail: Detail = "brief"): string {
  const text = Buffer.from(bytes.slice(0, maxLoggedBytes[detail]), "latin1").toString();
  return bytes.length > maxLoggedBytes[detail] ? `${text}…` : text;
}

/**
 * Returns the field `name`. A complete description also has the logged bytes in hexadecimal if they are not UTF-8, and the
 * size of a key that is truncated.
 */
export function describeKey(name: string, key: ByteString, detail: Detail): LogFields {
  const text = loggedText(key, detail);
  if (detail === "brief") return { [name]: text };
  const logged = key.slice(0, maxLoggedBytes.complete);
  return {
    [name]: text,
    ...(text.includes("\ufffd") && { [`${name}Hex`]: Buffer.from(logged, "latin1").toString("hex") }),
    ...(logged.length < key.length && { [`${name}Bytes`]: key.length }),
  };
}

export const describeRange = (range: KeyRange, detail: Detail = "brief"): LogFields => ({
  ...describeKey("key", startOf(range), detail),
  ...(range.kind === "key" ? {} : describeKey("rangeEnd", rangeEndOf(range), detail)),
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
export function describeCommand(command: Command | Operation, detail: Detail = "brief"): LogFields {
  switch (command.kind) {
    case "put":
      return {
        ...describeKey("key", command.key, detail),
        ...(command.lease === 0n ? {} : { lease: hex(command.lease) }),
      };
    case "range":
    case "delete-range":
      return describeRange(command.range, detail);
    case "txn":
      return describeTxn(command, detail);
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
    case "user-add":
    case "role-add":
      return { name: loggedText(command.name) };
    case "user-grant-role":
      return { name: loggedText(command.name), role: loggedText(command.role) };
    case "role-grant-permission":
      return {
        name: loggedText(command.name),
        permType: command.permission.type,
        ...describeRange(command.permission.range),
      };
    default:
      return {};
  }
}

/** Lists the writes of both branches, since the request does not determine which one runs. */
function describeTxn(txn: TxnOperation, detail: Detail): LogFields {
  const writes: LogFields[] = [];
  let writeCount = 0;
  let firstWrite: ByteString | undefined;
  let firstRead = txn.compares[0]?.range;
  const visit = (operation: Operation): void => {
    if (operation.kind === "txn") for (const branch of [operation.success, operation.failure]) branch.forEach(visit);
    else if (operation.kind === "range") firstRead ??= operation.range;
    else if (operation.kind !== "empty") {
      writeCount++;
      firstWrite ??= operation.kind === "put" ? operation.key : startOf(operation.range);
      if (detail === "complete" || writeCount <= maxBriefWrites)
        writes.push({ kind: operation.kind, ...describeCommand(operation, detail) });
    }
  };
  visit(txn);
  const key = firstWrite ?? (firstRead && startOf(firstRead));
  return { key: key && loggedText(key), writeCount, writes };
}

/** Formats an ID as the CLI does. */
export const hex = (id: bigint): string => BigInt.asUintN(64, id).toString(16);
