// Rejects commands while an alarm is active. Every member runs these checks in the same order, before any other.
import type { AlarmTable } from "./cluster/alarm-table.ts";
import type { Command, Operation, TxnOperation } from "./command.ts";
import { StateError } from "./errors.ts";

/** @throws StateError `corrupt`, `no-space` */
export function checkAlarms(alarms: AlarmTable, command: Command): void {
  if (alarms.isRaised("corrupt") && changing.has(command.kind)) throw new StateError("corrupt");
  if (alarms.isRaised("no-space") && addsToStore(command)) throw new StateError("no-space");
}

const changing: ReadonlySet<Command["kind"]> = new Set([
  "put",
  "delete-range",
  "txn",
  "compact",
  "lease-grant",
  "lease-revoke",
]);

/** Whether a command may grow the store. True for a txn if either branch contains a put. */
export function addsToStore(command: Command): boolean {
  if (command.kind === "txn") return txnAdds(command);
  return command.kind === "put" || command.kind === "lease-grant";
}

function txnAdds(txn: TxnOperation): boolean {
  return txn.success.some(operationAdds) || txn.failure.some(operationAdds);
}

function operationAdds(operation: Operation): boolean {
  return operation.kind === "txn" ? txnAdds(operation) : operation.kind === "put";
}
