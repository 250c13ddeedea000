// `auth enable|disable|status`.

import { type Client, ClientError, methods } from "../../../sdk/index.ts";
import type { Command } from "../client/command.ts";
import { badArguments } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";

function expectNothing(context: CommandContext, name: string): void {
  if (context.args.length > 0) throw badArguments(`auth ${name} command does not accept any arguments`);
}

function hasMessage(error: unknown, text: string): boolean {
  return error instanceof ClientError && error.message.includes(text);
}

/** Creates the root role and grants it to the root user, which enabling auth requires. etcdctl does the same. */
async function makeRoot(client: Client, context: CommandContext): Promise<void> {
  try {
    await client.raw.call(methods.auth.roleAdd, { name: "root" }, context.callOptions);
  } catch (error) {
    if (!hasMessage(error, "role name already exists")) throw error;
  }
  await client.raw.call(methods.auth.userGrantRole, { user: "root", role: "root" }, context.callOptions);
}

const enable: Command = {
  name: "auth enable",
  usage: "",
  summary: "Enables authentication",
  flags: [],
  async run(context) {
    expectNothing(context, "enable");
    const client = await context.client();
    try {
      await client.raw.call(methods.auth.enable, {}, context.callOptions);
    } catch (error) {
      if (!hasMessage(error, "root user does not have root role")) throw error;
      await makeRoot(client, context);
      await client.raw.call(methods.auth.enable, {}, context.callOptions);
    }
    await context.out.write("Authentication Enabled\n");
  },
};

const disable: Command = {
  name: "auth disable",
  usage: "",
  summary: "Disables authentication",
  flags: [],
  async run(context) {
    expectNothing(context, "disable");
    const client = await context.client();
    await client.raw.call(methods.auth.disable, {}, context.callOptions);
    await context.out.write("Authentication Disabled\n");
  },
};

const status: Command = {
  name: "auth status",
  usage: "",
  summary: "Shows whether authentication is enabled",
  flags: [],
  async run(context) {
    expectNothing(context, "status");
    const client = await context.client();
    const response = await client.raw.call(methods.auth.status, {}, context.callOptions);
    await context.print({ kind: "auth-status", response });
  },
};

export const commands: readonly Command[] = [enable, disable, status];
