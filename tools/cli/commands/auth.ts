// `auth enable|disable|status`.

import { rpcMethods } from "../../../sdk/for-recipes.ts";
import { QuorateError } from "../../../sdk/index.ts";
import type { Command } from "../client/command.ts";
import { badArguments } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";

function expectNothing(context: CommandContext, name: string): void {
  if (context.args.length > 0) throw badArguments(`auth ${name} command does not accept any arguments`);
}

const ignoring =
  (text: string) =>
  (error: unknown): "ignored" => {
    if (error instanceof QuorateError && error.message.includes(text)) return "ignored";
    throw error;
  };

const enable: Command = {
  name: "auth enable",
  summary: "Enables authentication",
  async run(context) {
    expectNothing(context, "enable");
    const result = await context.call(rpcMethods.auth.enable, {}).catch(ignoring("root user does not have root role"));
    if (result === "ignored") {
      // Like etcdctl, create the root role and grant it to the root user.
      await context.call(rpcMethods.auth.roleAdd, { name: "root" }).catch(ignoring("role name already exists"));
      await context.call(rpcMethods.auth.userGrantRole, { user: "root", role: "root" });
      await context.call(rpcMethods.auth.enable, {});
    }
    await context.out.write("Authentication Enabled\n");
  },
};

const disable: Command = {
  name: "auth disable",
  summary: "Disables authentication",
  async run(context) {
    expectNothing(context, "disable");
    await context.call(rpcMethods.auth.disable, {});
    await context.out.write("Authentication Disabled\n");
  },
};

const status: Command = {
  name: "auth status",
  summary: "Shows whether authentication is enabled",
  async run(context) {
    expectNothing(context, "status");
    const response = await context.call(rpcMethods.auth.status, {});
    await context.print({ kind: "auth-status", response });
  },
};

export const commands: readonly Command[] = [enable, disable, status];
