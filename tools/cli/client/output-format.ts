// Rejects an unsupported --write-out before a command runs, so that it cannot fail to print the result of a change.
import type { PrintableKind } from "../printers/printable.ts";
import { checkOutputFormat } from "../printers/report.ts";
import type { CommandContext } from "./context.ts";

/** What each command that changes something prints: a kind of etcdctl's results, or a report (printers/report.ts). */
const results: readonly (readonly [RegExp, PrintableKind | "report"])[] = [
  [/^put$/, "put"],
  [/^del$/, "del"],
  [/^txn$/, "txn"],
  [/^elect$/, "get"],
  [/^lease grant$/, "lease-grant"],
  [/^lease revoke$/, "lease-revoke"],
  [/^lease keep-alive$/, "lease-keep-alive"],
  [/^member add$/, "member-add"],
  [/^member (remove|update|promote)$/, "member-change"],
  [/^alarm disarm$/, "alarm"],
  [/^downgrade /, "downgrade"],
  [/^(user|role) (?!get|list)/, "done"],
  [/^(app|cert|config|context|job|queue|topic|rate-limit|undo|install|uninstall)\b/, "report"],
  [/^(member resize|quota (?!export)|token (?!generate))/, "report"],
];

/** @throws CommandError if the command could not print its result. */
export function checkResultFormat(command: string, context: CommandContext): void {
  const [, result] = results.find(([pattern]) => pattern.test(command)) ?? [];
  if (result === "report") checkOutputFormat(context);
  else if (result !== undefined) context.checkPrintable(result);
}
