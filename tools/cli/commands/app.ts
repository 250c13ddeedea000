// `app apply|create|export|reissue|revoke|list|delete`: the user, role and credentials of an application, derived from what
// it uses.

import { resolve } from "node:path";
import { shellQuote } from "../../../lib/text/shell-quote.ts";
import { maxYamlBytes } from "../../../recipes/for-tools.ts";
import { rpcMethods } from "../../../sdk/for-recipes.ts";
import type { Client, RolePermission } from "../../../sdk/index.ts";
import { ignoreCodes } from "../../diagnostics/client-errors.ts";
import { carryOut, confirmChanges, deleteApplication, repeatable, resumable } from "../app/carry-out.ts";
import {
  fileFlags,
  generatePassword,
  hasManagedCertificates,
  outputPathOf,
  prepareFile,
  ttlFlag,
} from "../app/credentials-file.ts";
import {
  type Declarations,
  documentOf,
  formatDeclarations,
  mergeDeclarations,
  parseDeclarations,
} from "../app/declaration-file.ts";
import { differenceOf, differenceText, noticesOf, showPermission } from "../app/difference.ts";
import { exportDeclarations } from "../app/export.ts";
import { lockNamespace, requireLock } from "../app/namespace-lock.ts";
import { warnOfOtherRoles } from "../app/other-roles.ts";
import { fileNameOf } from "../app/pending-file.ts";
import {
  describeKeys,
  listApplications,
  notAnApplication,
  registrationOf,
  rolePrefix,
  scopeOfCommand,
} from "../app/permissions.ts";
import { makePlan, type Plan, userOf, type Wanted, wantedOf } from "../app/plan.ts";
import { connectOutsideNamespace } from "../app/stored-declarations.ts";
import { declarationOf, type KindName, kindNames, kinds, nameProblem, normalName } from "../app/uses.ts";
import type { Command } from "../client/command.ts";
import { badArguments, CommandError, exitStatus, SilentExit } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { readText } from "../client/read-input.ts";
import { revocationFlags, revoke } from "../credentials/revocation.ts";
import { flag } from "../flag.ts";
import { isJsonOutput, lines, print, table } from "../printers/report.ts";

function checkName(given: string, kind?: KindName): string {
  const name = normalName(given, kind);
  const problem = nameProblem(name, kind);
  if (problem !== undefined) throw badArguments(problem);
  return name;
}

function identityOf(context: CommandContext, verb: string) {
  const name = checkName(context.onlyArgument(`app ${verb} takes one name`));
  const user = userOf(context, name);
  return { name, user, role: rolePrefix + user };
}

/** Returns the permissions of an application's role. @throws CommandError if there is no such role. */
async function requireRole(client: Client, user: string, action: string): Promise<readonly RolePermission[]> {
  const role = await client.auth.roles.get(rolePrefix + user).catch(ignoreCodes("NOT_FOUND"));
  if (role === undefined) throw notAnApplication(action, user);
  return role.permissions;
}

function usageOf(user: string, path: string, isKept: boolean): string {
  const heading = isKept
    ? `Kept the credentials of ${user}. After a revocation, run \`quorate app reissue\`. Otherwise, set:`
    : `Give the file to the application ${user}, and set:`;
  return lines([heading, "", `  QUORATECTL_CONTEXT=${shellQuote(path)}`]);
}

const connectAndPlan = (
  context: CommandContext,
  declared: readonly Wanted[],
  prunes: boolean,
): Promise<{ readonly client: Client; readonly plan: Plan }> =>
  repeatable("read the applications", async () => {
    const client = await connectOutsideNamespace(context);
    return { client, plan: await makePlan(context, client, declared, prunes) };
  });

async function readWanted(context: CommandContext): Promise<Wanted[]> {
  const [paths, dir] = [context.flags.occurrences("file"), context.flags.string("output")];
  if (paths.length === 0 || paths.includes("")) throw badArguments("app apply requires a file; set --file");
  if (paths.indexOf("-") !== paths.lastIndexOf("-"))
    throw badArguments("stdin can be read only once; remove a --file -");
  if (dir === "-") throw badArguments("--output must be a directory, because each application gets its own file");
  const files: [string, Declarations][] = [];
  for (const path of paths) {
    const source = path === "-" ? "stdin" : path;
    files.push([source, parseDeclarations(await readText(context.io.input, path, maxYamlBytes), source)]);
  }
  return [...mergeDeclarations(files)].map(([name, uses]) =>
    wantedOf(context, name, uses, { path: resolve(dir, fileNameOf(userOf(context, name))), forcesFile: false }),
  );
}

