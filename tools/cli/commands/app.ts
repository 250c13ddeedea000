// `app create|reissue|revoke|list|delete`: the user, role and credentials of an application, derived from what it does.

import type { Client, RolePermission } from "../../../sdk/index.ts";
import { parseServicePrefix } from "../../../sdk/internal/service-prefix.ts";
import { rpcMethods } from "../../../sdk/internal.ts";
import { shellQuote } from "../../../server/lib/shell-quote.ts";
import { ignoreCodes } from "../../diagnostics/client-errors.ts";
import type { Command } from "../client/command.ts";
import { badArguments, CommandError } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { confirm } from "../client/prompt.ts";
import {
  type AppFile,
  fileFlags,
  generatePassword,
  hasManagedCertificates,
  lacksCertificate,
  outputPathOf,
  writeAppFile,
} from "../app/credentials-file.ts";
import {
  checkName,
  describeKeys,
  grantsOf,
  haveSameRange,
  listApplications,
  permissionOf,
  riskyChanges,
  rolePrefix,
} from "../app/permissions.ts";
import { revocationFlags, revoke } from "../credentials/revocation.ts";
import { flag } from "../flag.ts";
import { lines, print, table } from "../printers/report.ts";

/** Whether one name is a parent path of the other. */
const areNested = (a: string, b: string): boolean => a.startsWith(`${b}/`) || b.startsWith(`${a}/`);

/** The namespace is part of the user's name, so that each environment has its own user. */
function identityOf(context: CommandContext, verb: string) {
  const name = checkName(context.onlyArgument(`app ${verb} takes one name`));
  const user = `${context.namespace}${name}`;
  return { name, user, role: rolePrefix + user };
}

/** Returns the permissions of an application's role. @throws CommandError if there is no such role. */
async function requireRole(client: Client, user: string, action: string): Promise<readonly RolePermission[]> {
  const role = await client.auth.roles.get(rolePrefix + user).catch(ignoreCodes("NOT_FOUND"));
  if (role !== undefined) return role.permissions;
  throw new CommandError(
    `failed to ${action} ${user}: it is not an application; see quorate app list, and pass its namespace with --namespace`,
  );
}

/** Asks on a terminal, and otherwise requires --yes. @throws CommandError if the changes are not confirmed. */
async function confirmChanges(context: CommandContext, changes: readonly string[], remedy: string): Promise<void> {
  const { flags, io } = context;
  for (const change of changes) context.warn(`${change}.`);
  if (changes.length === 0 || flags.boolean("yes")) return;
  if (io.input.isTTY === true && (await confirm("Continue?", io))) return;
  throw new CommandError(`failed to change access: it was not confirmed, so nothing was changed; ${remedy}`);
}

/** Returns the prefix under which an application registers. */
const registrationOf = ({ flags, namespace }: CommandContext, name: string): string =>
  `${namespace}${parseServicePrefix(flags.string("service-prefix"))}${name}/`;

/** Whether the flags ask for a new file of an existing application, or may change the service prefix that its file names. */
function needsNewFile(context: CommandContext, name: string, before: readonly RolePermission[]): boolean {
  if (context.flags.isSet("output") || context.flags.isSet("ttl")) return true;
  const keys = new Set(grantsOf(context, name).map(({ key }) => key));
  const losesRegistration = before.some(
    ({ type, key }) => type !== "read" && key.endsWith(`/${name}/`) && !keys.has(key),
  );
  return losesRegistration || !before.some(({ key }) => key === registrationOf(context, name));
}

function usageOf(user: string, path: string, { contents }: AppFile): string {
  const heading =
    contents === undefined
      ? `Kept the credentials of ${user}. After a revocation, run \`quorate app reissue\`. Otherwise, set:`
      : `Give the file to the application ${user}, and set:`;
  return lines([heading, "", `  QUORATECTL_CONTEXT=${shellQuote(path)}`]);
}

