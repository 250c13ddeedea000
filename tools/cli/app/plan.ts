// Compares declarations with the cluster, and changes nothing. A plan depends only on what the cluster and the files hold,
// so the plan after an interruption is the rest of the work.
import { isDeepStrictEqual } from "node:util";
import type { Client, RolePermission } from "../../../sdk/index.ts";
import { ignoreCodes } from "../../diagnostics/client-errors.ts";
import { CommandError } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { type FileRequest, lacksCertificate } from "./credentials-file.ts";
import { warnOfLostCalls } from "./lost-calls.ts";
import { otherRolesOf } from "./other-roles.ts";
import { hasPendingFile } from "./pending-file.ts";
import {
  type Application,
  areEqual,
  includes,
  listApplications,
  needsOf,
  onePerRange,
  registrationOf,
  riskyChanges,
  rolePrefix,
  type Scope,
  scopeOfCommand,
} from "./permissions.ts";
import { slipsOf } from "./slips.ts";
import { readStoredDeclarations, type StoredDeclaration } from "./stored-declarations.ts";
import type { Declaration } from "./uses.ts";

/** An application as a command declares it. */
export interface Wanted extends Application {
  readonly name: string;
  readonly declaration: StoredDeclaration;
  /** The file for its credentials; undefined for stdout. */
  readonly path: string | undefined;
  /** It gets a file even if its credentials still work. */
  readonly forcesFile: boolean;
}

/** What is missing for one application. */
export interface Change {
  readonly wanted: Wanted;
  readonly addsRole: boolean;
  readonly addsUser: boolean;
  readonly grantsRole: boolean;
  readonly before: readonly RolePermission[];
  readonly granted: readonly RolePermission[];
  /** Includes the permissions that a grant narrows. */
  readonly revoked: readonly RolePermission[];
  readonly storesDeclaration: boolean;
  readonly file: FileRequest | undefined;
  /** The roles that its user was granted by hand, which stay. */
  readonly otherRoles: readonly string[];
}

export interface Deletion {
  readonly user: string;
  /** False if only its declaration is left. */
  readonly hasRole: boolean;
}

export interface Plan {
  /** One for each declared application, also if it is up to date. */
  readonly changes: readonly Change[];
  readonly deletions: readonly Deletion[];
  /** The users of the namespace's other applications, which stay. */
  readonly undeclared: readonly string[];
  /** The effects that need confirmation. */
  readonly risks: readonly string[];
  /** The likely slips in the declarations, and the services that running instances lose. */
  readonly warnings: readonly string[];
  readonly prunes: boolean;
}

/** The namespace is part of the user's name, so that each environment has its own user. */
export const userOf = ({ namespace }: Pick<Scope, "namespace">, name: string): string => namespace + name;

/** @throws CommandError if a name cannot be granted. */
export function wantedOf(
  context: CommandContext,
  name: string,
  uses: Declaration,
  file: Pick<Wanted, "path" | "forcesFile">,
): Wanted {
  const scope = scopeOfCommand(context);
  const needs = needsOf(scope, name, uses);
  const declaration = { ...scope, uses };
  return { name, user: userOf(scope, name), needs, permissions: onePerRange(needs), declaration, ...file };
}

export const isUpToDate = (change: Change): boolean =>
  !(change.grantsRole || change.storesDeclaration) &&
  change.granted.length + change.revoked.length === 0 &&
  change.file === undefined;

/** Whether one name is a parent path of the other. */
const areNested = (a: string, b: string): boolean => a.startsWith(`${b}/`) || b.startsWith(`${a}/`);

/** Whether the application's file may name another namespace or service prefix than the wanted ones. */
function mayChangeScope(
  { name, permissions, declaration }: Wanted,
  before: readonly RolePermission[],
  stored: StoredDeclaration | undefined,
): boolean {
  if (stored !== undefined) return registrationOf(stored, name) !== registrationOf(declaration, name);
  // Without a declaration, only the role shows where the application registers.
  const keys = new Set(permissions.map(({ key }) => key));
  const losesRegistration = before.some(
    ({ type, key }) => type !== "read" && key.endsWith(`/${name}/`) && !keys.has(key),
  );
  return losesRegistration || !before.some(({ key }) => key === registrationOf(declaration, name));
}

