// `user add|delete|get|list|passwd|grant-role|revoke-role`.

import { rpcMethods } from "../../../sdk/for-recipes.ts";
import type { Command } from "../client/command.ts";
import { badArguments } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { promptPassword, readPasswordLine } from "../client/prompt.ts";
import { flag } from "../flag.ts";

const onlyName = (context: CommandContext, command: string): string =>
  context.onlyArgument(`user ${command} command requires user name as its argument`);

function userAndRole(context: CommandContext, command: string): readonly [string, string] {
  const [user, role] = context.args;
  if (user !== undefined && role !== undefined && context.args.length === 2) return [user, role];
  throw badArguments(`user ${command} command requires user name and role name as its argument`);
}

const grant = (context: CommandContext, user: string, role: string): Promise<void> =>
  context.callAndConfirm(rpcMethods.auth.userGrantRole, { user, role }, `Role ${role} is granted to user ${user}\n`);

const interactiveFlag = flag.boolean(
  "interactive",
  "Prompt for the password; if false, read one line from stdin",
  "true",
);

const add: Command = {
  name: "user add",
  usage: "<name or name:password>",
  summary: "Adds a user",
  flags: [
    interactiveFlag,
    flag.string("new-user-password", "Password of the new user"),
    flag.boolean("no-password", "Create a user that can only authenticate with a client certificate"),
    flag.list("role", "Comma-separated roles to grant to the new user, such as root"),
  ],
  async run(context) {
    const given = onlyName(context, "add");
    const { flags } = context;
    const noPassword = flags.boolean("no-password");
    const roles = flags.list("role");
    // Fail before the user exists, so that the corrected command can be run again.
    for (const role of roles.filter((each) => each !== "root")) await context.call(rpcMethods.auth.roleGet, { role });
    const at = given.indexOf(":");
    let name = given;
    let password = "";
    if (!noPassword) {
      if (flags.isSet("new-user-password")) password = flags.string("new-user-password");
      else if (at >= 0) [name, password] = [given.slice(0, at), given.slice(at + 1)];
      else password = await newPassword(context, given);
    }
    if (name === "") throw badArguments("empty user name is not allowed");
    if (password === "" && !noPassword)
      throw badArguments("empty password; to add a user without one, pass --no-password");
    const request = { name, password, options: { noPassword }, hashedPassword: "" };
    await context.callAndConfirm(rpcMethods.auth.userAdd, request, `User ${name} created\n`);
    for (const role of roles) await grant(context, name, role);
  },
};

const passwd: Command = {
  name: "user passwd",
  usage: "<name>",
  summary: "Changes the password of a user",
  flags: [interactiveFlag],
  async run(context) {
    const name = onlyName(context, "passwd");
    const password = await newPassword(context, name);
    const request = { name, password, hashedPassword: "" };
    await context.callAndConfirm(rpcMethods.auth.userChangePassword, request, "Password updated\n");
  },
};

/** Prompts for a new password, twice on a terminal. With --interactive=false, reads one line from stdin. */
async function newPassword(context: CommandContext, name: string): Promise<string> {
  const isInteractive = context.flags.boolean("interactive");
  const { io } = context;
  const password = await (isInteractive ? promptPassword(`Password of ${name}:`, io) : readPasswordLine(io.input));
  if (password === "") throw badArguments("empty password");
  if (!isInteractive || io.input.isTTY !== true) return password;
  const again = await promptPassword(`Type password of ${name} again for confirmation:`, context.io);
  if (again !== password) throw badArguments("given passwords are different");
  return password;
}

const remove: Command = {
  name: "user delete",
  usage: "<name>",
  summary: "Deletes a user",
  async run(context) {
    const name = onlyName(context, "delete");
    await context.callAndConfirm(rpcMethods.auth.userDelete, { name }, `User ${name} deleted\n`);
  },
};

const get: Command = {
  name: "user get",
  usage: "<name>",
  summary: "Shows the roles of a user",
  flags: [flag.boolean("detail", "Also show the permissions of each role")],
  async run(context) {
    const name = onlyName(context, "get");
    const response = await context.call(rpcMethods.auth.userGet, { name });
    if (!context.flags.boolean("detail")) {
      await context.print({ kind: "user-get", response, user: name });
      return;
    }
    await context.out.write(`User: ${name}\n`);
    for (const role of response.roles) {
      await context.out.write("\n");
      const found = await context.call(rpcMethods.auth.roleGet, { role });
      await context.print({ kind: "role-get", response: found, role });
    }
  },
};

const list: Command = {
  name: "user list",
  summary: "Lists all users",
  async run(context) {
    if (context.args.length > 0) throw badArguments("user list command requires no arguments");
    const response = await context.call(rpcMethods.auth.userList, {});
    await context.print({ kind: "user-list", response });
  },
};

const grantRole: Command = {
  name: "user grant-role",
  usage: "<name> <role>",
  summary: "Grants a role to a user",
  async run(context) {
    await grant(context, ...userAndRole(context, "grant"));
  },
};

const revokeRole: Command = {
  name: "user revoke-role",
  usage: "<name> <role>",
  summary: "Revokes a role from a user",
  async run(context) {
    const [name, role] = userAndRole(context, "revoke-role");
    await context.callAndConfirm(
      rpcMethods.auth.userRevokeRole,
      { name, role },
      `Role ${role} is revoked from user ${name}\n`,
    );
  },
};

export const commands: readonly Command[] = [add, remove, get, list, passwd, grantRole, revokeRole];
