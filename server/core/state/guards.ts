// Rejects commands while an alarm is active. Every member runs these checks in the same order, before any other.
import type { AlarmTable } from "./cluster/alarm-table.ts";
import type { Command, Operation } from "./command.ts";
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
export function addsToStore(command: Command | Operation): boolean {
  if (command.kind === "txn") return command.success.some(addsToStore) || command.failure.some(addsToStore);
  return command.kind === "put" || command.kind === "lease-grant";
}
