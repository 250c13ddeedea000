// Carries out a plan. Auth has no transactions, so the order of the steps is what makes an interruption safe; see
// "Applications" in ../DESIGN.md.
import type { Client, RolePermission } from "../../../sdk/index.ts";
import type { KeyOrRange } from "../../../sdk/keys/keys.ts";
import { hasCode, ignoreCodes } from "../../diagnostics/client-errors.ts";
import { CommandError, UnfinishedError } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { confirm } from "../client/prompt.ts";
import { type PreparedFile, prepareFile } from "./credentials-file.ts";
import { rolePrefix } from "./permissions.ts";
import type { Change, Deletion, Plan } from "./plan.ts";
import { deleteDeclaration, storeDeclaration } from "./stored-declarations.ts";

/** Asks on a terminal, and otherwise requires --yes. @throws CommandError if the changes are not confirmed. */
export async function confirmChanges(
  context: CommandContext,
  changes: readonly string[],
  remedy: string,
): Promise<void> {
  const { flags, io } = context;
  for (const change of changes) context.warn(`${change}.`);
  if (changes.length === 0 || flags.boolean("yes")) return;
  if (io.input.isTTY === true && (await confirm("Continue?", io))) return;
  throw new CommandError(`failed to change access: it was not confirmed, so nothing was changed; ${remedy}`);
}

/** Runs steps that change something. Their error says that the command can be run again. */
export const resumable = <Result>(action: string, steps: () => Promise<Result>): Promise<Result> =>
  steps().catch((cause: unknown) => {
    throw new UnfinishedError(`failed to ${action}`, true, cause);
  });

/** Runs steps that only read. If the cluster is unavailable, their error says that the command can be run again. */
export const repeatable = <Result>(action: string, steps: () => Promise<Result>): Promise<Result> =>
  steps().catch((cause: unknown) => {
    throw hasCode(cause, "UNAVAILABLE", "TIMEOUT") ? new UnfinishedError(`failed to ${action}`, false, cause) : cause;
  });

const keysOf = ({ keyBytes, rangeEndBytes }: RolePermission): KeyOrRange =>
  rangeEndBytes.length === 0 ? keyBytes : { from: keyBytes, to: rangeEndBytes };

async function updateRole({ auth: { roles } }: Client, { wanted, addsRole, granted, revoked }: Change): Promise<void> {
  const role = rolePrefix + wanted.user;
  if (addsRole) await roles.add(role);
  // A running application must never lack a permission that it keeps. So what can only add access comes first, then the
  // grants that may replace read-write access, and then the revocations.
  const widestFirst = granted.toSorted((a, b) => Number(b.type === "readwrite") - Number(a.type === "readwrite"));
  for (const permission of widestFirst) await roles.grantPermission(role, permission.type, keysOf(permission));
  for (const permission of revoked) await roles.revokePermission(role, keysOf(permission));
}

async function updateApplication(
  context: CommandContext,
  client: Client,
  change: Change,
  file: PreparedFile | undefined,
): Promise<void> {
  const { user, declaration } = change.wanted;
  const { users } = client.auth;
  const deliver = await file?.stage();
  await updateRole(client, change);
  if (change.addsUser) await users.add(user, file?.newPassword);
  else if (file?.newPassword !== undefined) await users.changePassword(user, file.newPassword);
  if (change.grantsRole) await users.grantRole(user, rolePrefix + user);
  if (change.storesDeclaration) {
    await storeDeclaration(client, user, declaration).catch((error: unknown) => {
      // A full store accepts changes of auth, and the application works without its declaration.
      if (!hasCode(error, "NO_SPACE", "QUOTA_EXCEEDED")) throw error;
      context.warn(`failed to store the declaration of ${user}: ${error.message}; run this command again later`);
    });
  }
  await deliver?.();
}

/** The declaration goes last, because it is how the next plan finds the rest. */
export async function deleteApplication(client: Client, { user, hasRole }: Deletion): Promise<void> {
  // Without the role, a user of that name is not an application.
  if (hasRole) {
    await client.auth.users.delete(user).catch(ignoreCodes("NOT_FOUND"));
    await client.auth.roles.delete(rolePrefix + user);
  }
  await deleteDeclaration(client, user);
}

/** Checks the files of all applications, so that a mistake in one is found before anything is changed. */
async function prepareFiles(context: CommandContext, client: Client, plan: Plan): Promise<Map<string, PreparedFile>> {
  const files = new Map<string, PreparedFile>();
  const users = new Map<string | undefined, string>();
  for (const { file: request } of plan.changes) {
    if (request === undefined) continue;
    const { user, path } = request;
    // Some file systems ignore case.
    const other = users.get(path?.toLowerCase());
    if (other !== undefined)
      throw new CommandError(`failed to create ${user}: ${path} is also the file of ${other}; choose another name`);
    users.set(path?.toLowerCase(), user);
    files.set(user, await prepareFile(context, client, request));
  }
  return files;
}

/**
 * Asks for confirmation if the plan needs it, and makes its changes. Returns the files by user.
 *
 * @param remedy What to do if the confirmation is missing.
 */
export async function carryOut(
  context: CommandContext,
  client: Client,
  plan: Plan,
  remedy: string,
): Promise<ReadonlyMap<string, PreparedFile>> {
  await confirmChanges(context, plan.risks, remedy);
  const { isEnabled } = await repeatable("read the status of auth", () => client.auth.status());
  const files = await repeatable("check the credentials", () => prepareFiles(context, client, plan));
  for (const change of plan.changes) {
    const { user } = change.wanted;
    const action = `${change.grantsRole ? "create" : "update"} ${user}`;
    await resumable(action, () => updateApplication(context, client, change, files.get(user)));
  }
  // The successor of an application exists before that is deleted.
  for (const deletion of plan.deletions)
    await resumable(`delete ${deletion.user}`, () => deleteApplication(client, deletion));
  if (!isEnabled) context.warn("Auth is disabled, so the permissions have no effect yet.");
  return files;
}
