// Carries out a plan. Auth has no transactions, so the order of the steps is what makes an interruption safe; see
// "Applications" in ../DESIGN.md.
import type { Client, RolePermission } from "../../../sdk/index.ts";
import type { KeyOrRange } from "../../../sdk/keys/keys.ts";
import { hasCode, ignoreCodes } from "../../diagnostics/client-errors.ts";
import { CommandError, exitStatus, UnfinishedError } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { confirm } from "../client/prompt.ts";
import { type PreparedFile, prepareFile } from "./credentials-file.ts";
import { isLocked, lockNamespace, type NamespaceLock, requireLock } from "./namespace-lock.ts";
import { areEqual, haveSameRange, onePerRange, rolePrefix } from "./permissions.ts";
import { type Change, type Deletion, isUpToDate, type Plan, refreshPlan } from "./plan.ts";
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

/** Runs steps that change something, unless the lock was lost. Their error says that the command can be run again. */
export async function resumable(action: string, lock: NamespaceLock, steps: () => Promise<void>): Promise<void> {
  try {
    lock.check();
    await steps();
  } catch (cause) {
    throw new UnfinishedError(`failed to ${action}`, true, cause);
  }
}

/** Runs steps that only read. If the cluster is unavailable, their error says that the command can be run again. */
export const repeatable = <Result>(action: string, steps: () => Promise<Result>): Promise<Result> =>
  steps().catch((cause: unknown) => {
    if (hasCode(cause, "PERMISSION_DENIED"))
      throw new CommandError(`failed to ${action}: permission denied; log in as a user with the root role`);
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
  if (revoked.length === 0) return;
  // If several ranges start at one key, etcd may add a grant beside the permission that it should replace. A revocation
  // removes both.
  const remaining = (await roles.get(role)).permissions.filter((held) => revoked.some((old) => areEqual(old, held)));
  for (const old of onePerRange(remaining)) {
    await roles.revokePermission(role, keysOf(old));
    const narrower = wanted.permissions.find((permission) => haveSameRange(permission, old));
    if (narrower !== undefined) await roles.grantPermission(role, narrower.type, keysOf(narrower));
  }
}

async function updateApplication(
  context: CommandContext,
  client: Client,
  change: Change,
  file: PreparedFile | undefined,
  lock: NamespaceLock,
): Promise<void> {
  const { user, declaration } = change.wanted;
  const { users } = client.auth;
  const deliver = await file?.stage();
  await updateRole(client, change);
  lock.check();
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

export interface Outcome {
  /** The plan that was carried out. It is another one than was given if the applications have changed meanwhile. */
  readonly plan: Plan;
  /** By user. */
  readonly files: ReadonlyMap<string, PreparedFile>;
}

/**
 * Asks for confirmation if the plan needs it, and makes its changes.
 *
 * @param remedy What to do if the confirmation is missing.
 * @throws CommandError if the plan has meanwhile gained an effect that is not confirmed.
 */
export async function carryOut(context: CommandContext, client: Client, plan: Plan, remedy: string): Promise<Outcome> {
  await confirmChanges(context, plan.risks, remedy);
  const { isEnabled } = await repeatable("read the status of auth", () => client.auth.status());
  const hasWork = plan.deletions.length > 0 || !plan.changes.every(isUpToDate);
  const outcome = hasWork ? await makeChanges(context, client, plan) : { plan, files: new Map() };
  if (!isEnabled) context.warn("Auth is disabled, so the permissions have no effect yet.");
  return outcome;
}

/** Finds a mistake in the files before even the lock is written. What another command has half done is no mistake. */
async function checkFilesEarly(context: CommandContext, client: Client, plan: Plan): Promise<void> {
  try {
    await prepareFiles(context, client, plan);
  } catch (error) {
    if (hasCode(error, "UNAVAILABLE", "TIMEOUT")) throw error;
    if (!(await isLocked(context, client)) && (await refreshPlan(context, client, plan)) === plan) throw error;
  }
}

/** Returns the plan for the present state, which needs the lock. @throws CommandError if it needs another confirmation. */
async function currentPlanOf(context: CommandContext, client: Client, shown: Plan): Promise<Plan> {
  const plan = await repeatable("read the applications", () => refreshPlan(context, client, shown));
  const risks = plan.risks.filter((risk) => !shown.risks.includes(risk));
  for (const risk of risks) context.warn(`${risk}.`);
  // A prompt would block the other commands.
  if (risks.length === 0 || context.flags.boolean("yes")) return plan;
  throw new CommandError(
    "failed to change access: another command has changed these applications meanwhile, so nothing was changed; " +
      "run the same command again",
    exitStatus.conflict,
  );
}

async function makeChanges(context: CommandContext, client: Client, shown: Plan): Promise<Outcome> {
  await repeatable("check the credentials", () => checkFilesEarly(context, client, shown));
  await using lock = await repeatable("lock the applications", () => lockNamespace(context, client));
  const plan = await currentPlanOf(context, client, shown);
  if (plan.changes.some(({ file }) => file !== undefined)) requireLock(lock);
  if (lock.failure !== undefined) context.warn(`${lock.failure}; do not change them with another command meanwhile`);
  const files = await repeatable("check the credentials", () => prepareFiles(context, client, plan));
  for (const change of plan.changes) {
    const { user } = change.wanted;
    const action = `${change.grantsRole ? "create" : "update"} ${user}`;
    await resumable(action, lock, () => updateApplication(context, client, change, files.get(user), lock));
  }
  // The successor of an application exists before that is deleted.
  for (const deletion of plan.deletions)
    await resumable(`delete ${deletion.user}`, lock, () => deleteApplication(client, deletion));
  return { plan, files };
}