async function showDifference(context: CommandContext, plan: Plan): Promise<void> {
  const text = differenceText(differenceOf(plan));
  // The log of a CI job shows the difference too.
  if (isJsonOutput(context)) context.warn(text.trimEnd());
  else await context.out.write(text);
}

const apply: Command = {
  name: "app apply",
  summary: "Creates and updates the applications that a file declares",
  details:
    "The file is YAML or JSON. It maps `applications` to their names, and each name to lists that are called like the flags of " +
    "`app create`. Run the command once for each environment, with its --namespace. It shows the difference first, and asks " +
    "before it takes a permission away, deletes an application, or lets two share keys that the file does not declare for " +
    "both. A new application gets a file, as with `app create`; the others keep their credentials. After an interruption, " +
    "run it again. Fields that start with x- are ignored, so they can hold anchors.\n\n" +
    "Example: quorate app apply -f apps.yaml --namespace staging/",
  flags: [
    flag.list("file", "File that declares the applications, or - for stdin; repeat it for several", "", { short: "f" }),
    flag.boolean(
      "dry-run",
      `Print the difference and write nothing; exit with status ${exitStatus.differs} if there is one`,
    ),
    flag.boolean("prune", "Delete the applications that were declared in this namespace and are in no file"),
    flag.string("output", "Directory for the credentials of new applications", ".", { short: "o" }),
    ttlFlag,
    flag.boolean("yes", "Take permissions away, delete applications and share keys without confirmation"),
  ],
  async run(context) {
    context.expectAtMost(0, "app apply takes no arguments, only --file");
    const { flags } = context;
    const { client, plan } = await connectAndPlan(context, await readWanted(context), flags.boolean("prune"));
    await showDifference(context, plan);
    if (flags.boolean("dry-run")) {
      const difference = differenceOf(plan);
      for (const risk of plan.risks) context.warn(`Needs confirmation: ${risk}.`);
      await print(context, { ...difference, isApplied: false }, () => "");
      if (difference.hasChanges) throw new SilentExit(exitStatus.differs);
      return;
    }
    const { plan: applied, files } = await carryOut(context, client, plan, "add --yes");
    if (applied !== plan) {
      context.warn("Another command has changed these applications meanwhile. The difference was then:");
      await showDifference(context, applied);
    }
    const difference = differenceOf(applied);
    const applications = difference.applications.map((entry) =>
      files.get(entry.user)?.isKept ? { ...entry, context: null } : entry,
    );
    const usage = applications.some((entry) => entry.context !== null)
      ? " Give each new file to its application, and set QUORATECTL_CONTEXT to its path."
      : "";
    await print(context, { ...difference, applications, isApplied: true }, () =>
      lines(difference.hasChanges ? [`Applied.${usage}`] : []),
    );
  },
};

const create: Command = {
  name: "app create",
  usage: "<name>",
  summary: "Creates the user, role and credentials of an application",
  details:
    "The application may register as <name>. It can use no other keys than the flags name. " +
    "Its credentials go into one file; set QUORATECTL_CONTEXT to its path. With managed certificates, run the command on a " +
    "member: the file then has a new certificate, which the SDK renews. Otherwise it has a password. Running the command again " +
    "finishes an interrupted run, and replaces the permissions; earlier credentials stay valid. It asks before it takes a " +
    "permission away or shares keys with another application. To keep the flags in a file, use `app apply`. For new " +
    "credentials only, run `app reissue`. For Python, Go and other etcd clients, convert the file with `cert export`.\n\n" +
    "Example: quorate app create shop --calls billing,search --config releases/shop --schedules jobs/nightly",
  flags: [
    ...kindNames.map((kind) => flag.list(kind, kinds[kind].help)),
    ...fileFlags,
    flag.boolean("yes", "Take permissions away and share keys without confirmation"),
  ],
  async run(context) {
    const { flags } = context;
    const { name, user, role } = identityOf(context, "create");
    const uses = declarationOf((kind) => flags.list(kind).map((each) => checkName(each, kind)));
    const path = outputPathOf(context, user);
    const wanted = wantedOf(context, name, uses, { path, forcesFile: flags.isSet("output") || flags.isSet("ttl") });
    const { client, plan } = await connectAndPlan(context, [wanted], false);
    const remedy = plan.changes[0]!.addsRole
      ? "add --yes"
      : "add --yes, or run `quorate app reissue` for a new file only";
    for (const notice of noticesOf(differenceOf(plan))) context.warn(notice);
    const { plan: applied, files } = await carryOut(context, client, plan, remedy);
    const file = files.get(user);
    if (path === undefined) return;
    const rows = wanted.permissions.map((permission) => [permission.type, describeKeys(permission)]);
    const permissions = wanted.permissions.map(({ type, key, rangeEndBytes }) => ({
      type,
      key,
      isPrefix: rangeEndBytes.length > 0,
    }));
    const isFileKept = file?.isKept ?? true;
    const hasFile = !isFileKept || applied.changes[0]!.file?.isRequired === true;
    const usage = hasFile
      ? usageOf(user, path, isFileKept)
      : lines([`Kept the credentials of ${user}. For a new file, or after a revocation, run \`quorate app reissue\`.`]);
    await print(context, { user, role, permissions, context: hasFile ? path : null, isFileKept }, () =>
      [table(["Permission", "Keys"], rows), usage].join("\n"),
    );
  },
};

