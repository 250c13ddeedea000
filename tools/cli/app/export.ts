// Describes the applications of a namespace as declarations. The role decides: a stored name is exported only while the role
// has its permissions, and every other permission becomes a range. Applying an export therefore takes nothing away.
import type { Client, RolePermission } from "../../../sdk/index.ts";
import { CommandError } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import type { Declarations } from "./declaration-file.ts";
import {
  type Application,
  areEqual,
  describeKeys,
  includes,
  listApplications,
  needsOf,
  needsOfName,
  notAnApplication,
  onePerRange,
  permissionOf,
  registrationOf,
  type Scope,
  scopeOfCommand,
} from "./permissions.ts";
import { readStoredDeclarations } from "./stored-declarations.ts";
import { type Declaration, declarationOf, type Range } from "./uses.ts";

/** Returns the simplest range that stands for `permission`. @throws CommandError if its keys are not text. */
function rangeOf({ namespace }: Scope, user: string, permission: RolePermission): Range {
  const { type: access, key } = permission;
  const end = Buffer.from(permission.rangeEndBytes).toString();
  const forms = (from: string, to: string): Range[] => [
    ...(from === "" ? [] : [{ access, key: from }]),
    { access, prefix: from === "\0" ? "" : from },
    { access, from },
    ...(to === "" ? [] : [{ access, from, to }]),
  ];
  const relative = key.startsWith(namespace) ? forms(key.slice(namespace.length), end.slice(namespace.length)) : [];
  const absolute = forms(key, end).map((range) => ({ ...range, absolute: true as const }));
  const found = [...relative, ...absolute].find((range) => areEqual(permissionOf(range, namespace), permission));
  if (found !== undefined) return found;
  throw new CommandError(
    `failed to export ${user}: its permission on ${describeKeys(permission)} is not UTF-8; grant it through another role`,
  );
}

/** Returns the declaration of what the role grants, with as much of `stored` as still holds. */
function describeRole(scope: Scope, name: string, role: Application, stored: Declaration): Declaration {
  const isHeld = (need: RolePermission): boolean => includes(role.permissions, need);
  const held = declarationOf(
    (kind) => (stored[kind] ?? []).filter((each) => needsOfName(scope, kind, each).every(isHeld)),
    (stored.ranges ?? []).filter((range) => isHeld(permissionOf(range, scope.namespace))),
  );
  const explained = onePerRange(needsOf(scope, name, held));
  const rest = role.permissions.filter((permission) => !includes(explained, permission));
  const ranges = [...(held.ranges ?? []), ...rest.map((permission) => rangeOf(scope, role.user, permission))];
  return declarationOf((kind) => held[kind] ?? [], ranges);
}

/**
 * @param client Has no namespace.
 * @param names Empty for all applications of the namespace.
 * @throws CommandError if a name is not that of an application.
 */
export async function exportDeclarations(
  context: CommandContext,
  client: Client,
  names: readonly string[],
): Promise<Declarations> {
  const scope = scopeOfCommand(context);
  const roles = (await listApplications(client)).filter(({ user }) => user.startsWith(scope.namespace));
  const stored = await readStoredDeclarations(context, client);
  const declarations = new Map<string, Declaration>();
  for (const role of roles) {
    const { user } = role;
    const name = user.slice(scope.namespace.length);
    const record = stored.get(user);
    const isOfNamespace = (record ?? scope).namespace === scope.namespace;
    if (names.length > 0 ? !names.includes(name) : !isOfNamespace) continue;
    const own = isOfNamespace && record?.servicePrefix === scope.servicePrefix ? record.uses : undefined;
    if (!needsOf(scope, name, {}).every((need) => includes(role.permissions, need))) {
      const lack = `the role of ${user} does not grant ${registrationOf(scope, name)}`;
      if (names.length === 0 && own === undefined) {
        context.warn(
          `Skipped: ${lack}. Set the --namespace and --service-prefix that it was created with, or name it.`,
        );
        continue;
      }
      context.warn(`Applying this export adds a permission, because ${lack}.`);
    }
    const declaration = describeRole(scope, name, role, own ?? {});
    if (own !== undefined && JSON.stringify(declaration) !== JSON.stringify(own))
      context.warn(`The role of ${user} has changed since it was declared. The export shows what it grants.`);
    declarations.set(name, declaration);
  }
  const missing = names.find((name) => !declarations.has(name));
  if (missing !== undefined) throw notAnApplication("export", scope.namespace + missing);
  const namespaces = new Set([...stored.values()].map(({ namespace }) => namespace));
  // An empty export would replace a good file.
  if (declarations.size === 0 && namespaces.size > 0 && !namespaces.has(scope.namespace))
    throw new CommandError(
      `failed to export the applications: all are in other namespaces; set --namespace to one of ${[...namespaces].join(", ")}`,
    );
  return declarations;
}