async function changeOf(
  client: Client,
  wanted: Wanted,
  role: Application | undefined,
  stored: StoredDeclaration | undefined,
): Promise<Change> {
  const { user, path, permissions } = wanted;
  const held = (await client.auth.users.get(user).catch(ignoreCodes("NOT_FOUND")))?.roles;
  const hasRole = held?.includes(rolePrefix + user) === true;
  // An earlier run that was interrupted leaves the role, and a user that does not have it yet.
  // So does one that is running, which may have added the role since the roles were listed.
  const wasInterrupted =
    held?.length === 0 &&
    (role ?? (await client.auth.roles.get(rolePrefix + user).catch(ignoreCodes("NOT_FOUND")))) !== undefined;
  if (held !== undefined && !hasRole && !wasInterrupted)
    throw new CommandError(`failed to create ${user}: a user of that name exists, and is not an application`);
  // `eu/api` in `production/` and `api` in `production/eu/` have the same user.
  if (role !== undefined && stored !== undefined && stored.namespace !== wanted.declaration.namespace) {
    throw new CommandError(
      `failed to create ${user}: that is the user of an application in the namespace ${JSON.stringify(stored.namespace)}; ` +
        "set that --namespace, or choose another name",
    );
  }
  const before = role?.permissions ?? [];
  // A certificate that nobody uses would be reported before it expires, and a new password would lock the application out.
  const isRequired =
    !hasRole || wanted.forcesFile || mayChangeScope(wanted, before, stored) || (await lacksCertificate(client, user));
  const file = { user, path, hasUser: held !== undefined, hasRole, isRequired };
  return {
    wanted,
    addsRole: role === undefined,
    addsUser: held === undefined,
    grantsRole: !hasRole,
    before,
    granted: permissions.filter((permission) => !before.some((old) => areEqual(permission, old))),
    revoked: before.filter((old) => !includes(permissions, old)),
    storesDeclaration: !isDeepStrictEqual(stored, wanted.declaration),
    file: isRequired || hasPendingFile(file) ? file : undefined,
    otherRoles: otherRolesOf(user, held),
  };
}

/**
 * @param client Has no namespace.
 * @param prunes Whether to delete the other applications whose stored declaration names this namespace.
 * @throws CommandError if a name is taken.
 */
export async function makePlan(
  context: CommandContext,
  client: Client,
  declared: readonly Wanted[],
  prunes: boolean,
): Promise<Plan> {
  const scope = scopeOfCommand(context);
  const roles = new Map((await listApplications(client)).map((role) => [role.user, role]));
  const stored = await readStoredDeclarations(context, client);
  const isDeclared = (user: string): boolean => declared.some((wanted) => wanted.user === user);
  // A name alone does not tell the namespace: `staging/shop` may be `shop` in `staging/`, or an application without one.
  const deletions = [...stored]
    .filter(([user, { namespace }]) => prunes && namespace === scope.namespace && !isDeclared(user))
    .map(([user]) => ({ user, hasRole: roles.has(user) }));
  const kept = [...roles.values()].filter(
    ({ user }) => !isDeclared(user) && !deletions.some((deletion) => deletion.user === user),
  );
  const changes: Change[] = [];
  const risks: string[] = [];
  for (const wanted of declared) {
    const { user } = wanted;
    const change = await changeOf(client, wanted, roles.get(user), stored.get(user));
    const others = [...declared.filter((other) => other !== wanted), ...kept];
    const nested = others.find((other) => areNested(user, other.user));
    if (nested !== undefined && change.addsRole) {
      throw new CommandError(
        `failed to create ${user}: its name is nested with that of ${nested.user}, so their keys may overlap; choose another name`,
      );
    }
    changes.push(change);
    risks.push(...riskyChanges(scope, wanted, change.before, others));
  }
  for (const { user, hasRole } of deletions) if (hasRole) risks.push(`${user} is deleted, and its files stop working`);
  const undeclared = kept
    .map(({ user }) => user)
    .filter((user) => user.startsWith(scope.namespace))
    .filter((user) => (stored.get(user) ?? scope).namespace === scope.namespace);
  const warnings = declared.flatMap(({ name, declaration }) => slipsOf(scope, name, declaration.uses));
  for (const { wanted, before } of changes)
    warnings.push(...(await warnOfLostCalls(client, stored.get(wanted.user) ?? wanted.declaration, wanted, before)));
  return { changes, deletions, undeclared, risks, warnings, prunes };
}

/** Makes the plan again. Returns `plan` itself if its effects are the same. */
export async function refreshPlan(context: CommandContext, client: Client, plan: Plan): Promise<Plan> {
  const declared = plan.changes.map(({ wanted }) => wanted);
  const current = await makePlan(context, client, declared, plan.prunes);
  const effectsOf = ({ changes, deletions, risks }: Plan) => ({ changes, deletions, risks });
  return isDeepStrictEqual(effectsOf(current), effectsOf(plan)) ? plan : current;
}
