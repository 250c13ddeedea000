// `role add|delete|get|list|grant-permission|revoke-permission`.

import { methods } from "../../../sdk/index.ts";
import type { Command } from "../client/command.ts";
import { flag } from "../client/command-description.ts";
import { badArguments } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { toRange, type WireRange } from "../client/key-range.ts";
import { fromBytes } from "../client/raw-text.ts";

function onlyRole(context: CommandContext, command: string): string {
  const [role] = context.args;
  if (role !== undefined && context.args.length === 1) return role;
  throw badArguments(`role ${command} command requires role name as its argument`);
}

const rangeFlags = [
  flag.boolean("prefix", "Apply to all keys with the prefix <key>"),
  flag.boolean("from-key", "Apply to all keys greater than or equal to <key>, in byte order"),
];

const add: Command = {
  name: "role add",
  usage: "<role>",
  summary: "Adds a role",
  flags: [],
  async run(context) {
    const name = onlyRole(context, "add");
    const client = await context.client();
    const response = await client.raw.call(methods.auth.roleAdd, { name }, context.callOptions);
    await context.print({ kind: "done", response, text: `Role ${name} created\n`, method: methods.auth.roleAdd });
  },
};

const remove: Command = {
  name: "role delete",
  usage: "<role>",
  summary: "Deletes a role",
  flags: [],
  async run(context) {
    const role = onlyRole(context, "delete");
    const client = await context.client();
    const response = await client.raw.call(methods.auth.roleDelete, { role }, context.callOptions);
    await context.print({ kind: "done", response, text: `Role ${role} deleted\n`, method: methods.auth.roleDelete });
  },
};

const get: Command = {
  name: "role get",
  usage: "<role>",
  summary: "Shows the permissions of a role",
  flags: [],
  async run(context) {
    const role = onlyRole(context, "get");
    const client = await context.client();
    const response = await client.raw.call(methods.auth.roleGet, { role }, context.callOptions);
    await context.print({ kind: "role-get", response, role });
  },
};

const list: Command = {
  name: "role list",
  usage: "",
  summary: "Lists all roles",
  flags: [],
  async run(context) {
    if (context.args.length > 0) throw badArguments("role list command requires no arguments");
    const client = await context.client();
    const response = await client.raw.call(methods.auth.roleList, {}, context.callOptions);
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
    const client = await context.client();
    const response = await client.raw.call(methods.auth.roleGrantPermission, { name, perm }, context.callOptions);
    const method = methods.auth.roleGrantPermission;
    await context.print({ kind: "done", response, text: `Role ${name} updated\n`, method });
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
    const client = await context.client();
    const request = { role, ...range };
    const response = await client.raw.call(methods.auth.roleRevokePermission, request, context.callOptions);
    const text = `Permission of ${rangeText(keys[0]!, range)} is revoked from role ${role}\n`;
    await context.print({ kind: "done", response, text, method: methods.auth.roleRevokePermission });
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
