// `role add|delete|get|list|grant-permission|revoke-permission`.

import { fromBytes } from "../../../lib/text/lossless-utf8.ts";
import { rpcMethods } from "../../../sdk/for-recipes.ts";
import type { Command } from "../client/command.ts";
import { badArguments } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { toRange, type WireRange } from "../client/key-range.ts";
import { flag } from "../flag.ts";

const onlyRole = (context: CommandContext, command: string): string =>
  context.onlyArgument(`role ${command} command requires role name as its argument`);

const rangeFlags = [
  flag.boolean("prefix", "Apply to all keys with the prefix <key>"),
  flag.boolean("from-key", "Apply to all keys greater than or equal to <key>, in byte order"),
];

const add: Command = {
  name: "role add",
  usage: "<role>",
  summary: "Adds a role",
  async run(context) {
    const name = onlyRole(context, "add");
    await context.callAndConfirm(rpcMethods.auth.roleAdd, { name }, `Role ${name} created\n`);
  },
};

const remove: Command = {
  name: "role delete",
  usage: "<role>",
  summary: "Deletes a role",
  async run(context) {
    const role = onlyRole(context, "delete");
    await context.callAndConfirm(rpcMethods.auth.roleDelete, { role }, `Role ${role} deleted\n`);
  },
};

const get: Command = {
  name: "role get",
  usage: "<role>",
  summary: "Shows the permissions of a role",
  async run(context) {
    const role = onlyRole(context, "get");
    const response = await context.call(rpcMethods.auth.roleGet, { role });
    await context.print({ kind: "role-get", response, role });
  },
};

const list: Command = {
  name: "role list",
  summary: "Lists all roles",
  async run(context) {
    if (context.args.length > 0) throw badArguments("role list command requires no arguments");
    const response = await context.call(rpcMethods.auth.roleList, {});
    await context.print({ kind: "role-list", response });
  },
};

const permissionTypes: { readonly [word: string]: 0 | 1 | 2 } = { READ: 0, WRITE: 1, READWRITE: 2 };

const grantPermission: Command = {
  name: "role grant-permission",
  usage: "<role> <read|write|readwrite> <key> [endkey]",
  summary: "Grants a role access to a key or a range of keys",
  flags: rangeFlags,
  async run(context) {
    const [name, type, ...keys] = context.args;
    if (name === undefined || type === undefined || keys.length === 0) {
      throw badArguments("role grant command requires role name, permission type, and key [endkey] as its argument");
    }
    const permType = permissionTypes[type.toUpperCase()];
    if (permType === undefined) throw badArguments(`invalid permission type: ${type}`);
    const perm = { permType, ...rangeOf(context, keys) };
    await context.callAndConfirm(rpcMethods.auth.roleGrantPermission, { name, perm }, `Role ${name} updated\n`);
  },
};

const revokePermission: Command = {
  name: "role revoke-permission",
  usage: "<role> <key> [endkey]",
  summary: "Revokes a permission from a role",
  flags: rangeFlags,
  async run(context) {
    const [role, ...keys] = context.args;
    if (role === undefined || keys.length === 0) {
      throw badArguments("role revoke-permission command requires role name and key [endkey] as its argument");
    }
    const range = rangeOf(context, keys);
    const text = `Permission of ${rangeText(keys[0]!, range)} is revoked from role ${role}\n`;
    await context.callAndConfirm(rpcMethods.auth.roleRevokePermission, { role, ...range }, text);
  },
};

function rangeOf(context: CommandContext, keys: readonly string[]): WireRange {
  const isPrefix = context.flags.boolean("prefix");
  const isFromKey = context.flags.boolean("from-key");
  if (isPrefix && isFromKey) throw badArguments("--from-key and --prefix flags are mutually exclusive");
  const [first = "", end, ...more] = keys;
  if (end !== undefined && isPrefix) throw badArguments("unexpected endkey argument with --prefix flag");
  if (end !== undefined && isFromKey) throw badArguments("unexpected endkey argument with --from-key flag");
  if (more.length > 0) throw badArguments(`expected a key and an optional endkey, got ${keys.length} arguments`);
  return toRange(first, end, { isPrefix, isFromKey });
}

function rangeText(first: string, { rangeEnd }: WireRange): string {
  if (rangeEnd.length === 0) return `key ${first}`;
  if (rangeEnd.length === 1 && rangeEnd[0] === 0) return `range [${first}, <open ended>`;
  return `range [${first}, ${fromBytes(Buffer.from(rangeEnd))})`;
}

export const commands: readonly Command[] = [add, remove, get, list, grantPermission, revokePermission];
