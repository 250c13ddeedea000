// Shows a plan, as JSON or as text.
import type { RolePermission } from "../../../sdk/index.ts";
import { lines } from "../printers/report.ts";
import { describeOtherRole } from "./other-roles.ts";
import { describeKeys, haveSameRange } from "./permissions.ts";
import { type Change, isUpToDate, type Plan } from "./plan.ts";

interface Entry {
  readonly user: string;
  readonly action: "create" | "update" | "delete" | "none";
  readonly granted: readonly ShownPermission[];
  readonly revoked: readonly ShownPermission[];
  readonly isDeclarationChanged: boolean;
  /** The path of its new file. */
  readonly context: string | null;
  /** The roles that its user was granted by hand. They stay, so they are no change. */
  readonly otherRoles: readonly string[];
}

export interface Difference {
  readonly hasChanges: boolean;
  readonly applications: readonly Entry[];
  readonly undeclared: readonly string[];
  readonly warnings: readonly string[];
}

interface ShownPermission {
  readonly type: RolePermission["type"];
  readonly keys: string;
}

export const showPermission = (permission: RolePermission): ShownPermission => ({
  type: permission.type,
  keys: describeKeys(permission),
});

function entryOf(change: Change): Entry {
  const { wanted, before, granted } = change;
  const isReplaced = (old: RolePermission): boolean => granted.some((permission) => haveSameRange(permission, old));
  const revoked = before.filter((old) => change.revoked.includes(old) || isReplaced(old));
  return {
    user: wanted.user,
    action: change.grantsRole ? "create" : isUpToDate(change) ? "none" : "update",
    granted: granted.map(showPermission),
    revoked: revoked.map(showPermission),
    isDeclarationChanged: change.storesDeclaration,
    context: change.file?.path ?? null,
    otherRoles: change.otherRoles,
  };
}

export function differenceOf({ changes, deletions, undeclared, warnings }: Plan): Difference {
  const deleted = deletions.map(
    ({ user }): Entry => ({
      user,
      action: "delete",
      granted: [],
      revoked: [],
      isDeclarationChanged: true,
      context: null,
      otherRoles: [],
    }),
  );
  const applications = [...changes.map(entryOf), ...deleted];
  return { hasChanges: applications.some(({ action }) => action !== "none"), applications, undeclared, warnings };
}

function linesOf({ user, action, granted, revoked, isDeclarationChanged, context }: Entry): string[] {
  if (action === "none") return [];
  return [
    `${action} ${user}`,
    ...granted.map(({ type, keys }) => `  + ${type} ${keys}`),
    ...revoked.map(({ type, keys }) => `  - ${type} ${keys}`),
    ...(action === "update" && isDeclarationChanged ? ["  ~ declaration"] : []),
    ...(context === null ? [] : [`  + file ${context}`]),
  ];
}

/** Returns what deserves attention although it needs no confirmation. */
export const noticesOf = ({ applications, warnings }: Difference): string[] => [
  ...applications.flatMap(({ user, otherRoles }) => otherRoles.map((role) => describeOtherRole(user, role))),
  ...warnings.map((warning) => `Warning: ${warning}.`),
];

export function differenceText(difference: Difference): string {
  const { hasChanges, applications, undeclared } = difference;
  return lines([
    ...(hasChanges ? applications.flatMap(linesOf) : ["No changes."]),
    ...(undeclared.length === 0 ? [] : [`Not in the file, and kept: ${undeclared.join(", ")}`]),
    ...noticesOf(difference),
  ]);
}