const create: Command = {
  name: "app create",
  usage: "<name>",
  summary: "Creates the user, role and credentials of an application",
  details:
    "The application may register as <name>. It can use no other keys than the flags name. " +
    "Its credentials go into one file; set QUORATECTL_CONTEXT to its path. With managed certificates, run the command on a " +
    "member: the file then has a new certificate, which the SDK renews. Otherwise it has a password. Running the command again " +
    "replaces the permissions; earlier credentials stay valid. It asks before it takes a permission away or shares keys with " +
    "another application. For a new file only, run `app reissue`. For Python, Go and other etcd clients, convert the file " +
    "with `cert export`.\n\n" +
    "Example: quorate app create shop --calls billing,search --config releases/shop --values jobs/nightly",
  flags: [
    flag.list("calls", "Services that it resolves or calls"),
    flag.list("calls-shards", "Shards whose owners it finds or calls with watchShards, read-only"),
    flag.list("config", "Configurations whose releases it loads with releaseSource"),
    flag.list("plain-config", "Configuration keys or prefixes that clusterSource reads, without the final slash"),
    flag.list("keys", "Prefixes of the keys that it reads and writes, without the final slash"),
    flag.list("locks", "Locks, elections, semaphores, queues and topics that it uses, and shards that it runs"),
    flag.list("values", "Counters, shared values, barriers, schedules and run-once jobs that it uses"),
    ...fileFlags,
    flag.boolean("yes", "Take permissions away and share keys without confirmation"),
  ],
  async run(context) {
    const { name, user, role } = identityOf(context, "create");
    const grants = grantsOf(context, name);
    const permissions = grants.map(permissionOf);
    const path = outputPathOf(context, user);
    const client = await context.client();
    const { users, roles } = client.auth;
    const held = (await users.get(user).catch(ignoreCodes("NOT_FOUND")))?.roles;
    const applications = await listApplications(client);
    const before = applications.find((each) => each.user === user)?.permissions;
    // An earlier run that was interrupted leaves the role, and a user that does not have it yet.
    const wasInterrupted = held?.length === 0 && before !== undefined;
    if (held !== undefined && !held.includes(role) && !wasInterrupted) {
      throw new CommandError(`failed to create ${user}: a user of that name exists, and is not an application`);
    }
    const nested = applications.find((other) => areNested(user, other.user));
    if (nested !== undefined && before === undefined) {
      throw new CommandError(
        `failed to create ${user}: its name is nested with that of ${nested.user}, so their keys may overlap; choose another name`,
      );
    }
    const remedy = before === undefined ? "add --yes" : "add --yes, or run `quorate app reissue` for a new file only";
    await confirmChanges(context, riskyChanges(context, { user, permissions }, applications), remedy);
    // A certificate that nobody uses would be reported before it expires, and a new password would lock the application out.
    const keepsFiles =
      held?.includes(role) && !needsNewFile(context, name, before ?? []) && !(await lacksCertificate(client, user));
    // The file comes first, so that an interrupted run cannot leave a user whose password is lost.
    const file = keepsFiles
      ? undefined
      : await writeAppFile(context, client, { user, path, hasUser: held !== undefined });
    if (before === undefined) await roles.add(role);
    // Grant before revoking, so that a running application never lacks a permission that it keeps.
    for (const { type, key, isPrefix } of grants)
      await roles.grantPermission(role, type, isPrefix ? { prefix: key } : key);
    for (const old of before ?? []) {
      if (permissions.some((permission) => haveSameRange(permission, old))) continue;
      const request = { role, key: old.keyBytes, rangeEnd: old.rangeEndBytes };
      await client.raw.call(rpcMethods.auth.roleRevokePermission, request);
    }
    if (held === undefined) await users.add(user, file?.newPassword);
    await users.grantRole(user, role);
    if (!(await client.auth.status()).isEnabled)
      context.warn("Auth is disabled, so the permissions have no effect yet.");
    if (path === undefined) return;
    const rows = permissions.map((permission) => [permission.type, describeKeys(permission)]);
    const isFileKept = file?.contents === undefined;
    const usage =
      file === undefined
        ? lines([
            `Kept the credentials of ${user}. For a new file, or after a revocation, run \`quorate app reissue\`.`,
          ])
        : usageOf(user, path, file);
    await print(context, { user, role, permissions: grants, context: file ? path : null, isFileKept }, () =>
      [table(["Permission", "Keys"], rows), usage].join("\n"),
    );
  },
};

