// Reports the administrative commands that a member proposes on its own to the audit log. Those of clients are audited
// as RPCs instead (services/audit/).
import type { StructuredLogger } from "../../../../lib/log/logger.ts";
import { type Principal, systemUser } from "../../state/auth/auth-command.ts";
import type { Command } from "../../state/command.ts";
import type { ApplyOutcome } from "../../state/outcome.ts";
import { describeCommand } from "../describe-command.ts";

const actions: { readonly [K in Command["kind"]]?: string } = {
  compact: "storage.compact",
  alarm: "alarm.change",
  setting: "setting.change",
  "feature-version": "feature-version.raise",
  "auth-enable": "auth.enable",
  "user-add": "user.add",
  "user-grant-role": "user.grant-role",
  "role-add": "role.add",
  "role-grant-permission": "role.grant-permission",
  "member-add": "member.add",
  "member-remove": "member.remove",
  "member-update": "member.update",
  "member-promote": "member.promote",
};

/** Returns `outcome`, and reports it when it settles. A command that was rejected or had no effect is not reported. */
export function auditProposal(
  logger: StructuredLogger,
  command: Command,
  principal: Principal,
  outcome: Promise<ApplyOutcome>,
): Promise<ApplyOutcome> {
  const audit = principal === systemUser ? actions[command.kind] : undefined;
  if (audit === undefined) return outcome;
  const log = (fields: object): void =>
    logger.log("debug", "proposed a command automatically", { audit, ...describeCommand(command), ...fields });
  outcome.then(
    ({ result }) => {
      if (result.kind !== "rejected" && (result.kind !== "setting" || result.isApplied)) log({});
    },
    // The command may still be applied.
    (error: unknown) => log({ outcome: "failure", error: String(error) }),
  );
  return outcome;
}