const exportFile: Command = {
  name: "app export",
  usage: "[name...]",
  summary: "Prints the applications in the namespace as a file for `app apply`",
  details:
    "It prints YAML, or JSON with -w json. A permission that no stored declaration explains is printed as a range, such " +
    "as one that was granted by hand.\n\n" +
    "Example: quorate app export --namespace staging/ > apps.yaml",
  async run(context) {
    const names = context.args.map((name) => checkName(name));
    const declarations = await repeatable("read the applications", async () => {
      const client = await connectOutsideNamespace(context);
      const found = await exportDeclarations(context, client, names);
      await warnOfOtherRoles(
        context,
        client,
        [...found.keys()].map((name) => userOf(context, name)),
      );
      return found;
    });
    // Unlike a report, a file is YAML in a pipe too.
    if (context.format === "json") await print(context, documentOf(declarations), () => "");
    else await context.out.write(formatDeclarations(declarations));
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
    const client = await connectOutsideNamespace(context);
    const action = "reissue the file of";
    const permissions = await requireRole(client, user, action);
    if ((await client.auth.users.get(user).catch(ignoreCodes("NOT_FOUND"))) === undefined)
      throw new CommandError(`failed to ${action} ${user}: its user does not exist; run quorate app create`);
    // The file names the namespace and the service prefix. With others than the role's, it would not work.
    const registration = registrationOf(scopeOfCommand(context), name);
    if (!flags.isSet("service-prefix") && !permissions.some(({ key }) => key === registration)) {
      const hasNoPrefix = permissions.some(({ key }) => key === `${user}/`);
      const prefixFlag = hasNoPrefix ? "--service-prefix (probably none)" : "--service-prefix";
      throw new CommandError(
        `failed to ${action} ${user}: its role does not grant ${registration}; set the --namespace and ${prefixFlag} that it was created with`,
      );
    }
    const request = { user, path, hasUser: true, hasRole: true, isRequired: true, isReissue: true } as const;
    if ((await prepareFile(context, client, request)).newPassword !== undefined)
      await confirmChanges(context, [`${user} gets a new password, so its earlier files stop working`], "add --yes");
    await using lock = await repeatable("lock the applications", () => lockNamespace(context, client));
    requireLock(lock);
    // Another command may have replaced the file before this one had the lock.
    const file = await prepareFile(context, client, request);
    await resumable(`${action} ${user}`, lock, async () => {
      const deliver = await file.stage();
      lock.check();
      if (file.newPassword !== undefined) await client.auth.users.changePassword(user, file.newPassword);
      await deliver();
    });
    if (path === undefined) return;
    const revocation = `Earlier files stay valid. To revoke them, run \`quorate app revoke\` with --keep ${shellQuote(path)}.`;
    const advice = file.newPassword === undefined ? lines(["", revocation]) : "";
    await print(context, { user, context: path }, () => usageOf(user, path, false) + advice);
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
    const client = await context.client();
    const entries = (await listApplications(client))
      .filter(({ user }) => user.startsWith(context.namespace))
      .map(({ user, permissions }) => ({
        user,
        role: rolePrefix + user,
        permissions: permissions.map(showPermission),
      }));
    await warnOfOtherRoles(
      context,
      client,
      entries.map(({ user }) => user),
    );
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
    const client = await connectOutsideNamespace(context);
    await requireRole(client, user, "delete");
    await deleteApplication(client, { user, hasRole: true });
    await print(context, { user, role, isDeleted: true }, () =>
      lines([`Deleted the user ${user} and the role ${role}`]),
    );
  },
};

export const commands: readonly Command[] = [apply, create, exportFile, reissue, revokeFiles, list, remove];