const reissue: Command = {
  name: "app reissue",
  usage: "<name>",
  summary: "Writes a new file for an application, and leaves its permissions as they are",
  details:
    "With managed certificates, run it on a member. Earlier files stay valid until you run `app revoke`. Otherwise the " +
    "user has one password, so a new file replaces it, after confirmation.",
  flags: [...fileFlags, flag.boolean("yes", "Replace a password without confirmation")],
  async run(context) {
    const { flags } = context;
    const { name, user } = identityOf(context, "reissue");
    const path = outputPathOf(context, user);
    const client = await context.client();
    const action = "reissue the file of";
    const permissions = await requireRole(client, user, action);
    if ((await client.auth.users.get(user).catch(ignoreCodes("NOT_FOUND"))) === undefined)
      throw new CommandError(`failed to ${action} ${user}: its user does not exist; run quorate app create`);
    // The file names the namespace and the service prefix. With others than the role's, it would not work.
    const registration = registrationOf(context, name);
    if (!flags.isSet("service-prefix") && !permissions.some(({ key }) => key === registration)) {
      const hasNoPrefix = permissions.some(({ key }) => key === `${user}/`);
      const prefixFlag = hasNoPrefix ? "--service-prefix (probably none)" : "--service-prefix";
      throw new CommandError(
        `failed to ${action} ${user}: its role does not grant ${registration}; set the --namespace and ${prefixFlag} that it was created with`,
      );
    }
    const lockout = `${user} gets a new password, so its earlier files stop working`;
    const confirmNewPassword = () => confirmChanges(context, [lockout], "add --yes");
    const file = await writeAppFile(context, client, { user, path, hasUser: true, confirmNewPassword });
    if (file.newPassword !== undefined) await client.auth.users.changePassword(user, file.newPassword);
    if (path === undefined) return;
    const revocation = `Earlier files stay valid. To revoke them, run \`quorate app revoke\` with --keep ${shellQuote(path)}.`;
    const advice = file.newPassword === undefined ? lines(["", revocation]) : "";
    await print(context, { user, context: path }, () => usageOf(user, path, file) + advice);
  },
};

/** No call returns this property of a user, but a failed login does. While auth is disabled, the result is always true. */
async function mayHavePassword(client: Client, name: string): Promise<boolean> {
  try {
    await client.raw.call(rpcMethods.auth.authenticate, { name, password: generatePassword() });
    return true;
  } catch (error) {
    return !(error as Error).message.includes("no password user");
  }
}

/** An application from before `quorate init` has a password, which works with any client certificate and through a proxy. */
async function revokeEarlierPassword(context: CommandContext, client: Client, user: string): Promise<void> {
  if (!(await mayHavePassword(client, user))) return;
  if (context.flags.durationMs("after") > 0) {
    context.warn(`Any password of ${user} stays valid. After the overlap, run this command again without --after.`);
    return;
  }
  const changed = await client.auth.users
    .changePassword(user, generatePassword())
    .catch(ignoreCodes("NOT_FOUND", "FAILED_PRECONDITION"));
  if (changed !== undefined) context.warn(`Revoked the password of ${user} too.`);
}

const revokeFiles: Command = {
  name: "app revoke",
  usage: "<name>",
  summary: "Revokes the files of an application with their renewals, and closes their connections",
  details:
    "It revokes every file that was issued so far, except the one in --keep. The permissions stay. A revocation cannot be " +
    "undone. --keep and --after require managed certificates.\n\n" +
    "Example: quorate app reissue shop && quorate app revoke shop --keep shop.context.json --after 15m",
  flags: revocationFlags,
  async run(context) {
    const { user } = identityOf(context, "revoke");
    const client = await context.client();
    await requireRole(client, user, "revoke the files of");
    if (await hasManagedCertificates(client)) {
      await revoke(context, { user });
      return revokeEarlierPassword(context, client, user);
    }
    if (context.flags.isSet("keep") || context.flags.isSet("after"))
      throw badArguments("--keep and --after require managed certificates, because a user has only one password");
    await client.auth.users.changePassword(user, generatePassword());
    await print(context, { user, kept: null, due: null }, () =>
      lines([`Revoked the password of ${user}. Run \`quorate app reissue\` for a new file.`]),
    );
  },
};

const list: Command = {
  name: "app list",
  summary: "Lists the applications in the namespace, with their permissions",
  async run(context) {
    context.expectAtMost(0, "app list takes no arguments");
    const entries = (await listApplications(await context.client()))
      .filter(({ user }) => user.startsWith(context.namespace))
      .map(({ user, permissions }) => ({
        user,
        role: rolePrefix + user,
        permissions: permissions.map((permission) => ({ type: permission.type, keys: describeKeys(permission) })),
      }));
    const rows = entries.flatMap(({ user, permissions }) =>
      permissions.length === 0 ? [[user, "", ""]] : permissions.map(({ type, keys }) => [user, type, keys]),
    );
    await print(context, entries, () => table(["Application", "Permission", "Keys"], rows));
  },
};

const remove: Command = {
  name: "app delete",
  usage: "<name>",
  summary: "Deletes the user and role of an application, and revokes its files",
  details: "Its keys stay. Its files remain invalid if you create an application of the same name.",
  async run(context) {
    const { user, role } = identityOf(context, "delete");
    const client = await context.client();
    await requireRole(client, user, "delete");
    await client.auth.users.delete(user).catch(ignoreCodes("NOT_FOUND"));
    await client.auth.roles.delete(role);
    await print(context, { user, role, isDeleted: true }, () =>
      lines([`Deleted the user ${user} and the role ${role}`]),
    );
  },
};

export const commands: readonly Command[] = [create, reissue, revokeFiles, list, remove];
